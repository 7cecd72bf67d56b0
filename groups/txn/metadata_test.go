package txn

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	now   clock.UnixMs     = 1_000_000
	newID batch.ProducerID = 9
)

func pid(id batch.ProducerID, epoch batch.ProducerEpoch) Producer { return Producer{id, epoch} }

// in returns the metadata of producer 5 with epoch 3 in the given state.
func in(state State) metadata {
	m := uninitialized
	m.state, m.producer, m.timeout = state, pid(5, 3), time.Minute
	if state != Empty {
		m.startedAt = now - 1000
	}
	if state == Ongoing || state.Prepared() {
		m.partitions = m.partitions.with([]TopicPartition{tp(1), tp(0)})
	}
	return m
}

// after is like in, for a producer whose own request has raised its epoch from 2.
func after(state State) metadata {
	m := in(state)
	m.lastProducer, m.version = pid(5, 2), versionBump
	return m
}

func at(m metadata, epoch batch.ProducerEpoch) metadata {
	m.producer.Epoch = epoch
	return m
}

func rotating(state State) metadata {
	m := at(after(state), math.MaxInt16)
	m.nextID, m.lastProducer = 8, pid(5, epochMax)
	return m
}

type transition struct {
	name    string
	m       metadata
	do      func(m metadata) (metadata, bool, error)
	want    State
	current Producer // expected clientProducer after the transition
	changed bool
	err     error
}

func runTransitions(t *testing.T, all []transition) {
	t.Helper()
	for _, tt := range all {
		t.Run(fmt.Sprint(tt.name, " in ", tt.m.state), func(t *testing.T) {
			before := tt.m
			next, changed, err := tt.do(tt.m)
			if !errors.Is(err, tt.err) || (tt.err == nil && err != nil) {
				t.Fatalf("error %v, want %v", err, tt.err)
			}
			if err != nil {
				return
			}
			if next.state != tt.want || next.clientProducer() != tt.current || changed != tt.changed {
				t.Errorf("%v, %+v, changed %v; want %v, %+v, %v",
					next.state, next.clientProducer(), changed, tt.want, tt.current, tt.changed)
			}
			if changed && !next.state.mayFollow(before.state) {
				t.Errorf("%v may not follow %v", next.state, before.state)
			}
			if changed && next.updatedAt != now {
				t.Errorf("updated at %d", next.updatedAt)
			}
		})
	}
}

func initWith(expected Producer) func(m metadata) (metadata, bool, error) {
	return func(m metadata) (metadata, bool, error) {
		return m.init(initArgs{expected, time.Minute, newID}, now)
	}
}

func TestInit(t *testing.T) {
	fresh, same := initWith(NoProducer), initWith(pid(5, 3))
	runTransitions(t, []transition{
		{"first producer", uninitialized, fresh, Empty, pid(9, 0), true, nil},
		{"producer of an expired id", uninitialized, same, Empty, pid(9, 0), true, nil},
		{"next producer", in(Empty), fresh, Empty, pid(5, 4), true, nil},
		{"next producer", in(CompleteCommit), fresh, Empty, pid(5, 4), true, nil},
		{"next producer", in(CompleteAbort), fresh, Empty, pid(5, 4), true, nil},
		{"next producer", in(PrepareCommit), fresh, 0, NoProducer, false, ErrConcurrentTransactions},
		{"next producer", in(PrepareAbort), fresh, 0, NoProducer, false, ErrConcurrentTransactions},
		{"next producer", in(Ongoing), fresh, PrepareAbort, pid(5, 5), true, nil},
		{"the same", in(Empty), same, Empty, pid(5, 4), true, nil},
		{"the same", in(CompleteCommit), same, Empty, pid(5, 4), true, nil},
		{"the same", in(Ongoing), same, PrepareAbort, pid(5, 4), true, nil},
		{"an older one", in(Ongoing), initWith(pid(5, 2)), 0, NoProducer, false, ErrProducerFenced},
		{"an older one", in(Empty), initWith(pid(5, 2)), 0, NoProducer, false, ErrProducerFenced},
		{"another one", in(Empty), initWith(pid(4, 3)), 0, NoProducer, false, ErrProducerFenced},
		{"a repeat", after(Empty), initWith(pid(5, 2)), Empty, pid(5, 3), false, nil},
		{"a repeat", after(CompleteAbort), initWith(pid(5, 2)), CompleteAbort, pid(5, 3), false, nil},
		{"a repeat", after(PrepareAbort), initWith(pid(5, 2)), 0, NoProducer, false, errBusy},
		{"last epoch", at(in(Empty), epochMax-1), fresh, Empty, pid(5, epochMax), true, nil},
		{"epochs used up", at(in(Empty), epochMax), fresh, Empty, pid(9, 0), true, nil},
		{"epochs used up", at(in(CompleteAbort), math.MaxInt16), fresh, Empty, pid(9, 0), true, nil},
		{
			"epochs used up, the same", at(in(Ongoing), epochMax), initWith(pid(5, epochMax)),
			PrepareAbort, pid(9, 0), true, nil,
		},
		{
			"fence in the last epoch", at(in(Ongoing), epochMax), fresh,
			PrepareAbort, pid(5, math.MaxInt16), true, nil,
		},
	})
}

