package partition

import (
	"cmp"
	"context"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/run"
)

// This file reads runs. It reads only the index, which has nothing that is uncommitted, and so
// holds no lock while it does.

// read calls fn once the index has the earlier changes of some runs, or of all if ids is nil. It
// fails unless this node still leads afterwards.
func (r *Runs) read(
	ctx context.Context, ids []string, fn func(facts run.Facts, now clock.UnixMs) error,
) error {
	l, err := r.enter(ctx)
	if err != nil {
		return err
	}
	now, end := r.unappliedEnd(ids)
	if err := r.awaitIndexed(ctx, l, end); err != nil {
		return err
	}
	if err := fn(r.p.Schedule(), now); err != nil {
		return cmp.Or(l.Check(), r.p.readError(err))
	}
	return l.Confirm(ctx)
}

// unappliedEnd also returns a time that is not after that of any later change.
func (r *Runs) unappliedEnd(ids []string) (now clock.UnixMs, end batch.Offset) {
	r.mu.Lock()
	defer r.mu.Unlock()
	facts := &r.mu.facts
	facts.trim()
	if ids == nil {
		end = facts.end()
	}
	for _, id := range ids {
		end = max(end, facts.byKey[run.HeadKey(id)].end)
	}
	return r.p.nowFor(r.p.config.Load().RunRetentionMs), end
}

// Load returns the runs of some lookups, with nil for each that is absent. It leaves out the last
// ones once the values have bytesMax.
func (r *Runs) Load(
	ctx context.Context, lookups []run.Lookup, bytesMax int64,
) (runs []*run.Run, _ error) {
	ids := make([]string, len(lookups))
	for i := range lookups {
		ids[i] = lookups[i].ID
	}
	err := r.read(ctx, ids, func(facts run.Facts, now clock.UnixMs) error {
		for i := 0; i < len(lookups) && bytesMax > 0; i++ {
			one, err := run.Load(facts, lookups[i], now)
			if err != nil {
				return err
			}
			runs = append(runs, one)
			if one != nil {
				bytesMax -= one.Size()
			}
		}
		return nil
	})
	return runs, err
}

// resultWaiters are the callers of Await for one run.
type resultWaiters struct {
	ended chan struct{}
	count int
}

// Await is Load for one run, which it gives some time to end.
func (r *Runs) Await(ctx context.Context, l run.Lookup, wait time.Duration) (*run.Run, error) {
	w := r.addWaiter(l.ID)
	defer r.removeWaiter(l.ID, w)
	runs, err := r.Load(ctx, []run.Lookup{l}, 1)
	if err != nil {
		return nil, err
	}
	if wait <= 0 || runs[0] != nil && runs[0].Head.State.HasEnded() {
		return runs[0], nil
	}
	timeout := r.p.node.Clock.NewTimer(wait)
	defer timeout.Stop()
	select {
	case <-w.ended:
	case <-timeout.C():
	case <-r.p.ended:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return r.Await(ctx, l, 0)
}

func (r *Runs) addWaiter(id string) *resultWaiters {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.waiters == nil {
		r.mu.waiters = map[string]*resultWaiters{}
	}
	if r.mu.waiters[id] == nil {
		r.mu.waiters[id] = &resultWaiters{ended: make(chan struct{})}
	}
	r.mu.waiters[id].count++
	return r.mu.waiters[id]
}

func (r *Runs) removeWaiter(id string, w *resultWaiters) {
	r.mu.Lock()
	defer r.mu.Unlock()
	w.count--
	if w.count == 0 && r.mu.waiters[id] == w {
		delete(r.mu.waiters, id)
	}
}

func (r *Runs) wakeLocked(ended []string) {
	for _, id := range ended {
		if w := r.mu.waiters[id]; w != nil {
			close(w.ended)
			delete(r.mu.waiters, id)
		}
	}
}

// List returns a page of the runs.
func (r *Runs) List(ctx context.Context, q run.Query) (page run.Page, _ error) {
	err := r.read(ctx, nil, func(facts run.Facts, now clock.UnixMs) (err error) {
		page, err = run.List(facts, q, r.p.index, now)
		return err
	})
	return page, err
}

// Count returns the number of runs in each state.
func (r *Runs) Count(ctx context.Context) (counts run.Counts, _ error) {
	err := r.read(ctx, nil, func(facts run.Facts, _ clock.UnixMs) (err error) {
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
	// Expired and Overdue are the results of the functions of package run.
	Expired, Overdue []run.Request
}

// Survey finds the expired runs, and the open ones that were due before a time.
func (r *Runs) Survey(ctx context.Context, before clock.UnixMs) (s Survey, _ error) {
	err := r.read(ctx, nil, func(facts run.Facts, now clock.UnixMs) error {
		// Schedule.FirstDue may not know yet what this read has applied.
		first, err := r.p.Schedule().Summary().First(entry.MinKey)
		s.Delivered = Delivered{min(now, first.Due), r.p.LogEnd()}
		if err == nil {
			s.Counts, err = run.Count(facts)
		}
		if err == nil {
			s.Expired, err = run.Expired(facts, now)
		}
		if err == nil {
			s.Overdue, err = run.Overdue(facts, before)
		}
		return err
	})
	return s, err
}
