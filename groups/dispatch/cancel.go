package dispatch

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file counts jobs by their schedule IDs, which it first has to find in the log.

const (
	// namesBytesMax is the memory of all ledgers from which none indexes further schedule IDs. It is
	// below half of ledgerBytesMax, because ledgers with keys may take the other half.
	namesBytesMax = 72 << 20
	// searchKeptFor is keptFor after a search of the backlog, which is expensive to repeat.
	searchKeptFor = 10 * time.Minute
)

// Cancellation selects the jobs that were scheduled with an ID, and were delivered to their
// partition before a time.
type Cancellation struct {
	ID     []byte       `json:"ID"`
	Before clock.UnixMs `json:"Before"`
}

// Cancelled counts the jobs that a Cancellation reaches.
type Cancelled struct {
	Dropped int `json:"Dropped"`
	// Running jobs are held by a worker. They are not retried if that attempt fails.
	Running int `json:"Running"`
	// These divide Dropped by the jobs' states.
	Ready    int `json:"Ready,omitempty"`
	Retrying int `json:"Retrying,omitempty"`
	Blocked  int `json:"Blocked,omitempty"`
	// Unsearched counts the offsets at the end of a backlog that is too long to search completely.
	Unsearched int `json:"Unsearched,omitempty"`
	// MayHaveDead means that the dead letters have to be searched too.
	MayHaveDead bool `json:"MayHaveDead,omitempty"`
}

func cancelledOf(c ledger.Cancellation, unsearched int) Cancelled {
	return Cancelled{
		Dropped: c.Ready + c.Retrying + c.Blocked, Running: c.Running, Ready: c.Ready,
		Retrying: c.Retrying, Blocked: c.Blocked, Unsearched: unsearched,
	}
}

// Add adds the counts of other to c.
func (c *Cancelled) Add(other Cancelled) {
	c.Dropped, c.Running, c.Ready = c.Dropped+other.Dropped, c.Running+other.Running,
		c.Ready+other.Ready
	c.Retrying, c.Blocked = c.Retrying+other.Retrying, c.Blocked+other.Blocked
	c.Unsearched, c.MayHaveDead = c.Unsearched+other.Unsearched, c.MayHaveDead || other.MayHaveDead
}

// CountByID counts the unfinished jobs that each cancellation selects, including those in the
// backlog. The first call for a queue reads its unfinished records and its backlog. If ctx ends,
// the next call continues there.
func (d *Dispatcher) CountByID(
	ctx context.Context, groupID string, p share.Partition, all []Cancellation,
) (results []Cancelled, err error) {
	byName := map[uint64]ledger.Cancellation{}
	for _, c := range all {
		name := hashOf(nameSeed, c.ID)
		byName[name] = ledger.Cancellation{Before: max(byName[name].Before, c.Before)}
	}
	var counted map[uint64]ledger.Cancellation
	unsearched := 0
	err = d.command(ctx, groupID, p, func(g *group, q *queue) error {
		end := q.log.End(false)
		more, err := g.searchLocked(ctx, q, byName, end)
		if err == nil {
			counted, unsearched = maps.Clone(byName), int(max(end-q.ledger.SearchEnd(), 0))
			q.ledger.CountNamed(counted, more, d.now())
		}
		return err
	})
	for _, c := range all {
		results = append(results, cancelledOf(counted[hashOf(nameSeed, c.ID)], unsearched))
	}
	return results, err
}

// searchLocked completes the ledger's index of schedule IDs up to end. If memory is short, it
// instead returns the tags of the remaining records that byName has. It releases group.mu while it
// reads.
func (g *group) searchLocked(
	ctx context.Context, q *queue, byName map[uint64]ledger.Cancellation, end batch.Offset,
) (more []ledger.Tag, _ error) {
	var buffer []byte
	var moreFrom, moreTo batch.Offset // the offsets that more covers
	for l := q.ledger; ; {
		if l.NamesEnd() < moreFrom { // The ledger has forgotten its index.
			more, moreFrom, moreTo = nil, 0, 0
		}
		indexed := l.NamesEnd()
		from, ok := l.NextSearch(max(indexed, moreTo), end)
		if !ok {
			return more, nil
		}
		r := readPlan{from: from, end: end, inspection: l.NameInspection()}
		g.unlock()
		o, err := g.awaitOffer(ctx, q, r, &buffer)
		g.mu.Lock()
		at := g.d.now()
		if err = cmp.Or(g.refreshLocked(q, at), err); err != nil {
			return nil, err
		}
		if moreTo == 0 && q.mayIndexNames {
			l.AddNames(o, at)
			q.keptUntil = at.Running + searchKeptFor
			g.reconcileLocked(q, at)
		} else {
			if moreTo == 0 {
				moreFrom = indexed
			}
			for _, t := range o.Tags {
				if _, isWanted := byName[t.Name]; isWanted && t.Name != 0 {
					more = append(more, t)
				}
			}
			moreTo = o.End
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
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
