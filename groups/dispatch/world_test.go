package dispatch_test

import (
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
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

const groupID, topicName = "g", "jobs"

var topicID = assignor.TopicID{1}

// world is two nodes, a real coordinator on a log in memory, and a network between them in which
// nothing moves until the test says so. It lives in a synctest bubble.
type world struct {
	t          *testing.T
	clock      bubbleClock
	settings   dispatch.Settings
	parts      [2]*partition
	partitions int32 // how many of them the topic has
	nodes      [2]*node
	logger     *zap.Logger
	logs       *observer.ObservedLogs

	log         *coordinatortest.Log
	coordinator *groups.Coordinator

	// fence orders the test's changes of the partitions before the reads of goroutines that a timer wakes.
	fence atomic.Int64

	sent    chan *message // by the nodes
	network []*message
	// onExchange hears of each exchange before the coordinator does, and returns who hears its answer.
	onExchange func(n *node, q *share.Exchange) func(share.Answer)
	events     chan func() // what has happened on other goroutines, for the test's own

	letters  []letter // as their topic has them
	onLetter func(l letter)
	refuse   func(letters batch.Batch) error
}

type letter struct {
	deadletter.Letter
	id, value string
}

// bubbleClock is the bubble's time, which has run for an hour at its start.
type bubbleClock struct {
	clock.Clock
	began time.Time
}

func (c bubbleClock) Read() (time.Time, time.Duration) {
	return time.Now(), time.Hour + time.Since(c.began)
}

func defaults() dispatch.Settings {
	return dispatch.Settings{
		Rules: ledger.Rules{
			Lock: 30 * time.Second, DeliveryLimit: 5, LocksMax: 100, WaitingMax: ledger.WaitingMax, CanRenew: true,
		},
		DeadLetterTopic: "dlq", CopiesRecord: true,
	}
}

// inWorld runs a test in a world whose first node leads both partitions.
func inWorld(t *testing.T, s dispatch.Settings, test func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &world{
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

// heartbeat is that of the one member which the coordinator knows. Sessions need none.
func (w *world) heartbeat(epoch int32) {
	w.coordinator.ShareHeartbeat(groupID,
		share.HeartbeatRequest{MemberID: "m", MemberEpoch: epoch, TopicNames: []string{topicName}},
		func(a share.HeartbeatResponse) {
			if a.Err != nil {
				w.t.Error(a.Err)
			}
		})
	w.settle()
}

type oneTopic struct{ partitions int32 }

func (t oneTopic) Version() int64                       { return int64(t.partitions) }
func (oneTopic) Name(assignor.TopicID) (string, bool)   { return topicName, true }
func (oneTopic) All() iter.Seq2[string, assignor.Topic] { return nil }
func (t oneTopic) Topic(string) (assignor.Topic, bool) {
	return assignor.Topic{ID: topicID, Partitions: t.partitions}, true
}

func (w *world) openCoordinator() {
	w.coordinator = must(groups.Open(groups.Options{
		Partitions: 1, Clock: w.clock, Topics: func() consumer.Topics { return oneTopic{w.partitions} },
		OpenLog: func(int32) (coordinator.Log, error) { return w.log, nil },
		ShareOf: func(string) share.Options { return share.Options{SessionTimeout: 1000 * time.Hour, MaxSize: 1} },
	}))
	<-w.coordinator.Ready()
}

// crashCoordinator loses some of what is not durable, and compacts some of the rest.
func (w *world) crashCoordinator(rng *rand.Rand) {
	_ = w.coordinator.Close()
	w.settle()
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

// state is what is durable of a partition.
func (w *world) state(p *partition) share.State { return w.progress(p).State }

func (w *world) progress(p *partition) share.Progress {
	for _, known := range must(w.coordinator.DescribeShares(groupID)).Partitions {
		if known.Partition == p.key {
			return known
		}
	}
	return share.Progress{}
}

// lead makes a node the leader. The one before does not hear of it.
func (w *world) lead(p *partition, n *node) {
	p.epoch, p.epochEnds = p.epoch+1, append(p.epochEnds, p.end)
	p.leader, n.leads[p.key.Index] = n, p.epoch
}

// node is a dispatch.Host.
type node struct {
	w     *world
	name  string
	d     *dispatch.Dispatcher
	leads [2]batch.LeaderEpoch // as it thinks; 0 where it does not
}

const sessionsMax = 8

func (n *node) start() {
	n.d = dispatch.New(dispatch.Options{Host: n, SessionsMax: sessionsMax, Clock: n.w.clock, Logger: n.w.logger})
}

// crash starts the node again, as the leader of what it has led.
func (n *node) crash() {
	n.d.Close()
	n.w.settle()
	n.leads = [2]batch.LeaderEpoch{}
	for _, p := range n.w.parts {
		if p.leader == n {
			n.w.lead(p, n)
		}
	}
	n.start()
}

func (n *node) Open(key share.Partition) (dispatch.Log, error) {
	if n.leads[key.Index] == 0 || key.Index >= n.w.partitions {
		return nil, errNotLeader
	}
	return &ledLog{n.w.parts[key.Index], n, n.leads[key.Index]}, nil
}

func (n *node) Settings(string) dispatch.Settings { return n.w.settings }

func (n *node) Announce(group string, p dispatch.Progress) {
	n.w.events <- func() {
		for _, other := range n.w.nodes {
			if other != n {
				other.d.NoteProgress(group, p)
			}
		}
	}
}

// message is an exchange or some letters on their way.
type message struct {
	// arrive does it, and has reply called.
	arrive func(reply func(share.Answer, error))
	answer chan answer // has room for one; nil once the sender has given up
}

type answer struct {
	share.Answer
	err error
}

var errLost = errors.New("no answer")

func (n *node) send(ctx context.Context, arrive func(reply func(share.Answer, error))) (share.Answer, error) {
	answers := make(chan answer, 1)
	n.w.sent <- &message{arrive, answers}
	select {
	case a := <-answers:
		return a.Answer, a.err
	case <-ctx.Done():
		return share.Answer{}, ctx.Err()
	}
}

func (n *node) Exchange(ctx context.Context, group string, q *share.Exchange) (share.Answer, error) {
	w := n.w
	return n.send(ctx, func(reply func(share.Answer, error)) {
		hear := func(share.Answer) {}
		if w.onExchange != nil {
			hear = w.onExchange(n, q)
		}
		w.coordinator.ExchangeShares(group, q, func(a share.Answer, err error) {
			w.events <- func() {
				if err == nil {
					hear(a)
				}
				reply(a, err)
			}
		})
	})
}

func (n *node) Post(ctx context.Context, _ string, _ share.Partition, letters batch.Batch) error {
	_, err := n.send(ctx, func(reply func(share.Answer, error)) { reply(share.Answer{}, n.w.post(letters)) })
	return err
}

// post is a topic that drops a message id which it has had.
func (w *world) post(letters batch.Batch) error {
	if w.refuse != nil {
		if err := w.refuse(letters); err != nil {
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
		if w.letters = append(w.letters, l); w.onLetter != nil {
			w.onLetter(l)
		}
	})
}

// settle waits until nothing moves but for the network and the time.
func (w *world) settle() {
	for synctest.Wait(); len(w.events)+len(w.sent) > 0; synctest.Wait() {
		if len(w.events) > 0 {
			(<-w.events)()
		} else {
			w.network = append(w.network, <-w.sent)
		}
	}
}

// deliver lets one message arrive.
func (w *world) deliver(i int) {
	m := w.network[i]
	w.network = slices.Delete(w.network, i, i+1)
	m.arrive(func(a share.Answer, err error) {
		if m.answer != nil {
			m.answer <- answer{a, err}
		}
	})
	w.settle()
}

// giveUp tells the sender of a message that it has failed. It stays in the network.
func (w *world) giveUp(i int) {
	if m := w.network[i]; m.answer != nil {
		m.answer <- answer{err: errLost}
		m.answer = nil
	}
	w.settle()
}

// flush lets all messages arrive, also those that they cause.
func (w *world) flush() {
	for w.settle(); len(w.network) > 0; {
		w.deliver(0)
	}
}

// wait lets time pass, in which no message arrives.
func (w *world) wait(d time.Duration) {
	w.fence.Add(1)
	until := w.clock.NewTimer(d)
	for {
		select {
		case f := <-w.events:
			f()
		case <-until.C():
			w.settle()
			return
		}
	}
}

// pass lets time pass, in which all do.
func (w *world) pass(d time.Duration) {
	w.fence.Add(1)
	until := w.clock.NewTimer(d)
	for w.flush(); ; w.flush() {
		select {
		case f := <-w.events:
			f()
		case m := <-w.sent:
			w.network = append(w.network, m)
		case <-until.C():
			w.flush()
			return
		}
	}
}

// member is one at one node.
type member struct {
	w          *world
	n          *node
	id         string
	epoch      int32
	connection context.Context
	hangUp     context.CancelFunc
	isCalling  bool
}

func (w *world) member(id string, n *node) *member {
	m := &member{w: w, n: n, id: id}
	m.connection, m.hangUp = context.WithCancel(w.t.Context())
	return m
}

// disconnect gives the member a new connection, without a session.
func (m *member) disconnect() {
	m.hangUp()
	m.w.settle()
	m.epoch = 0
	m.connection, m.hangUp = context.WithCancel(m.w.t.Context())
}

// delivery is one record of an answer.
type delivery struct {
	part   int32
	offset batch.Offset
	count  int16
}

// result is an answer.
type result struct {
	err        error
	ackErrs    [2]error
	errs       [2]error
	deliveries []delivery
	bytes      int
}

// ask is a request.
type ask struct {
	acks   [2][]ledger.Ack
	limits dispatch.Limits // without records it only acknowledges
	parks  bool            // until it has enough
	closes bool
}

func grow(p []byte, n int) []byte { return slices.Grow(p, n) }

// begin sends a request. The test's goroutine calls then with its answer.
func (m *member) begin(a ask, then func(result)) {
	r := dispatch.Request{
		Group: groupID, Member: m.id, Epoch: m.epoch, Connection: m.connection, MayRenew: true,
		IsFetch: a.limits.Records > 0,
	}
	for i, p := range m.w.parts {
		r.Partitions = append(r.Partitions, dispatch.Named{Partition: p.key, Acks: a.acks[i]})
	}
	if m.epoch++; a.closes {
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
		for r.IsFetch && connection.Err() == nil {
			found := call.Poll(a.limits)
			isLast := found.IsUrgent || !a.parks
			if found.HasEnough || found.HasSome && isLast {
				buffer = call.Take(nil, grow, a.limits)
			}
			if isLast || len(buffer) > 0 {
				break
			}
			if !found.HasEnough {
				select {
				case <-found.Woken:
				case <-connection.Done():
				}
			}
		}
		outcomes, err := call.Finish(connection)
		m.w.events <- func() {
			m.isCalling = false
			then(m.w.read(outcomes, buffer, err))
		}
	}()
	m.w.settle()
}

// read holds an answer against what any client needs of one.
func (w *world) read(outcomes []dispatch.Outcome, buffer []byte, err error) (r result) {
	if r.err = err; err != nil {
		return r
	}
	for _, o := range outcomes {
		i, values, behind := o.Partition.Index, map[batch.Offset]string{}, batch.Offset(-1)
		r.ackErrs[i], r.errs[i], r.bytes = o.AckErr, o.Err, r.bytes+o.To-o.From
		for b := range dispatch.Batches(buffer[o.From:o.To]) {
			if err := batch.CheckStored(b); err != nil || b.BaseOffset() <= behind {
				w.t.Fatalf("batch at %d, behind %d: %v", b.BaseOffset(), behind, err)
			}
			behind = b.LastOffset()
			_ = dispatch.EachRecord(b, func(at batch.Offset, r batch.Record) { values[at] = string(r.Value) })
		}
		behind = -1
		for _, got := range o.Acquired {
			for at := got.First; at <= got.Last; at++ {
				if values[at] != valueOf(at) || at <= behind {
					w.t.Fatalf("offset %d of partition %d is acquired behind %d, with %q", at, i, behind, values[at])
				}
				r.deliveries, behind = append(r.deliveries, delivery{i, at, got.Count}), at
			}
		}
	}
	return r
}

// do is begin in a network that works.
func (m *member) do(a ask) (r result) {
	m.w.t.Helper()
	isAnswered := false
	m.begin(a, func(got result) { r, isAnswered = got, true })
	for tries := 0; !isAnswered; tries++ {
		if m.w.flush(); !isAnswered {
			m.w.pass(250 * time.Millisecond)
		}
		if tries == 100 {
			m.w.t.Fatalf("%s gets no answer", m.id)
		}
	}
	m.w.flush()
	return r
}
