package dispatch

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file finds and counts jobs by their schedule IDs.

// namesBytesMax is the memory of all ledgers from which no unique queue indexes further schedule
// IDs. It is below half of ledgerBytesMax, because ledgers with keys may take the other half.
const namesBytesMax = 72 << 20

// Cancelled counts the jobs that a cancellation reaches.
type Cancelled struct {
	Dropped int `json:"Dropped"`
	// Running jobs are held by a worker. They are not retried if that attempt fails.
	Running int `json:"Running"`
	// These divide Dropped by the jobs' states.
	Ready    int `json:"Ready,omitempty"`
	Retrying int `json:"Retrying,omitempty"`
	Blocked  int `json:"Blocked,omitempty"`
}

// Add adds the counts of other to c.
func (c *Cancelled) Add(other Cancelled) {
	c.Dropped, c.Running, c.Ready = c.Dropped+other.Dropped, c.Running+other.Running,
		c.Ready+other.Ready
	c.Retrying, c.Blocked = c.Retrying+other.Retrying, c.Blocked+other.Blocked
}

// Count counts the unfinished jobs that a cancellation of a schedule ID would reach, including
// those in the backlog. If the ID is a prefix, it reads all of them.
func (d *Dispatcher) Count(
	ctx context.Context, groupID string, p share.Partition, id []byte, isPrefix bool,
) (Cancelled, error) {
	var ids [][]byte
	if !isPrefix {
		ids = [][]byte{id}
	}
	var c ledger.Cancellation
	err := d.command(ctx, groupID, p, func(g *group, q *queue) error {
		c = ledger.Cancellation{}
		selected := map[batch.Offset]bool{} // in the last read, which may have been repeated
		w := jobWalk{end: q.log.End(false), ids: ids, next: q.ledger.NextJob}
		w.cutoffs = func(offset batch.Offset, other []byte) (entry.Cutoffs, error) {
			if !bytes.HasPrefix(other, id) || !isPrefix && len(other) > len(id) {
				return entry.Cutoffs{}, nil
			}
			selected[offset] = true
			return q.log.Cutoffs(other)
		}
		return g.walkLocked(ctx, q, w, func(o ledger.Offer) bool {
			q.ledger.Count(&c, slices.Collect(maps.Keys(selected)), o.Tags, d.now())
			clear(selected)
			return true
		})
	})
	return Cancelled{
		Dropped: c.Ready + c.Retrying + c.Blocked, Running: c.Running, Ready: c.Ready,
		Retrying: c.Retrying, Blocked: c.Blocked,
	}, err
}

// jobWalk selects the batches in the range of a readPlan that have a job.
type jobWalk struct {
	readPlan
	ids  [][]byte // unless it is empty, the job must have one of these schedule IDs
	next func(first, end batch.Offset) (batch.Offset, bool)
}

// nextOf returns the offset of the next read, and the candidates that are left.
func (w *jobWalk) nextOf(candidates []batch.Offset) (batch.Offset, []batch.Offset, bool) {
	if len(w.ids) == 0 {
		from, ok := w.next(w.from, w.end)
		return from, nil, ok
	}
	for i, at := range candidates {
		if _, ok := w.next(max(w.from, at), at+1); ok {
			return at, candidates[i:], true
		}
	}
	return 0, nil, false
}

// walkLocked reads the selected batches until visit returns false. It releases group.mu while it
// reads.
func (g *group) walkLocked(
	ctx context.Context, q *queue, w jobWalk, visit func(ledger.Offer) bool,
) (err error) {
	var candidates []batch.Offset
	from, ok := w.next(w.from, w.end)
	if ok && len(w.ids) > 0 {
		g.unlock()
		candidates, err = q.log.Find(ctx, w.ids, from)
		g.mu.Lock()
		err, w.bytes = cmp.Or(g.refreshLocked(q, g.d.now()), err), 1 // That reads one batch.
	}
	var buffer []byte
	for l := q.ledger; err == nil; g.reconcileLocked(q, g.d.now()) {
		w.from, candidates, ok = w.nextOf(candidates)
		if !ok {
			return nil
		}
		w.inspection = l.NameInspection()
		g.unlock()
		o, err := g.awaitOffer(ctx, q, w.readPlan, &buffer)
		g.mu.Lock()
		if err = cmp.Or(g.refreshLocked(q, g.d.now()), err, ctx.Err()); err != nil {
			return err
		}
		if o.Inspection != l.NameInspection() {
			continue
		}
		if !visit(o) {
			return nil
		}
		w.from = max(o.End, w.from+1)
	}
	return err
}

// planNamesLocked returns the next read that looks for duplicates in the backlog, or false if there
// is none to make.
func (q *queue) planNamesLocked() (r readPlan, ok bool) {
	if !q.settings.IsUnique || !q.mayIndexNames || q.dropErr != nil {
		return r, false
	}
	r.end, r.inspection, r.isForNames = q.log.End(false), q.ledger.NameInspection(), true
	r.from, ok = q.ledger.NextDuplicateSearch(r.end)
	return r, ok
}
