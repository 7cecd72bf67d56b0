package dispatch_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/flow"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

const groupID, topicName = "g", "jobs"

var topicID = assignor.TopicID{1}

// harness has two brokers, a real coordinator on an in-memory log, and a network that delivers
// messages only when the test tells it to. It runs in a synctest bubble.
type harness struct {
	// These options take effect at the next start of a node.
	sessionsOf    func(string) int64
	chargeLetters func(string, int) time.Duration
	// sessionTimeout, unless it is 0, takes effect at the next heartbeat.
	sessionTimeout atomic.Int64

	t          *testing.T
	clock      bubbleClock
	settings   dispatch.Settings
	policy     flow.Policy
	parts      [2]*partition
	partitions int32 // current partition count of the topic
	nodes      [2]*node
	logger     *zap.Logger
	logs       *observer.ObservedLogs

	log         *coordinatortest.Log
	coordinator *groups.Coordinator

	// fence orders the test's changes of partitions and configs before the reads of goroutines that a timer wakes.
	fence atomic.Int64

	sent    chan *message // messages from the brokers, not yet in network
	network []*message
	// onExchange observes each exchange before the coordinator does. The function that it returns
	// observes the response.
	onExchange func(n *node, q *share.Exchange) func(share.ExchangeResponse)
	events     chan func() // callbacks that other goroutines pass to the test goroutine

	losesReservations, losesVerdicts bool

	letters       []letter // contents of the dead-letter topic
	onLetter      func(l letter)
	rejectLetters func(letters batch.Batch) error
}

type letter struct {
	deadletter.Letter
	id, value string
}

// bubbleClock follows the fake time of synctest. Its monotonic time starts at one hour.
type bubbleClock struct {
	clock.Clock
	began time.Time
}

func (c bubbleClock) Read() (time.Time, time.Duration) {
	return time.Now(), time.Hour + time.Since(c.began)
}

func defaults() dispatch.Settings {
	return dispatch.Settings{
		Lock: 30 * time.Second, DeliveryLimit: 5, LocksMax: 100, WaitingMax: ledger.WaitingMax, CanRenew: true,
		BacklogMax:      ledger.BacklogMax,
		DeadLetterTopic: "dlq", CopiesRecord: true,
	}
}

// withHarness runs a test in a harness whose first broker leads both partitions.
func withHarness(t *testing.T, s dispatch.Settings, test func(w *harness)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &harness{
			t: t, clock: bubbleClock{clock.Real(), time.Now()}, settings: s, log: &coordinatortest.Log{},
			sent: make(chan *message, 1000), events: make(chan func(), 1000), partitions: 2,
		}
		core, logs := observer.New(zap.WarnLevel)
		w.logger, w.logs = zap.New(core), logs
		for i := range w.nodes {
			w.nodes[i] = &node{w: w, name: fmt.Sprint("node ", i)}
			w.nodes[i].start()
		}
		for i := range w.parts {
			w.parts[i] = &partition{key: share.Partition{Topic: topicID, Index: int32(i)}}
			w.lead(w.parts[i], w.nodes[0])
		}
		w.openCoordinator()
		defer func() {
			for _, n := range w.nodes {
				n.d.Close()
			}
			_ = w.coordinator.Close()
		}()
		w.heartbeat(share.JoinEpoch)
		test(w)
	})
}

// heartbeat sends a heartbeat for the only member that the coordinator knows. Share sessions do not
// require membership.
func (w *harness) heartbeat(epoch int32, starts ...share.Start) {
	w.coordinator.ShareHeartbeat(groupID,
		share.HeartbeatRequest{MemberID: "m", MemberEpoch: epoch, TopicNames: []string{topicName}, Starts: starts},
		func(a share.HeartbeatResponse) {
			if a.Err != nil {
				w.t.Error(a.Err)
			}
		})
	w.waitIdle()
}

type oneTopic struct{ partitions int32 }

