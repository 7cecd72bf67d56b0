package worker

import (
	"cmp"
	"context"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/kafkaproto"
	"github.com/chronosdb/chronosdb/kafkaproto/failuretag"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file simulates the brokers of a worker in the fake time of package synctest. The simulation
// fails the test when the worker breaks one of the rules in the package comment.

const (
	commitTime  = 2 * time.Millisecond // of a request that changes something
	networkTime = 100 * time.Microsecond
	simLock     = 3 * time.Second
)

// bubbleClock measures Elapsed in the fake time.
type bubbleClock struct {
	clock.Clock
	origin time.Time
}

func (c bubbleClock) Elapsed() time.Duration { return time.Hour + time.Since(c.origin) }

type simRecord struct {
	deliveries int16
	lockEnd    time.Duration // 0 unless the worker holds the record
	readyAt    time.Duration
	isDone     bool
	failure    *ledger.Failure
	// attempts counts the failures, and isDead means that the record was rejected or has used them up.
	attempts            int
	isDead, isInherited bool

	mayBeOutage bool // of the latest result, which the brake may turn into a release
	isRunning   bool
	results     map[int16]kgo.AckStatus // by delivery
}

type simPartition struct {
	leader
	records []*simRecord
	start   int // of the unfinished records
}

type simBroker struct {
	epoch      int32
	listed     map[int32]bool
	isBusy     bool
	isFrozen   bool
	turn       int
	isBreaking bool // whether the next request loses its connection

	keepsLeases        bool
	timeLimit          *time.Duration // nil unless the group is a queue
	isStopping, isDown bool
	hasWarned          bool           // whether the session knows of isStopping
	acked              map[int32]bool // the partitions that the session has acknowledged
}

// simulation implements cluster for one topic. Broker n leads partition n at first.
type simulation struct {
	t *testing.T
	Options
	signals chan os.Signal
	ended   chan error

	mu                    lockorder.Mutex[lockorder.Leaf]
	partitions            []*simPartition
	brokers               []*simBroker
	logged                strings.Builder
	requests, running     int
	started               []string
	hasLostLocks, hasLeft bool
	isBraking             bool
	attemptsMax           int // or 0 for no limit
	// afterAcquire is called once, between an acquisition and its response.
	afterAcquire  func(a *response)
	responseDelay time.Duration // added once, to the next response with records
}

// simulate runs test in a bubble. The test starts the worker.
func simulate(t *testing.T, brokers, concurrency int, test func(s *simulation)) {
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{t: t, signals: make(chan os.Signal, 2), ended: make(chan error, 1)}
		s.Options = Options{
			Clock: bubbleClock{clock.Real(), time.Now()}, Concurrency: concurrency, Signals: s.signals, Log: s,
			DeliveryLimit: func(context.Context) int { return 0 },
		}
		for node := range int32(brokers) {
			s.brokers = append(s.brokers, new(simBroker))
			s.partitions = append(s.partitions, &simPartition{leader: leader{node, 1}})
		}
		test(s)
	})
}

func (s *simulation) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// Write receives the worker's log.
func (s *simulation) Write(p []byte) (int, error) {
	s.locked(func() { s.logged.Write(p) })
	return len(p), nil
}

func (s *simulation) put(partition, n int) {
	s.locked(func() {
		for p := s.partitions[partition]; n > 0; n-- {
			p.records = append(p.records, &simRecord{results: map[int16]kgo.AckStatus{}})
		}
	})
}

// takes returns a handler whose jobs succeed after d.
func (s *simulation) takes(d time.Duration) Handler {
	return func(ctx context.Context, _ *Job) Result {
		if !task.Sleep(s.Clock, d, ctx.Done()) {
			return Result{Status: kgo.AckRelease, Summary: "aborted", WasAborted: true}
		}
		return Result{Status: kgo.AckAccept}
	}
}

