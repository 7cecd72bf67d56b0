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

func who(id batch.ProducerID, epoch batch.ProducerEpoch) Producer { return Producer{id, epoch} }

// in is producer 5 of epoch 3 in a state.
func in(state State) metadata {
	m := unborn
	m.state, m.producer, m.timeout = state, who(5, 3), time.Minute
	if state != Empty {
		m.startedAt = now - 1000
	}
	if state == Ongoing || state.Prepared() {
		m.partitions = m.partitions.with([]TopicPartition{tp(1), tp(0)})
	}
	return m
}

// after is the same, where the epoch rose with the end: the producer had epoch 2.
func after(state State) metadata {
	m := in(state)
	m.before, m.version = who(5, 2), versionBump
	return m
}

func at(m metadata, epoch batch.ProducerEpoch) metadata {
	m.producer.Epoch = epoch
	return m
}

func rotating(state State) metadata {
	m := at(after(state), math.MaxInt16)
	m.nextID, m.before = 8, who(5, epochMax)
	return m
}

type transition struct {
	name    string
	m       metadata
	do      func(m metadata) (metadata, bool, error)
	want    State
	told    Producer // after it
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
			if next.state != tt.want || next.told() != tt.told || changed != tt.changed {
				t.Errorf("%v, %+v, changed %v; want %v, %+v, %v",
					next.state, next.told(), changed, tt.want, tt.told, tt.changed)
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

func claiming(expected Producer) func(m metadata) (metadata, bool, error) {
	return func(m metadata) (metadata, bool, error) {
		return m.init(claim{expected, time.Minute, newID}, now)
	}
}

func TestInit(t *testing.T) {
	fresh, same := claiming(NoProducer), claiming(who(5, 3))
	runTransitions(t, []transition{
		{"first producer", unborn, fresh, Empty, who(9, 0), true, nil},
		{"producer of an expired id", unborn, same, Empty, who(9, 0), true, nil},
		{"next producer", in(Empty), fresh, Empty, who(5, 4), true, nil},
		{"next producer", in(CompleteCommit), fresh, Empty, who(5, 4), true, nil},
		{"next producer", in(CompleteAbort), fresh, Empty, who(5, 4), true, nil},
		{"next producer", in(PrepareCommit), fresh, 0, NoProducer, false, ErrConcurrentTransactions},
		{"next producer", in(PrepareAbort), fresh, 0, NoProducer, false, ErrConcurrentTransactions},
		{"next producer", in(Ongoing), fresh, PrepareAbort, who(5, 5), true, nil},
		{"the same", in(Empty), same, Empty, who(5, 4), true, nil},
		{"the same", in(CompleteCommit), same, Empty, who(5, 4), true, nil},
		{"the same", in(Ongoing), same, PrepareAbort, who(5, 4), true, nil},
		{"an older one", in(Ongoing), claiming(who(5, 2)), 0, NoProducer, false, ErrProducerFenced},
		{"an older one", in(Empty), claiming(who(5, 2)), 0, NoProducer, false, ErrProducerFenced},
		{"another one", in(Empty), claiming(who(4, 3)), 0, NoProducer, false, ErrProducerFenced},
		{"a repeat", after(Empty), claiming(who(5, 2)), Empty, who(5, 3), false, nil},
		{"a repeat", after(CompleteAbort), claiming(who(5, 2)), CompleteAbort, who(5, 3), false, nil},
		{"a repeat", after(PrepareAbort), claiming(who(5, 2)), 0, NoProducer, false, errBusy},
		{"last epoch", at(in(Empty), epochMax-1), fresh, Empty, who(5, epochMax), true, nil},
		{"epochs used up", at(in(Empty), epochMax), fresh, Empty, who(9, 0), true, nil},
		{"epochs used up", at(in(CompleteAbort), math.MaxInt16), fresh, Empty, who(9, 0), true, nil},
		{
			"epochs used up, the same", at(in(Ongoing), epochMax), claiming(who(5, epochMax)),
			PrepareAbort, who(9, 0), true, nil,
		},
		{
			"fence in the last epoch", at(in(Ongoing), epochMax), fresh,
			PrepareAbort, who(5, math.MaxInt16), true, nil,
		},
	})
}

func TestAdd(t *testing.T) {
	adding := func(p Producer, all ...TopicPartition) func(m metadata) (metadata, bool, error) {
		return func(m metadata) (metadata, bool, error) { return m.add(p, all, now) }
	}
	right := who(5, 3)
	runTransitions(t, []transition{
		{"a partition", in(Empty), adding(right, tp(0)), Ongoing, right, true, nil},
		{"a partition", in(CompleteCommit), adding(right, tp(0)), Ongoing, right, true, nil},
		{"a partition", in(CompleteAbort), adding(right, tp(0)), Ongoing, right, true, nil},
		{"a partition", in(Ongoing), adding(right, tp(2)), Ongoing, right, true, nil},
		{"known ones", in(Ongoing), adding(right, tp(0), tp(1)), Ongoing, right, false, nil},
		{"a partition", in(PrepareCommit), adding(right, tp(0)), 0, right, false, errBusy},
		{"a partition", in(PrepareAbort), adding(right, tp(0)), 0, right, false, errBusy},
		{"a partition of the next", rotating(PrepareAbort), adding(who(8, 0), tp(0)), 0, right, false, errBusy},
		{"old epoch", in(Ongoing), adding(who(5, 2), tp(0)), 0, right, false, ErrProducerFenced},
		{"epoch to come", in(Ongoing), adding(who(5, 4), tp(0)), 0, right, false, ErrProducerFenced},
		{"other id", in(Ongoing), adding(who(6, 3), tp(0)), 0, right, false, ErrInvalidProducerIDMapping},
		{"expired id", unborn, adding(right, tp(0)), 0, right, false, ErrInvalidProducerIDMapping},
		{"expired id", unborn, adding(NoProducer, tp(0)), 0, right, false, ErrInvalidProducerIDMapping},
	})
	m, _, _ := in(Ongoing).add(right, []TopicPartition{tp(2), tp(0), {"a", 3}}, now)
	if len(m.partitions) != 4 || !m.partitions.hasAll([]TopicPartition{tp(0), tp(1), tp(2), {"a", 3}}) {
		t.Errorf("partitions %v", m.partitions)
	}
	if m.startedAt != now-1000 {
		t.Errorf("the transaction starts anew at %d", m.startedAt)
	}
}

func TestVerify(t *testing.T) {
	tests := []struct {
		m    metadata
		p    Producer
		all  []TopicPartition
		want error
	}{
		{in(Ongoing), who(5, 3), []TopicPartition{tp(0), tp(1)}, nil},
		{in(Ongoing), who(5, 3), []TopicPartition{tp(0), tp(2)}, ErrNotInTransaction},
		{in(CompleteCommit), who(5, 3), []TopicPartition{tp(0)}, ErrNotInTransaction},
		{in(Empty), who(5, 3), []TopicPartition{tp(0)}, ErrNotInTransaction},
		{in(PrepareCommit), who(5, 3), []TopicPartition{tp(0)}, errBusy},
		{in(Ongoing), who(5, 2), []TopicPartition{tp(0)}, ErrProducerFenced},
		{in(Ongoing), who(6, 3), []TopicPartition{tp(0)}, ErrInvalidProducerIDMapping},
	}
	for _, tt := range tests {
		if err := tt.m.verify(tt.p, tt.all); !errors.Is(err, tt.want) {
			t.Errorf("%v, %v, %v: %v, want %v", tt.m.state, tt.p, tt.all, err, tt.want)
		}
	}
}

func ended(p Producer, commit, bump bool) func(m metadata) (metadata, bool, error) {
	return func(m metadata) (metadata, bool, error) {
		return m.end(ending{p, commit, bump, newID}, now)
	}
}

// TestEndWithoutBump is EndTxn up to version 4.
func TestEndWithoutBump(t *testing.T) {
	p := who(5, 3)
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
		{"commit of the fenced", in(Ongoing), ended(who(5, 2), true, false), 0, p, false, ErrProducerFenced},
		{"commit of the fenced", after(CompleteCommit), ended(who(5, 2), true, false), 0, p, false, ErrProducerFenced},
		{"commit of another", in(Ongoing), ended(who(4, 3), true, false), 0, p, false, ErrInvalidProducerIDMapping},
	})
}