func (t oneTopic) Version() int64                       { return int64(t.partitions) }
func (oneTopic) Name(assignor.TopicID) (string, bool)   { return topicName, true }
func (oneTopic) All() iter.Seq2[string, assignor.Topic] { return nil }
func (t oneTopic) Topic(string) (assignor.Topic, bool) {
	return assignor.Topic{ID: topicID, Partitions: t.partitions}, true
}

func (w *harness) openCoordinator() {
	w.coordinator = must(groups.Open(groups.Options{
		Partitions: 1, Clock: w.clock, Topics: func() consumer.Topics { return oneTopic{w.partitions} },
		OpenLog: func(int32) (coordinator.Log, error) { return w.log, nil },
		ShareOf: func(string) share.Options {
			return share.Options{
				SessionTimeout: cmp.Or(time.Duration(w.sessionTimeout.Load()), 1000*time.Hour), MaxSize: 1,
			}
		},
	}))
	<-w.coordinator.Ready()
}

// crashCoordinator restarts the coordinator. Its log loses some unsynced appends, and a random
// prefix is compacted.
func (w *harness) crashCoordinator(rng *rand.Rand) {
	_ = w.coordinator.Close()
	w.waitIdle()
	w.log.CrashBetweenAppends(rng)
	all, _ := w.log.Records()
	last, cleanTo := map[string]int{}, rng.IntN(len(all)+1)
	for i, r := range all[:cleanTo] {
		last[string(r.Key)] = i
	}
	var kept []coordinator.Record
	for i, r := range all {
		if i >= cleanTo || last[string(r.Key)] == i {
			kept = append(kept, r.Record)
		}
	}
	w.log.Fill(kept...)
	w.openCoordinator()
}

// state returns the durable state of a partition.
func (w *harness) state(p *partition) share.State { return w.progress(p).State }

func (w *harness) progress(p *partition) share.Progress {
	for _, known := range must(w.coordinator.DescribeShares(groupID)).Partitions {
		if known.Partition == p.key {
			return known
		}
	}
	return share.Progress{}
}

// prioritize moves partition 1 into a second topic, and gives the topics weights or a strict order.
func (w *harness) prioritize(first, second int) {
	w.parts[1].key.Topic = assignor.TopicID{2}
	w.policy.Topics = []flow.Topic{{ID: topicID, Weight: first}, {ID: w.parts[1].key.Topic, Weight: second}}
}

// lead makes n the leader without telling the previous leader.
func (w *harness) lead(p *partition, n *node) {
	p.epoch, p.epochEnds = p.epoch+1, append(p.epochEnds, p.end)
	p.leader, n.leads[p.key.Index] = n, p.epoch
}

// node is a dispatch.Host.
type node struct {
	w     *harness
	name  string
	d     *dispatch.Dispatcher
	leads [2]batch.LeaderEpoch // epoch in which the broker believes it leads, or 0

	isSingle   bool // the broker runs as a single node from its next start
	isCrashing atomic.Bool
}

const sessionsMax = 8

// letterReader is the only principal that may read the dead-letter topic.
const letterReader = "User:reader"

func (n *node) start() {
	n.d = dispatch.New(dispatch.Options{
		Host: n, SessionsMax: sessionsMax, Clock: n.w.clock, Logger: n.w.logger,
		IsClustered: !n.isSingle, SessionsOf: n.w.sessionsOf, ChargeLetters: n.w.chargeLetters,
		MayRead: func(principal, _ string) bool { return principal == letterReader },
	})
}

// crash is like restart, but loses the events that the broker has not written.
func (n *node) crash() {
	n.isCrashing.Store(true)
	defer n.isCrashing.Store(false)
	n.restart()
}

// restart restarts the broker, which leads its partitions again in a new epoch.
func (n *node) restart() {
	n.d.Close()
	n.w.waitIdle()
	n.leads = [2]batch.LeaderEpoch{}
	for _, p := range n.w.parts {
		if p.leader == n {
			n.w.lead(p, n)
		}
	}
	n.start()
}