func (s *simulation) start(handler Handler) {
	s.Handler = func(ctx context.Context, j *Job) (result Result) {
		var r *simRecord
		s.locked(func() {
			r = s.partitions[j.Partition].records[j.Offset]
			s.running++
			if r.isRunning || s.running > s.Concurrency {
				s.t.Errorf("%s is job %d of %d; its record is running: %t", j, s.running, s.Concurrency, r.isRunning)
			}
			r.isRunning, s.started = true, append(s.started, j.String())
		})
		result = handler(ctx, j)
		s.locked(func() {
			s.running--
			r.isRunning, r.results[j.Delivery], r.mayBeOutage = false, result.Status, result.Outage != 0
		})
		return result
	}
	go func() { s.ended <- newWorker(s.Options, s).run(context.Background()) }()
}

func (s *simulation) wait(d time.Duration) {
	task.Sleep(s.Clock, d, nil)
	synctest.Wait()
}

// stop signals the worker, and waits until it has left the group.
func (s *simulation) stop() {
	s.signals <- syscall.SIGTERM
	if err := <-s.ended; err != nil || !s.hasLeft {
		s.t.Errorf("the worker ends with %v; it has left: %t", err, s.hasLeft)
	}
}

// count returns the number of records that match in a partition, or in all if partition is -1.
func (s *simulation) count(partition int, match func(*simRecord) bool) (n int) {
	s.locked(func() {
		for i, p := range s.partitions {
			for _, r := range p.records {
				if (partition < 0 || i == partition) && match(r) {
					n++
				}
			}
		}
	})
	return n
}

func isDone(r *simRecord) bool { return r.isDone }

func isRunning(r *simRecord) bool { return r.isRunning }

// sent returns the number of fetches and acknowledgements.
func (s *simulation) sent() (n int) {
	s.locked(func() { n = s.requests })
	return n
}

// jobs returns the jobs that have started, in order.
func (s *simulation) jobs() (all []string) {
	s.locked(func() { all = s.started })
	return all
}

func (s *simulation) wantLogged(text string, times int) {
	s.t.Helper()
	s.locked(func() {
		if n := strings.Count(s.logged.String(), text); n != times {
			s.t.Errorf("%q is logged %d times, want %d:\n%s", text, n, times, &s.logged)
		}
	})
}

// moveLocked gives a partition a new leader epoch, which ends its locks unless both leaders keep leases.
func (s *simulation) moveLocked(p *simPartition, node int32) {
	keeps, now := s.brokers[p.node].keepsLeases && s.brokers[node].keepsLeases, s.Clock.Elapsed()
	p.leader, s.hasLostLocks = leader{node, p.epoch + 1}, true
	for _, r := range p.records {
		r.isInherited = keeps && r.lockEnd > now
		if r.isInherited {
			r.lockEnd = now + simLock
		} else {
			r.lockEnd = 0
		}
	}
}

// keepLeases makes all brokers honour leases.
func (s *simulation) keepLeases() {
	for _, b := range s.brokers {
		b.keepsLeases = true
	}
}

func (s *simulation) leaseStatusLocked(node int32) *share.LeaseStatus {
	b := s.brokers[node]
	if !b.keepsLeases {
		return nil
	}
	b.hasWarned = b.isStopping
	status := &share.LeaseStatus{IsStopping: b.isStopping}
	if b.timeLimit != nil {
		status.IsQueue, status.TimeLimit = true, *b.timeLimit
	}
	for i, p := range s.partitions {
		for offset, r := range p.records {
			if p.node == node && b.uses(i) && r.isInherited && r.lockEnd > s.Clock.Elapsed() {
				status.Inherited = append(status.Inherited,
					share.Lock{Partition: share.Partition{Index: int32(i)}, Offset: batch.Offset(offset)})
			}
		}
	}
	return status
}

func (b *simBroker) uses(partition int) bool {
	return b.listed[int32(partition)] || b.acked[int32(partition)]
}

func (s *simulation) endSessionLocked(node int32) {
	b := s.brokers[node]
	for i, p := range s.partitions {
		for _, r := range p.records[p.start:] {
			if p.node == node && r.lockEnd != 0 && !b.hasWarned && (!b.keepsLeases || b.uses(i)) {
				r.lockEnd, s.hasLostLocks = 0, true
			}
		}
	}
	b.epoch, b.listed, b.acked, b.hasWarned = 0, nil, nil, false
}