// TestEndWithBump is EndTxn from version 5 on.
func TestEndWithBump(t *testing.T) {
	p, next := who(5, 3), who(5, 4)
	commit, abort := ended(p, true, true), ended(p, false, true)
	again, abortAgain := ended(who(5, 2), true, true), ended(who(5, 2), false, true)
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
		{"commit of nobody", in(CompleteCommit), ended(NoProducer, true, true), 0, p, false, ErrInvalidProducerIDMapping},
		{
			"commit in the last epoch", at(in(Ongoing), epochMax), ended(who(5, epochMax), true, true),
			PrepareCommit, who(9, 0), true, nil,
		},
		{
			"repeated in the last epoch", rotating(PrepareCommit), ended(who(5, epochMax), true, true),
			PrepareCommit, who(8, 0), false, nil,
		},
	})
}

// TestCompleted: the producer keeps what it was told, and the markers' id is not used again when
// its epochs are used up.
func TestCompleted(t *testing.T) {
	for _, m := range []metadata{
		in(PrepareCommit), in(PrepareAbort), after(PrepareCommit), rotating(PrepareCommit),
	} {
		next := m.completed(now)
		if next.told() != m.told() || next.producer != m.told() || len(next.partitions) > 0 ||
			!next.state.mayFollow(m.state) || next.state.isCommit() != m.state.isCommit() {
			t.Errorf("%+v became %+v", m, next)
		}
	}
}

// TestFencedCannotRepeat: whoever was fenced in any epoch is refused, also by a restart.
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
				if _, _, err := m.end(ending{who(5, epoch), commit, true, newID}, now); !errors.Is(err, ErrProducerFenced) {
					t.Errorf("epoch %d ends a transaction that is %v: %v", epoch, m.state, err)
				}
			}
			if _, _, err := m.init(claim{who(5, epoch), 1, newID}, now); !errors.Is(err, ErrProducerFenced) {
				t.Errorf("epoch %d is let in again: %v", epoch, err)
			}
		}
	}
}

// TestTimedOutInTheLastEpoch: there is no next one, so the producer has to begin anew.
func TestTimedOutInTheLastEpoch(t *testing.T) {
	m := at(in(Ongoing), epochMax).timedOut(now)
	if _, _, err := m.end(ending{who(5, epochMax), false, true, newID}, now); !errors.Is(err, ErrProducerFenced) {
		t.Errorf("it may go on: %v", err)
	}
	next, _, err := m.completed(now).init(claim{NoProducer, time.Minute, newID}, now)
	if err != nil || next.producer != who(newID, 0) {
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