func (n *node) Open(key share.Partition) (dispatch.Log, error) {
	n.w.fence.Load()
	if n.leads[key.Index] == 0 || key.Index >= n.w.partitions {
		return nil, errNotLeader
	}
	return &leaderLog{n.w.parts[key.Index], n, n.leads[key.Index]}, nil
}

func (n *node) Settings(string) dispatch.Settings { return n.w.settings }

func (n *node) Policy(string) flow.Policy {
	n.w.fence.Load()
	return n.w.policy
}

func (n *node) BroadcastProgress(group string, p dispatch.Progress) {
	n.w.events <- func() {
		for _, other := range n.w.nodes {
			if other != n {
				other.d.HandleProgress(group, p)
			}
		}
	}
}

func (n *node) Reserve(ctx context.Context, group string, r dispatch.Reservation) []dispatch.Verdict {
	verdicts := make(chan dispatch.Verdict, 1)
	n.w.events <- func() {
		for _, other := range n.w.nodes {
			if other != n && !n.w.losesReservations {
				v := other.d.HandleReservation(group, r)
				if !n.w.losesVerdicts {
					verdicts <- v
				}
			}
		}
	}
	timer := n.w.clock.NewTimer(dispatch.ReserveWaitMax)
	defer timer.Stop()
	select {
	case v := <-verdicts:
		return []dispatch.Verdict{v}
	case <-timer.C():
	case <-ctx.Done():
	}
	return nil
}

// message is an exchange or a batch of dead letters in flight.
type message struct {
	// arrive executes the request and passes the result to reply.
	arrive   func(reply func(share.ExchangeResponse, error))
	response chan response // capacity 1; nil once the sender has timed out
}

type response struct {
	share.ExchangeResponse
	err error
}

var errLost = errors.New("no response")

func (n *node) send(
	ctx context.Context, arrive func(reply func(share.ExchangeResponse, error)),
) (share.ExchangeResponse, error) {
	responses := make(chan response, 1)
	n.w.sent <- &message{arrive, responses}
	select {
	case a := <-responses:
		return a.ExchangeResponse, a.err
	case <-ctx.Done():
		return share.ExchangeResponse{}, ctx.Err()
	}
}

func (n *node) Exchange(ctx context.Context, group string, q *share.Exchange) (share.ExchangeResponse, error) {
	w := n.w
	return n.send(ctx, func(reply func(share.ExchangeResponse, error)) {
		observe := func(share.ExchangeResponse) {}
		if w.onExchange != nil {
			observe = w.onExchange(n, q)
		}
		w.coordinator.ExchangeShares(group, q, func(a share.ExchangeResponse, err error) {
			w.events <- func() {
				if err == nil {
					observe(a)
				}
				reply(a, err)
			}
		})
	})
}

func (n *node) WriteDeadLetters(
	ctx context.Context, _ *dispatch.Settings, _ string, _ share.Partition, letters batch.Batch,
) error {
	_, err := n.send(ctx, func(reply func(share.ExchangeResponse, error)) {
		reply(share.ExchangeResponse{}, n.w.appendLetters(letters))
	})
	return err
}

// appendLetters simulates a dead-letter topic that deduplicates by message ID.
func (w *harness) appendLetters(letters batch.Batch) error {
	if w.rejectLetters != nil {
		if err := w.rejectLetters(letters); err != nil {
			return err
		}
	}
	return dispatch.EachRecord(letters, func(_ batch.Offset, r batch.Record) {
		read, ok := deadletter.Read(r)
		id, _ := r.Headers.Get(batch.HeaderMessageID)
		l := letter{read, string(id), string(r.Value)}
		if !ok || l.id == "" || l.Group != groupID || l.Topic != topicName {
			w.t.Errorf("a letter is %+v", l)
		}
		if slices.ContainsFunc(w.letters, func(old letter) bool { return old.id == l.id }) {
			return
		}
		w.letters = append(w.letters, l)
		if w.onLetter != nil {
			w.onLetter(l)
		}
	})
}