// reach waits until a broker is not frozen.
func (s *simulation) reach(ctx context.Context, node int32) error {
	for wait, isFrozen := networkTime, true; isFrozen; wait = 10 * time.Millisecond {
		if !task.Sleep(s.Clock, wait, ctx.Done()) {
			return ctx.Err()
		}
		s.locked(func() { isFrozen = node != anyBroker && s.brokers[node].isFrozen })
	}
	return nil
}

func (s *simulation) metadata(ctx context.Context, node int32) (*kmsg.MetadataResponse, error) {
	a := &kmsg.MetadataResponse{Topics: []kmsg.MetadataResponseTopic{{Topic: new("jobs")}}}
	err := s.reach(ctx, node)
	s.locked(func() {
		for i, p := range s.partitions {
			a.Brokers = append(a.Brokers, kmsg.MetadataResponseBroker{NodeID: int32(i)})
			a.Topics[0].Partitions = append(a.Topics[0].Partitions,
				kmsg.MetadataResponseTopicPartition{Partition: int32(i), Leader: p.node, LeaderEpoch: p.epoch})
		}
	})
	return a, err
}

func (s *simulation) stayJoined(_ context.Context, isBraking bool) (*kmsg.ShareGroupHeartbeatResponse, error) {
	s.locked(func() { s.isBraking = isBraking })
	var all kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition
	for i := range s.partitions {
		all.Partitions = append(all.Partitions, int32(i))
	}
	a := &kmsg.ShareGroupHeartbeatResponse{HeartbeatIntervalMillis: 5000}
	a.Assignment = &kmsg.ShareGroupHeartbeatResponseAssignment{}
	a.Assignment.TopicPartitions = append(a.Assignment.TopicPartitions, all)
	return a, nil
}

func (s *simulation) leave(context.Context) error {
	s.hasLeft = true
	return nil
}

func (s *simulation) exchange(ctx context.Context, r *request) (a response) {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	b, waitEnd := s.brokers[r.node], s.Clock.Elapsed()+r.wait
	s.locked(func() {
		if b.isBusy {
			s.t.Errorf("broker %d has two requests", r.node)
		}
		b.isBusy, s.requests = true, s.requests+1
	})
	defer s.locked(func() {
		b.isBusy = false
		if a.err != nil || r.epoch == lastEpoch {
			s.endSessionLocked(r.node)
			a = response{err: a.err}
		} else {
			a.lease = s.leaseStatusLocked(r.node)
		}
	})
	a.err = s.reach(ctx, r.node)
	if a.err != nil {
		return a
	}
	s.locked(func() { a = s.beginLocked(r) })
	for a.err == nil && r.records > 0 {
		s.locked(func() { s.acquireLocked(r, &a) })
		if len(a.deliveries)+len(r.acks) > 0 || a.fetchErr != nil || s.Clock.Elapsed() >= waitEnd {
			break
		}
		task.Sleep(s.Clock, time.Millisecond, nil)
	}
	if delay := commitTime; len(a.deliveries)+len(r.acks) > 0 {
		s.locked(func() {
			if len(a.deliveries) > 0 {
				delay, s.responseDelay = delay+s.responseDelay, 0
			}
			if f := s.afterAcquire; f != nil && len(a.deliveries) > 0 {
				s.afterAcquire = nil
				f(&a)
			}
		})
		task.Sleep(s.Clock, delay, nil)
	}
	a.err = cmp.Or(a.err, s.reach(ctx, r.node))
	return a
}

