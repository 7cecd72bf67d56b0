package pending

import (
	"container/heap"
	"context"
	"slices"

	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// dueSource is a source in a merge by due time.
type dueSource struct {
	source
	rank  int // breaks ties: the partition's place in the order of topics and partitions
	limit int // the entries of the last read
}

// dueHeap orders sources by their next entry. It implements heap.Interface.
type dueHeap []*dueSource

func (h dueHeap) Len() int      { return len(h) }
func (h dueHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h dueHeap) Less(i, j int) bool {
	a, b := h[i].key().Due, h[j].key().Due
	return a < b || a == b && h[i].rank < h[j].rank
}
func (h *dueHeap) Push(s any) { *h = append(*h, s.(*dueSource)) }
func (h *dueHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// listByDue merges the partitions. It reads a partition's index only when the lower bound from its
// summary comes up, so the first page of thousands of partitions reads few of them.
func (l *lister) listByDue(
	indexCtx context.Context, parts []*partition.Partition, after cursor,
) (next string, _ error) {
	sources, lookups := make(dueHeap, 0, len(parts)), pageScanMax
	staged := int64(0)
	for rank, part := range parts {
		if err := l.updateIndex(indexCtx, part); err != nil {
			return "", err
		}
		s := &dueSource{part: part, next: l.f.resume(part, after), rank: rank}
		l.skip(&s.source)
		if !s.isAtEnd() {
			if err := l.fillByID(&s.source, &lookups); err != nil {
				return "", part.ScheduleError(err)
			}
		}
		if !s.isAtEnd() {
			sources, staged = append(sources, s), staged+part.Schedule().StagedBytes()
		}
	}
	if staged > l.sieveBytes {
		l.sieveBytes = 0 // The partitions without a sieve would end the page as early as ever.
	}
	// Finding the cursor's place in each partition must not use up the budget, or no page would
	// advance.
	l.entries += len(sources) * 2 * seekEntries
	for heap.Init(&sources); len(sources) > 0; {
		s := sources[0]
		if l.isFull() {
			c := cursor{topic: s.part.Topic(), partition: s.part.Index(), key: s.key(), byDue: true}
			return c.text(), nil
		}
		if err := l.advance(s); err != nil {
			return "", err
		}
		if s.isAtEnd() {
			heap.Pop(&sources)
		} else {
			heap.Fix(&sources, 0)
		}
	}
	return "", nil
}

// advance adds the next record of the first source, or reads its next entries.
func (l *lister) advance(s *dueSource) error {
	if len(s.entries) == 0 {
		s.limit = min(4*s.limit+2, LimitMax)
		return l.fill(&s.source, s.limit)
	}
	_, err := l.add(s.part, s.entries[:1])
	s.entries = s.entries[1:]
	return err
}

// resume returns the lowest key in a partition that a page by due time can have.
func (f *Filter) resume(part *partition.Partition, after cursor) entry.Key {
	first, _ := f.first()
	if !after.byDue {
		return first
	}
	from := after.key
	switch c := after.compare(part); {
	case c < 0:
		from = entry.FirstKeyAt(from.Due)
	case c > 0:
		from = entry.FirstKeyAt(min(from.Due, entry.Never-1) + 1)
	}
	return slices.MaxFunc([]entry.Key{first, from}, entry.Key.Compare)
}

// fillByID gives a source all its entries, if the filter's ID or prefix selects few enough to look
// them up. Otherwise the source stays a scan, and the page checks the prefix of each record.
func (l *lister) fillByID(s *source, lookups *int) (err error) {
	schedule := s.part.Schedule()
	var entries []entry.Entry
	switch {
	case l.f.ID != "":
		if entries, err = schedule.PendingByID(l.f.ID); err != nil {
			return err
		}
	case l.f.IDPrefix != "":
		// Even without a budget, a partition that has no such ID need not be scanned.
		ids, err := schedule.PendingIDs(l.f.IDPrefix, "", max(*lookups, 0)+1)
		isTooMany := len(ids) > max(*lookups, 0)
		*lookups -= len(ids)
		if err != nil || isTooMany {
			return err
		}
		for _, id := range ids {
			e, ok, err := schedule.LookupID(id)
			if err != nil {
				return err
			}
			if ok {
				entries = append(entries, e)
			}
		}
	default:
		return nil
	}
	s.entries, s.next = l.f.sorted(entries, s.next), entry.MaxKey
	return nil
}