// waitIdle waits until only a message delivery or the passing of time can cause progress.
func (w *harness) waitIdle() {
	for synctest.Wait(); len(w.events)+len(w.sent) > 0; synctest.Wait() {
		if len(w.events) > 0 {
			w.runAlone(<-w.events)
		} else {
			w.network = append(w.network, <-w.sent)
		}
	}
}

// runAlone runs a callback, which may change the partitions, while no broker reads them.
func (w *harness) runAlone(f func()) {
	synctest.Wait()
	f()
	w.fence.Add(1)
}

// deliver lets one message arrive.
func (w *harness) deliver(i int) {
	m := w.network[i]
	w.network = slices.Delete(w.network, i, i+1)
	m.arrive(func(a share.ExchangeResponse, err error) {
		if m.response != nil {
			m.response <- response{a, err}
		}
	})
	w.waitIdle()
}

// timeOut fails a message for its sender. The message stays in the network and may still arrive.
func (w *harness) timeOut(i int) {
	if m := w.network[i]; m.response != nil {
		m.response <- response{err: errLost}
		m.response = nil
	}
	w.waitIdle()
}

// flush delivers messages until the network is empty.
func (w *harness) flush() {
	for w.waitIdle(); len(w.network) > 0; {
		w.deliver(0)
	}
}

// wait advances the time without delivering messages.
func (w *harness) wait(d time.Duration) {
	w.fence.Add(1)
	until := w.clock.NewTimer(d)
	for {
		select {
		case f := <-w.events:
			w.runAlone(f)
		case <-until.C():
			w.waitIdle()
			return
		}
	}
}

// advance advances the time and delivers all messages.
func (w *harness) advance(d time.Duration) {
	w.fence.Add(1)
	until := w.clock.NewTimer(d)
	for w.flush(); ; w.flush() {
		select {
		case f := <-w.events:
			w.runAlone(f)
		case m := <-w.sent:
			w.network = append(w.network, m)
		case <-until.C():
			w.flush()
			return
		}
	}
}

// member is a simulated client connected to one broker.
type member struct {
	w          *harness
	n          *node
	id         string
	epoch      int32
	connection context.Context
	hangUp     context.CancelFunc
	isCalling  bool
	principal  string
	lease      ledger.Owner
	authorize  func(share.Partition) error
}

func (w *harness) member(id string, n *node) *member {
	m := &member{w: w, n: n, id: id}
	m.connection, m.hangUp = context.WithCancel(w.t.Context())
	return m
}

// disconnect gives the member a new connection, without a session.
func (m *member) disconnect() {
	m.hangUp()
	m.w.waitIdle()
	m.epoch = 0
	m.connection, m.hangUp = context.WithCancel(m.w.t.Context())
}

// delivery is one record of a response.
type delivery struct {
	part   int32
	offset batch.Offset
	count  int16
}

// result is a decoded response.
type result struct {
	err        error
	ackErrs    [2]error
	errs       [2]error
	deliveries []delivery
	bytes      int
	lease      share.LeaseStatus
}

// request describes a ShareFetch or ShareAcknowledge.
type request struct {
	acks           [2][]ledger.Ack
	limits         dispatch.Limits // Records == 0 makes it a ShareAcknowledge
	parks          bool            // wait until enough records are available
	closes         bool
	forbidsRenewal bool
	wait           time.Duration // if not 0, parks for at most this long
}

func grow(p []byte, n int) []byte { return slices.Grow(p, n) }