func (s *simulation) beginLocked(r *request) response {
	b, a := s.brokers[r.node], response{lock: simLock, ackErrs: map[partition]error{}}
	if size := len(new(member).acknowledgeRequest(r).AppendTo(nil)); size > kafkaproto.OtherRequestBytesMax {
		s.t.Errorf("a request has %d bytes", size)
	}
	switch {
	case b.isBreaking || b.isDown:
		b.isBreaking = false
		return response{err: io.ErrUnexpectedEOF}
	case r.epoch == lastEpoch:
	case r.epoch == 0 && r.records == 0 && !b.keepsLeases && len(r.acks) > 0 && r.jobs[0].isLeased:
		return response{err: kerr.InvalidShareSessionEpoch}
	case r.epoch != b.epoch || r.epoch == 0 && (r.records == 0 && !b.keepsLeases || r.records > 0 && len(r.acks) > 0):
		s.t.Errorf("broker %d at epoch %d gets %+v", r.node, b.epoch, r)
	case r.epoch == 0:
		b.listed, b.acked = map[int32]bool{}, map[int32]bool{}
	}
	b.epoch++
	for _, p := range r.added {
		b.listed[p.index] = true
	}
	for _, p := range r.removed {
		delete(b.listed, p.index)
	}
	for _, acks := range r.acks {
		b.acked[acks.index] = true
		if err := s.acknowledgeLocked(r.node, acks); err != nil {
			a.ackErrs[acks.partition] = err
		}
	}
	return a
}

// acknowledgeLocked applies all acknowledgements of a partition, or none.
func (s *simulation) acknowledgeLocked(node int32, acks partitionAcks) error {
	p, now, previous := s.partitions[acks.index], s.Clock.Elapsed(), int64(-1)
	if p.node != node {
		return kerr.NotLeaderForPartition
	}
	for _, b := range acks.batches {
		if b.FirstOffset <= previous {
			s.t.Errorf("the offsets do not ascend: %+v", acks)
		}
		previous = b.LastOffset
		for _, r := range p.records[b.FirstOffset : b.LastOffset+1] {
			if r.lockEnd <= now {
				return kerr.InvalidRecordState
			}
		}
	}
	for _, b := range acks.batches {
		status := kgo.AckStatus(b.AcknowledgeTypes[0])
		for _, r := range p.records[b.FirstOffset : b.LastOffset+1] {
			if status == kgo.AckRenew {
				r.lockEnd, r.isInherited = now+simLock, false
				continue
			}
			r.failure = failuretag.Get(&b.UnknownTags)
			isSpared := s.brokers[node].keepsLeases && r.failure != nil && (r.failure.IsPutOff || r.failure.IsInterrupted)
			want := cmp.Or(r.results[r.deliveries], kgo.AckRelease)
			if status == kgo.AckRelease && (r.mayBeOutage || isSpared && r.isInherited) {
				want = status
			}
			if status != want || r.isRunning {
				s.t.Errorf("offsets %d to %d are acknowledged as %d, but one is %+v", b.FirstOffset, b.LastOffset, status, r)
			}
			if r.failure != nil {
				r.readyAt = now + r.failure.RetryAfter
			}
			if status == kgo.AckRelease && !isSpared {
				r.attempts++
			}
			r.isDead = status == kgo.AckReject || s.attemptsMax > 0 && r.attempts == s.attemptsMax
			r.lockEnd, r.isDone = 0, status != kgo.AckRelease || r.isDead
		}
	}
	return nil
}

func (s *simulation) acquireLocked(r *request, a *response) {
	b, now, held := s.brokers[r.node], s.Clock.Elapsed(), 0
	b.turn++
	for i := range s.partitions {
		index := int32((i + b.turn) % len(s.partitions))
		p := s.partitions[index]
		if b.listed[index] && p.node != r.node {
			a.fetchErr = kerr.NotLeaderForPartition
		}
		for p.start < len(p.records) && p.records[p.start].isDone {
			p.start++
		}
		for offset := p.start; offset < len(p.records); offset++ {
			record := p.records[offset]
			if b.listed[index] && p.node == r.node && len(a.deliveries) < r.records && !record.isDone &&
				max(record.lockEnd, record.readyAt) <= now && !b.isStopping {
				record.deliveries, record.lockEnd, record.isInherited = record.deliveries+1, now+simLock, false
				a.deliveries = append(a.deliveries, delivery{
					Record: &kgo.Record{Topic: "jobs", Partition: index, Offset: int64(offset)}, Delivery: record.deliveries,
				})
			}
			if record.deliveries == 0 {
				break
			}
			if record.lockEnd > now {
				held++
			}
		}
	}
	// After a fault, the broker may still count a lock that the worker has given up.
	if held > s.Concurrency && !s.hasLostLocks {
		s.t.Errorf("the worker holds %d records", held)
	}
}
