package partition

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/run"
)

// This file reads runs, from their copies or from the index. It holds no lock while it does.

// view is what a reader takes from under the mutex.
type view struct {
	// now is not after the time of any later change.
	now    clock.UnixMs
	copies []run.Copy // by lookup
	// The staging log must be committed up to copiedEnd, and in the index up to otherEnd.
	copiedEnd, otherEnd batch.Offset
}

// read calls fn once the earlier changes of some runs can be read, or of all if lookups is nil. It
// fails unless this node still leads afterwards.
func (r *Runs) read(
	ctx context.Context, lookups []run.Lookup, fn func(facts run.Facts, v view) error,
) error {
	l, err := r.enter(ctx)
	if err != nil {
		return err
	}
	v := r.view(lookups)
	if err := r.awaitCommitted(ctx, l, v.copiedEnd); err != nil {
		return err
	}
	if err := r.awaitIndexed(ctx, l, v.otherEnd); err != nil {
		return err
	}
	if err := fn(r.p.Schedule(), v); errors.Is(err, ctx.Err()) && err != nil {
		return err // It is no fault of the disk.
	} else if err != nil {
		return cmp.Or(l.Check(), r.p.readError(err))
	}
	return l.Confirm(ctx)
}

func (r *Runs) view(lookups []run.Lookup) view {
	r.mu.Lock()
	defer r.mu.Unlock()
	facts := &r.mu.facts
	facts.trim()
	v := view{now: r.p.nowFor(r.p.config.Load().RunRetentionMs)}
	if lookups == nil {
		v.otherEnd = facts.end()
	}
	for _, l := range lookups {
		c := r.mu.recent.Get(l.ID)
		v.copies, v.copiedEnd = append(v.copies, c), max(v.copiedEnd, c.End)
		if c.Run == nil {
			v.otherEnd = max(v.otherEnd, facts.byKey[run.HeadKey(l.ID)].end)
		}
	}
	return v
}

// Load returns the runs of some lookups, with nil for each that is absent. It leaves out the last
// ones once the values have bytesMax. The caller must not change the runs.
func (r *Runs) Load(
	ctx context.Context, lookups []run.Lookup, bytesMax int64,
) (runs []*run.Run, _ error) {
	err := r.read(ctx, lookups, func(_ run.Facts, v view) (err error) {
		for i := 0; i < len(lookups) && bytesMax > 0 && err == nil; i++ {
			var one *run.Run
			if c := v.copies[i]; c.Run != nil {
				one = c.Load(lookups[i], v.now)
			} else {
				err = r.p.Schedule().ViewFacts(ctx, func(facts *timer.FactView) (err error) {
					one, err = run.Load(facts, lookups[i], v.now)
					return err
				})
			}
			runs = append(runs, one)
			if one != nil {
				bytesMax -= one.Size()
			}
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return runs, nil
}

// resultBytesMax is the size at which AwaitEnded leaves the other runs for a later call.
const resultBytesMax = 1 << 20

// AwaitEnded returns those of some runs that have ended. It gives the first some time to do so.
func (r *Runs) AwaitEnded(
	ctx context.Context, lookups []run.Lookup, wait time.Duration,
) ([]*run.Run, error) {
	ended := task.NewSignal()
	r.addWaiter(lookups, ended)
	defer r.removeWaiter(lookups, ended)
	timeout := r.p.node.Clock.NewTimer(wait)
	defer timeout.Stop()
	for { // The timeout ends it.
		runs, err := r.Load(ctx, lookups, resultBytesMax)
		runs = slices.DeleteFunc(runs,
			func(one *run.Run) bool { return one == nil || !one.Head.State.HasEnded() })
		if err != nil || len(runs) > 0 {
			return runs, err
		}
		select {
		case <-ended:
		case <-timeout.C():
			return nil, nil
		case <-r.p.ended:
			return nil, r.p.notLeader()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (r *Runs) addWaiter(lookups []run.Lookup, ended task.Signal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.waiters == nil {
		r.mu.waiters = map[string][]task.Signal{}
	}
	for _, l := range lookups {
		r.mu.waiters[l.ID] = append(r.mu.waiters[l.ID], ended)
	}
}

func (r *Runs) removeWaiter(lookups []run.Lookup, ended task.Signal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range lookups {
		others := slices.DeleteFunc(r.mu.waiters[l.ID], func(s task.Signal) bool { return s == ended })
		if len(others) == 0 {
			delete(r.mu.waiters, l.ID)
		} else {
			r.mu.waiters[l.ID] = others
		}
	}
}

func (r *Runs) wakeLocked(ended []string) {
	for _, id := range ended {
		for _, waiter := range r.mu.waiters[id] {
			waiter.Notify()
		}
	}
}

// List returns a page of the runs.
func (r *Runs) List(ctx context.Context, q run.Query) (page run.Page, _ error) {
	err := r.read(ctx, nil, func(facts run.Facts, v view) (err error) {
		page, err = run.List(facts, q, r.p.index, v.now)
		return err
	})
	return page, err
}

// Count returns the number of runs in each state.
func (r *Runs) Count(ctx context.Context) (counts run.Counts, _ error) {
	err := r.read(ctx, nil, func(facts run.Facts, _ view) (err error) {
		counts, err = run.Count(facts)
		return err
	})
	return counts, err
}

// Delivered says that every wake-up that was due before a time is in the partition log below End.
type Delivered struct {
	Before clock.UnixMs
	End    batch.Offset
}

// Survey is what a sweep needs to know.
type Survey struct {
	Counts    run.Counts
	Delivered Delivered
	// These are the results of the functions of package run.
	Expired, Overdue []run.Request
	Blocked          []run.Head
}

// Age frees the copies of the runs that have not changed since its last call.
func (r *Runs) Age() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.recent.Age()
}

// Survey finds the expired runs, and the open ones that were due before a time. It skips those
// whose times are before from.
func (r *Runs) Survey(ctx context.Context, from, before clock.UnixMs) (s Survey, _ error) {
	err := r.read(ctx, nil, func(facts run.Facts, v view) error {
		// Schedule.FirstDue may not know yet what this read has applied.
		first, err := r.p.Schedule().Summary().First(entry.MinKey)
		s.Delivered = Delivered{min(v.now, first.Due), r.p.LogEnd()}
		if err == nil {
			s.Counts, err = run.Count(facts)
		}
		if err == nil {
			s.Expired, err = run.Expired(facts, from, v.now)
		}
		if err == nil {
			s.Blocked, err = run.Blocked(facts, from, v.now)
		}
		if err == nil {
			s.Overdue, err = run.Overdue(facts, from, before)
		}
		return err
	})
	return s, err
}