func TestAdd(t *testing.T) {
	adding := func(p Producer, all ...TopicPartition) func(m metadata) (metadata, bool, error) {
		return func(m metadata) (metadata, bool, error) { return m.add(p, all, now) }
	}
	right := pid(5, 3)
	runTransitions(t, []transition{
		{"a partition", in(Empty), adding(right, tp(0)), Ongoing, right, true, nil},
		{"a partition", in(CompleteCommit), adding(right, tp(0)), Ongoing, right, true, nil},
		{"a partition", in(CompleteAbort), adding(right, tp(0)), Ongoing, right, true, nil},
		{"a partition", in(Ongoing), adding(right, tp(2)), Ongoing, right, true, nil},
		{"known ones", in(Ongoing), adding(right, tp(0), tp(1)), Ongoing, right, false, nil},
		{"a partition", in(PrepareCommit), adding(right, tp(0)), 0, right, false, errBusy},
		{"a partition", in(PrepareAbort), adding(right, tp(0)), 0, right, false, errBusy},
		{"a partition of the next", rotating(PrepareAbort), adding(pid(8, 0), tp(0)), 0, right, false, errBusy},
		{"old epoch", in(Ongoing), adding(pid(5, 2), tp(0)), 0, right, false, ErrProducerFenced},
		{"epoch to come", in(Ongoing), adding(pid(5, 4), tp(0)), 0, right, false, ErrProducerFenced},
		{"other id", in(Ongoing), adding(pid(6, 3), tp(0)), 0, right, false, ErrInvalidProducerIDMapping},
		{"expired id", uninitialized, adding(right, tp(0)), 0, right, false, ErrInvalidProducerIDMapping},
		{"expired id", uninitialized, adding(NoProducer, tp(0)), 0, right, false, ErrInvalidProducerIDMapping},
	})
	m, _, _ := in(Ongoing).add(right, []TopicPartition{tp(2), tp(0), {"a", 3}}, now)
	if len(m.partitions) != 4 || !m.partitions.hasAll([]TopicPartition{tp(0), tp(1), tp(2), {"a", 3}}) {
		t.Errorf("partitions %v", m.partitions)
	}
	if m.startedAt != now-1000 {
		t.Errorf("the start time changed to %d", m.startedAt)
	}
}

func TestVerify(t *testing.T) {
	tests := []struct {
		m    metadata
		p    Producer
		all  []TopicPartition
		want error
	}{
		{in(Ongoing), pid(5, 3), []TopicPartition{tp(0), tp(1)}, nil},
		{in(Ongoing), pid(5, 3), []TopicPartition{tp(0), tp(2)}, ErrNotInTransaction},
		{in(CompleteCommit), pid(5, 3), []TopicPartition{tp(0)}, ErrNotInTransaction},
		{in(Empty), pid(5, 3), []TopicPartition{tp(0)}, ErrNotInTransaction},
		{in(PrepareCommit), pid(5, 3), []TopicPartition{tp(0)}, errBusy},
		{in(Ongoing), pid(5, 2), []TopicPartition{tp(0)}, ErrProducerFenced},
		{in(Ongoing), pid(6, 3), []TopicPartition{tp(0)}, ErrInvalidProducerIDMapping},
	}
	for _, tt := range tests {
		if err := tt.m.verify(tt.p, tt.all); !errors.Is(err, tt.want) {
			t.Errorf("%v, %v, %v: %v, want %v", tt.m.state, tt.p, tt.all, err, tt.want)
		}
	}
}

