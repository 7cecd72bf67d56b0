package dispatch

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file applies the partition's cutoffs, which make cancelled and replaced jobs void. Every
// read asks for them, so no void job is handed out. Tidying finds such jobs earlier, which corrects
// the counts, frees their keys and aborts their attempts. Nothing depends on its success.

// withCutoffs completes the plan of a read that has already been made. An earlier call could miss a
// cancellation that came before one of the records.
func (q *queue) withCutoffs(r readPlan) readPlan {
	if r.cutoffs == nil && q.log.HasCutoffs() {
		r.cutoffs = func(_ batch.Offset, id []byte) (entry.Cutoffs, error) { return q.log.Cutoffs(id) }
	}
	r.baseline = q.baseline
	return r
}

// Tidy drops the void jobs with one of some schedule IDs, or all void jobs if there is no ID. The
// first call for a queue reads its unfinished records and its backlog.
func (d *Dispatcher) Tidy(
	ctx context.Context, groupID string, p share.Partition, ids [][]byte,
) error {
	hashes := make([]uint64, len(ids))
	for i, id := range ids {
		hashes[i] = hashOf(nameSeed, id)
	}
	return d.command(ctx, groupID, p, func(g *group, q *queue) error {
		l, end := q.ledger, q.log.End(false)
		var from batch.Offset
		if len(ids) > 0 {
			from = l.NamesEnd()
		}
		err := g.walkLocked(ctx, q, readPlan{from: from, end: end}, nil, func(o ledger.Offer) {
			l.DropVoid(o.Tags, d.now())
			if len(ids) > 0 && q.mayIndexNames {
				l.AddNames(o, d.now())
				q.keptUntil = d.now().Running + searchKeptFor
			}
		})
		if named := l.Named(hashes); err == nil && len(named) > 0 {
			// A read of one byte has one batch.
			err = g.walkLocked(ctx, q, readPlan{end: end, bytes: 1}, named,
				func(o ledger.Offer) { l.DropVoid(o.Tags, d.now()) })
		}
		return err
	})
}

// CountByPrefix counts the jobs that a cancellation of all schedule IDs with a prefix would reach.
func (d *Dispatcher) CountByPrefix(
	ctx context.Context, groupID string, p share.Partition, prefix []byte,
) (result Cancelled, err error) {
	err = d.command(ctx, groupID, p, func(g *group, q *queue) error {
		var counted ledger.Cancellation
		r := readPlan{end: q.log.End(false)}
		r.cutoffs = func(_ batch.Offset, id []byte) (c entry.Cutoffs, _ error) {
			if bytes.HasPrefix(id, prefix) {
				c.Cancelled = entry.MaxKey.Position
			}
			return c, nil
		}
		err := g.walkLocked(ctx, q, r, nil,
			func(o ledger.Offer) { q.ledger.CountVoid(&counted, o.Tags, d.now()) })
		result = cancelledOf(counted, int(max(r.end-q.ledger.SearchEnd(), 0)))
		return err
	})
	return result, err
}

// walkLocked reads the unfinished and unread records in the range of r. If only is not nil, it
// reads those at the given ascending offsets. It releases group.mu while it reads.
func (g *group) walkLocked(
	ctx context.Context, q *queue, r readPlan, only []batch.Offset, visit func(ledger.Offer),
) error {
	var buffer []byte
	for l, ok := q.ledger, false; ; {
		if only == nil {
			r.from, ok = l.NextSearch(r.from, r.end)
		}
		for ; len(only) > 0; only = only[1:] {
			if _, ok = l.NextSearch(max(r.from, only[0]), only[0]+1); ok {
				r.from = only[0]
				break
			}
		}
		if !ok {
			return nil
		}
		r.inspection = l.NameInspection()
		g.unlock()
		o, err := g.awaitOffer(ctx, q, r, &buffer)
		g.mu.Lock()
		if err = cmp.Or(g.refreshLocked(q, g.d.now()), err, ctx.Err()); err != nil {
			return err
		}
		if o.Inspection == l.NameInspection() {
			visit(o)
			r.from = max(o.End, r.from+1)
		}
		g.reconcileLocked(q, g.d.now())
	}
}

// pin pins the schedule IDs of the task's records, and drops the void ones from it and the ledger.
func (t *deadLetterTask) pin() error {
	g, q := t.g, t.q
	if !q.log.HasSchedule() {
		return nil
	}
	indexOf := func(offset batch.Offset) (int, bool) {
		return slices.BinarySearchFunc(t.dead, offset,
			func(d ledger.Dead, offset batch.Offset) int { return cmp.Compare(d.Offset, offset) })
	}
	var ids []string
	var void []ledger.Dead
	var buffer []byte
	r := readPlan{end: q.log.End(false), bytes: 1}
	r.inspection.Unique = t.settings.IsUnique
	r.cutoffs = func(offset batch.Offset, id []byte) (entry.Cutoffs, error) {
		if _, isDead := indexOf(offset); !isDead {
			return entry.Cutoffs{}, nil
		}
		ids = append(ids, string(id))
		return q.log.Cutoffs(id)
	}
	for i := 0; i < len(t.dead); i, _ = indexOf(r.from) {
		r.from = t.dead[i].Offset
		o, err := g.awaitOffer(g.d.ctx, q, r, &buffer)
		if asRemote(err) != nil && i > 0 {
			t.dead = t.dead[:i] // The next task continues here.
			break
		} else if err != nil {
			return err
		}
		for _, tag := range o.Tags {
			if at, _ := indexOf(tag.Offset); tag.IsVoid {
				void = append(void, t.dead[at])
			}
		}
		r.from = max(o.End, r.from+1)
	}
	if len(ids) == 0 {
		return nil
	}
	if err := q.log.Pin(g.d.ctx, ids); err != nil {
		return err
	}
	t.dead = slices.DeleteFunc(t.dead, func(d ledger.Dead) bool { return slices.Contains(void, d) })
	g.mu.Lock()
	defer g.unlock()
	q.ledger.DropDead(void, g.d.now())
	return nil
}
