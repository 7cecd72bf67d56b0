package dues

import "github.com/chronosdb/chronosdb/timer/entry"

// Tally holds the number of entries in each slot of a Query.
type Tally struct {
	Counts    []int64
	Estimated []int64 // the estimated part of each count
}

// NewTally returns an empty tally for a query with the given edges.
func NewTally(edges []UnixMs) Tally {
	return Tally{make([]int64, len(edges)+1), make([]int64, len(edges)+1)}
}

// Tally adds all entries but the first skip to t. It counts those in the window. It divides the
// others among the times in the sample, so a slot gets no estimate unless it has an entry. Only an
// incomplete summary has no sample, and puts them into the last slot.
func (s *Summary) Tally(q *Query, w *Window, skip int64, t *Tally) {
	known := w.dues.all()
	rest := s.count - int64(len(known))
	if w.from == Earliest {
		n := min(skip, int64(len(known)))
		known, skip = known[n:], skip-n
	}
	eachSlot(q.Edges, known, func(slot, n int) { t.Counts[slot] += int64(n) })
	hasEarlier, hasLater := w.from != Earliest && w.from > s.low.Due, w.to != entry.Never
	rest -= skip
	if rest <= 0 || !hasEarlier && !hasLater {
		return
	}
	estimate := func(slot int, n int64) {
		t.Counts[slot] += n
		t.Estimated[slot] += n
	}
	sample := s.sample.all()
	earlier, later := sample[:below(sample, w.from)], sample[below(sample, w.to):]
	samples := int64(len(earlier) + len(later))
	switch {
	case !hasEarlier && w.to >= q.end():
		t.Counts[len(q.Edges)] += rest
	case !hasLater && w.from <= q.Edges[0]:
		t.Counts[0] += rest
	case !s.IsComplete():
		estimate(len(q.Edges), rest)
	case samples == 0:
		estimate(below(q.Edges, min(max(w.to, s.first.Due), q.end())+1), rest)
	default:
		weight, seen, given := float64(rest)/float64(samples), 0, int64(0)
		share := func(slot, n int) {
			seen += n
			sum := int64(float64(seen)*weight + 0.5)
			estimate(slot, sum-given)
			given = sum
		}
		eachSlot(q.Edges, earlier, share)
		eachSlot(q.Edges, later, share)
	}
}

// eachSlot calls fn for each slot that has some of the sorted times.
func eachSlot(edges, sorted []UnixMs, fn func(slot, n int)) {
	for slot := 0; len(sorted) > 0; slot++ {
		slot += below(edges[slot:], sorted[0]+1)
		if slot == len(edges) {
			fn(slot, len(sorted))
			return
		}
		n := below(sorted, edges[slot])
		fn(slot, n)
		sorted = sorted[n:]
	}
}