func ended(p Producer, commit, bump bool) func(m metadata) (metadata, bool, error) {
	return func(m metadata) (metadata, bool, error) {
		return m.end(endArgs{p, commit, bump, newID}, now)
	}
}

// TestEndWithoutBump is EndTxn up to version 4.
func TestEndWithoutBump(t *testing.T) {
	p := pid(5, 3)
	commit, abort := ended(p, true, false), ended(p, false, false)
	runTransitions(t, []transition{
		{"commit", in(Ongoing), commit, PrepareCommit, p, true, nil},
		{"abort", in(Ongoing), abort, PrepareAbort, p, true, nil},
		{"commit", in(Empty), commit, 0, p, false, ErrInvalidState},
		{"abort", in(Empty), abort, 0, p, false, ErrInvalidState},
		{"commit", in(PrepareCommit), commit, PrepareCommit, p, false, nil},
		{"commit", in(CompleteCommit), commit, CompleteCommit, p, false, nil},
		{"abort", in(PrepareCommit), abort, 0, p, false, ErrInvalidState},
		{"abort", in(CompleteCommit), abort, 0, p, false, ErrInvalidState},
		{"abort", in(PrepareAbort), abort, PrepareAbort, p, false, nil},
		{"abort", in(CompleteAbort), abort, CompleteAbort, p, false, nil},
		{"commit", in(PrepareAbort), commit, 0, p, false, ErrInvalidState},
		{"commit", in(CompleteAbort), commit, 0, p, false, ErrInvalidState},
		{"commit of the fenced", in(Ongoing), ended(pid(5, 2), true, false), 0, p, false, ErrProducerFenced},
		{"commit of the fenced", after(CompleteCommit), ended(pid(5, 2), true, false), 0, p, false, ErrProducerFenced},
		{"commit of another", in(Ongoing), ended(pid(4, 3), true, false), 0, p, false, ErrInvalidProducerIDMapping},
	})
}

// TestEndWithBump is EndTxn from version 5 on.
func TestEndWithBump(t *testing.T) {
	p, next := pid(5, 3), pid(5, 4)
	commit, abort := ended(p, true, true), ended(p, false, true)
	again, abortAgain := ended(pid(5, 2), true, true), ended(pid(5, 2), false, true)
	runTransitions(t, []transition{
		{"commit", in(Ongoing), commit, PrepareCommit, next, true, nil},
		{"abort", in(Ongoing), abort, PrepareAbort, next, true, nil},
		{"abort of nothing", in(Empty), abort, PrepareAbort, next, true, nil},
		{"abort of nothing", after(CompleteCommit), abort, PrepareAbort, next, true, nil},
		{"abort of nothing", after(CompleteAbort), abort, PrepareAbort, next, true, nil},
		{"abort of nothing", after(PrepareAbort), abort, 0, next, false, errBusy},
		{"commit of nothing", in(Empty), commit, 0, next, false, ErrInvalidState},
		{"commit of nothing", after(CompleteCommit), commit, 0, next, false, ErrInvalidState},
		{"commit of nothing", after(CompleteAbort), commit, 0, next, false, ErrInvalidState},
		{"repeated commit", after(PrepareCommit), again, PrepareCommit, p, false, nil},
		{"repeated commit", after(CompleteCommit), again, CompleteCommit, p, false, nil},
		{"repeated commit", after(CompleteAbort), again, 0, p, false, ErrInvalidState},
		{"repeated commit", after(PrepareAbort), again, 0, p, false, ErrInvalidState},
		{"repeated abort", after(CompleteAbort), abortAgain, CompleteAbort, p, false, nil},
		{"repeated abort", after(CompleteCommit), abortAgain, 0, p, false, ErrInvalidState},
		{"commit of the fenced", in(Ongoing), again, 0, p, false, ErrProducerFenced},
		{"commit of the fenced", in(CompleteCommit), again, 0, p, false, ErrProducerFenced},
		{"commit of the fenced", after(Empty), again, 0, p, false, ErrProducerFenced},
		{"commit, no producer", in(CompleteCommit), ended(NoProducer, true, true), 0, p, false, ErrInvalidProducerIDMapping},
		{
			"commit in the last epoch", at(in(Ongoing), epochMax), ended(pid(5, epochMax), true, true),
			PrepareCommit, pid(9, 0), true, nil,
		},
		{
			"repeated in the last epoch", rotating(PrepareCommit), ended(pid(5, epochMax), true, true),
			PrepareCommit, pid(8, 0), false, nil,
		},
	})
}