// begin sends a request. The callback receives the response on the test goroutine.
func (m *member) begin(a request, then func(result)) {
	r := dispatch.Request{
		Group: groupID, Member: m.id, Epoch: m.epoch, Connection: m.connection, MayRenew: !a.forbidsRenewal,
		IsFetch: a.limits.Records > 0, Principal: m.principal, Authorize: m.authorize, Lease: m.lease,
	}
	for i, p := range m.w.parts {
		r.Partitions = append(r.Partitions, dispatch.RequestPartition{Partition: p.key, Acks: a.acks[i]})
		if a.wait > 0 && m.n.leads[i] == 0 { // Its error would end the wait.
			r.Forgotten = append(r.Forgotten, p.key)
		}
	}
	m.epoch++
	if a.closes {
		r.Epoch, m.epoch = dispatch.CloseEpoch, 0
	}
	call, err := m.n.d.Begin(&r)
	if err != nil {
		m.epoch = 0
		then(result{err: err})
		return
	}
	m.isCalling = true
	connection := m.connection
	go func() {
		var buffer []byte
		var timeout <-chan time.Time
		for r.IsFetch && connection.Err() == nil {
			found := call.Poll(a.limits)
			if a.wait > 0 && timeout == nil {
				timer := m.w.clock.NewTimer(min(a.wait, cmp.Or(found.Timeout, a.wait)))
				defer timer.Stop()
				timeout, a.parks = timer.C(), true
			}
			isLast := found.IsUrgent || !a.parks
			if found.HasEnough || found.HasSome && isLast {
				buffer = call.Acquire(nil, grow, a.limits)
			}
			if isLast || len(buffer) > 0 {
				break
			}
			if !found.HasEnough {
				select {
				case <-found.Woken:
				case <-timeout:
					a.parks = false
				case <-connection.Done():
				}
			}
		}
		outcomes, err := call.Finish(connection)
		status := call.LeaseStatus()
		m.w.events <- func() {
			m.isCalling = false
			r := m.w.read(outcomes, buffer, err)
			r.lease = status
			then(r)
		}
	}()
	m.w.waitIdle()
}

// read decodes a response. It checks that the batches are valid, ascend and contain all acquired
// records.
func (w *harness) read(outcomes []dispatch.Outcome, buffer []byte, err error) (r result) {
	r.err = err
	if err != nil {
		return r
	}
	for _, o := range outcomes {
		i, values, prev := o.Partition.Index, map[batch.Offset]string{}, batch.Offset(-1)
		r.ackErrs[i], r.errs[i], r.bytes = o.AckErr, o.Err, r.bytes+o.To-o.From
		for b := range dispatch.Batches(buffer[o.From:o.To]) {
			if err := batch.CheckStored(b); err != nil || b.BaseOffset() <= prev {
				w.t.Fatalf("batch at %d, after %d: %v", b.BaseOffset(), prev, err)
			}
			prev = b.LastOffset()
			_ = dispatch.EachRecord(b, func(at batch.Offset, r batch.Record) { values[at] = string(r.Value) })
		}
		prev = -1
		for _, got := range o.Acquired {
			for at := got.First; at <= got.Last; at++ {
				if values[at] != valueOf(at) || at <= prev {
					w.t.Fatalf("offset %d of partition %d was acquired after %d, with value %q", at, i, prev, values[at])
				}
				r.deliveries, prev = append(r.deliveries, delivery{i, at, got.Count}), at
			}
		}
	}
	return r
}

// do sends a request and delivers all messages until the response arrives.
func (m *member) do(a request) (r result) {
	m.w.t.Helper()
	hasResponse := false
	m.begin(a, func(got result) { r, hasResponse = got, true })
	for tries := 0; !hasResponse; tries++ {
		m.w.flush()
		if !hasResponse {
			m.w.advance(250 * time.Millisecond)
		}
		if tries == 100 {
			m.w.t.Fatalf("%s got no response", m.id)
		}
	}
	m.w.flush()
	return r
}

// run calls f on its own goroutine and delivers all messages until it returns.
func (w *harness) run(f func() error) error {
	result := make(chan error, 1)
	go func() { result <- f() }()
	for w.flush(); len(result) == 0; {
		w.advance(250 * time.Millisecond)
	}
	return <-result
}
