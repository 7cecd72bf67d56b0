package dispatch

import (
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

// Replay says which cutoffs a group obeys in a partition.
type Replay struct {
	Log ScheduleIDs
	// Baseline is the last position before the group got its start offset.
	Baseline entry.Position
}

// Obeyed returns those of an ID's cutoffs that apply to its job at a position and an offset. A
// reset or a later group runs a completed job again, whatever had become of its ID by then. Any
// other job stays cancelled or replaced.
func (r Replay) Obeyed(
	c entry.Cutoffs, job entry.Position, offset batch.Offset,
) (entry.Cutoffs, error) {
	later := c.After(r.Baseline)
	if later == c || !c.Voids(job, false) {
		return later, nil
	}
	if isCompleted, err := r.Log.IsCompleted(offset); !isCompleted {
		return c, err
	}
	return later, nil
}

// withCutoffs completes the plan of a read that has already been made. An earlier call could miss a
// cancellation that came before one of the records.
func (q *queue) withCutoffs(r readPlan) readPlan {
	switch {
	case r.cutoffs != nil:
	case q.log.HasForgotten(r.from):
		r.cutoffs = func(offset batch.Offset, id []byte) (c entry.Cutoffs, _ error) {
			if err := q.log.Recall(offset); err != nil {
				return c, err
			}
			return q.log.Cutoffs(id)
		}
	case q.log.HasCutoffs():
		r.cutoffs = func(_ batch.Offset, id []byte) (entry.Cutoffs, error) { return q.log.Cutoffs(id) }
	}
	r.replay = Replay{q.log, q.baseline}
	return r
}

// Tidy drops the void jobs with one of some schedule IDs. Without an ID, it reads all jobs, and
// drops the void ones.
func (d *Dispatcher) Tidy(
	ctx context.Context, groupID string, p share.Partition, ids [][]byte,
) (err error) {
	// One change holds only so many drops. Each command waits until its own are stored.
	for from, isOver := batch.Offset(0), false; !isOver && err == nil; {
		first := from
		err = d.command(ctx, groupID, p, func(g *group, q *queue) error {
			l := q.ledger
			w := jobWalk{readPlan{from: first, end: q.log.End(false)}, ids, l.NextSearch}
			isOver = true
			return g.walkLocked(ctx, q, w, func(o ledger.Offer) bool {
				l.DropVoid(o.Tags, d.now())
				from, isOver = o.From, l.CanDropUnread()
				return isOver
			})
		})
	}
	return err
}

// tidyAgain follows the write of the task's dead letters. The tidying for a cutoff that has risen
// since pin may have come too early to find them.
func (t *deadLetterTask) tidyAgain() {
	var ids []string
	var err error
	for id, before := range t.pinned {
		var now entry.Cutoffs
		if err == nil { // Each failure takes a while.
			now, err = t.q.log.Cutoffs([]byte(id))
		}
		if err != nil || now != before {
			ids = append(ids, id)
		}
	}
	if len(ids) > 0 {
		t.q.log.TidyAgain(ids)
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
	replaced := map[batch.Offset]entry.Position{}
	t.spared, t.pinned = map[batch.Offset]entry.Position{}, map[string]entry.Cutoffs{}
	r := readPlan{end: q.log.End(false), bytes: 1}
	r.inspection.Unique = t.settings.IsUnique
	r.cutoffs = func(offset batch.Offset, id []byte) (entry.Cutoffs, error) {
		if _, isDead := indexOf(offset); !isDead {
			return entry.Cutoffs{}, nil
		}
		ids = append(ids, string(id))
		c, err := q.log.Cutoffs(id)
		replaced[offset] = c.Replaced
		if _, isRead := t.pinned[string(id)]; !isRead {
			t.pinned[string(id)] = c
		}
		return c, err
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
			switch at, _ := indexOf(tag.Offset); {
			case !tag.IsVoid:
			case tag.Ends(t.dead[at].SparedBelow):
				void = append(void, t.dead[at])
			default:
				t.spared[tag.Offset] = replaced[tag.Offset]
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