// Completing a transaction keeps the client's producer, and switches to the next ID if the epochs
// are exhausted.
func TestCompleted(t *testing.T) {
	for _, m := range []metadata{
		in(PrepareCommit), in(PrepareAbort), after(PrepareCommit), rotating(PrepareCommit),
	} {
		next := m.completed(now)
		if next.clientProducer() != m.clientProducer() || next.producer != m.clientProducer() || len(next.partitions) > 0 ||
			!next.state.mayFollow(m.state) || next.state.isCommit() != m.state.isCommit() {
			t.Errorf("%+v became %+v", m, next)
		}
	}
}

// A fenced producer's request is never mistaken for a retry, in any epoch and also after a restart.
func TestFencedCannotRepeat(t *testing.T) {
	for _, epoch := range []batch.ProducerEpoch{0, 3, epochMax - 2, epochMax - 1, epochMax} {
		m := at(in(Ongoing), epoch).fenced(now)
		restored, err := decodeRecord(keyOf("x"), recordOf("x", &m).Value)
		if err != nil {
			t.Fatal(err)
		}
		if m.producer.Epoch <= epoch {
			t.Errorf("epoch %d is fenced by %d", epoch, m.producer.Epoch)
		}
		for _, m := range []metadata{m, *restored.metadata, m.completed(now), restored.metadata.completed(now)} {
			for _, commit := range []bool{true, false} {
				if _, _, err := m.end(endArgs{pid(5, epoch), commit, true, newID}, now); !errors.Is(err, ErrProducerFenced) {
					t.Errorf("epoch %d ends a transaction that is %v: %v", epoch, m.state, err)
				}
			}
			if _, _, err := m.init(initArgs{pid(5, epoch), 1, newID}, now); !errors.Is(err, ErrProducerFenced) {
				t.Errorf("Init with the fenced epoch %d returned %v", epoch, err)
			}
		}
	}
}

// A producer that times out in its last epoch is fenced and needs a new producer ID.
func TestTimedOutInTheLastEpoch(t *testing.T) {
	m := at(in(Ongoing), epochMax).timedOut(now)
	if _, _, err := m.end(endArgs{pid(5, epochMax), false, true, newID}, now); !errors.Is(err, ErrProducerFenced) {
		t.Errorf("got %v, want ErrProducerFenced", err)
	}
	next, _, err := m.completed(now).init(initArgs{NoProducer, time.Minute, newID}, now)
	if err != nil || next.producer != pid(newID, 0) {
		t.Errorf("got %+v, %v", next.producer, err)
	}
}

func TestTimes(t *testing.T) {
	m := in(Ongoing)
	if start := m.startedAt; m.isTimedOut(start.Add(time.Minute)) ||
		!m.isTimedOut(start.Add(time.Minute+time.Millisecond)) || m.isExpired(start.Add(time.Hour), 1) {
		t.Error("an open transaction times out when its minute is over, and does not expire")
	}
	for _, state := range []State{Empty, PrepareCommit, CompleteCommit} {
		m := in(state)
		m.updatedAt = now
		if m.isTimedOut(now.Add(time.Hour)) || m.isExpired(now.Add(time.Hour-time.Millisecond), time.Hour) ||
			m.isExpired(now.Add(time.Hour), time.Hour) == state.Prepared() {
			t.Errorf("%v times out, or expires at the wrong time", state)
		}
	}
}
