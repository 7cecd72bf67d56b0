package share

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/flow"
	"github.com/chronosdb/chronosdb/log/clock"
)

// ratedGroup is a group with a rate limit, whose coordinators each have their own monotonic clock.
type ratedGroup struct {
	*fixture
	rate          float64
	storesNoBound bool // as version 0.6.0
	now, loadedAt time.Duration
	serial        uint64
	bounds        int // writes of the start bound
}

func (r *ratedGroup) at() consumer.Moment {
	return consumer.Moment{
		Now: time.Unix(0, 0).Add(r.now - r.loadedAt), NowMs: 1e12 + clock.UnixMs(r.now.Milliseconds()), Topics: r.topics,
	}
}

func (r *ratedGroup) restart(t *testing.T) {
	r.Group, r.loadedAt = replayed(t, compacted(r.log, len(r.log))), r.now
	r.ResumeRate(r.at())
}

// start reports whether the coordinator lets a job start.
func (r *ratedGroup) start() bool {
	r.serial++
	q := &Exchange{
		Changes: []Change{{FencingToken: r.token, Serial: r.serial, Totals: &Totals{Accepted: 1}}},
		Flow:    &flow.Report{Rate: r.rate, Starts: 1},
	}
	a, writes := r.Exchange(q, r.at(), r.newToken, false)
	if r.NeedsStartBound(q) && !r.storesNoBound {
		writes, r.bounds = append(writes, r.SaveStartBound()), r.bounds+1
	}
	r.store(writes)
	return !a.Flow.IsRefused
}

func TestARateHoldsThroughRestarts(t *testing.T) {
	type step struct {
		at               time.Duration
		restarts, starts bool
	}
	const m, s = time.Minute, time.Second
	for name, c := range map[string]struct {
		stepsWithoutBound int
		steps             []step
	}{
		"a new queue":      {0, []step{{0, true, true}, {0, true, false}}},
		"many restarts":    {0, []step{{0, false, true}, {30 * m, true, false}, {59 * m, true, false}, {61 * m, true, true}}},
		"an idle queue":    {0, []step{{0, false, true}, {600 * m, true, true}, {600 * m, true, false}}},
		"a skewed clock":   {0, []step{{0, false, true}, {60*m + s/2, true, false}, {60*m + 3*s, false, true}}},
		"a clock set back": {0, []step{{600 * m, false, true}, {0, true, false}, {61 * m, true, true}}},
		"an upgrade":       {1, []step{{0, false, true}, {m, true, false}, {50 * m, true, false}, {62 * m, true, true}}},
	} {
		r := &ratedGroup{fixture: newFixture(), rate: 1.0 / 3600}
		for i, step := range c.steps {
			r.now, r.storesNoBound = step.at, i < c.stepsWithoutBound
			if step.restarts {
				r.restart(t)
			}
			if got := r.start(); got != step.starts {
				t.Errorf("%s: step %d has started a job: %v", name, i, got)
			}
		}
	}
}

func TestABusyGroupStoresOneStartBoundASecond(t *testing.T) {
	r := &ratedGroup{fixture: newFixture(), rate: 100}
	for ; r.now < 10*time.Second; r.now += 20 * time.Millisecond {
		if !r.start() {
			t.Fatalf("the start at %v is refused", r.now)
		}
	}
	if r.bounds != 10 {
		t.Errorf("%d bounds were stored in 10 s", r.bounds)
	}
}

func TestAStartBoundIsWrittenUntilItIsDurable(t *testing.T) {
	r := &ratedGroup{fixture: newFixture(), rate: 1, storesNoBound: true}
	r.start()
	q := &Exchange{Flow: &flow.Report{Rate: 1}}
	for _, isDurable := range []bool{false, true} {
		w := r.SaveStartBound()
		if !r.NeedsStartBound(q) {
			t.Error("a response need not wait for a bound that is in flight")
		}
		r.CompleteWrite(w, isDurable)
		if r.NeedsStartBound(q) == isDurable {
			t.Errorf("after a write that is durable (%v), the need for another is the same", isDurable)
		}
	}
}

func TestAChangeOfMembersKeepsTheStartBound(t *testing.T) {
	r := &ratedGroup{fixture: newFixture(), rate: 1.0 / 3600}
	r.start()
	r.restart(t) // This raises the group epoch.
	records, _ := r.Save()
	r.log, r.now = append(r.log, records...), 61*time.Minute
	r.restart(t)
	if len(records) == 0 || !r.start() {
		t.Errorf("no job starts an hour after the last, with %d records of the membership", len(records))
	}
}
