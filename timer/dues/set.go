package dues

import (
	"slices"

	"github.com/chronosdb/chronosdb/timer/entry"
)

// UnixMs is a point in time in Unix milliseconds.
type UnixMs = entry.UnixMs

// A set merges its changes when they number an eighth of its size, within these bounds.
const changesMin, changesMax = 32, 4096

// set is a sorted multiset of times. A change is only noted, so that it costs a writer little.
type set struct {
	sorted, added, removed []UnixMs
}

// note records that a time was added, if delta is 1, or removed.
func (s *set) note(due UnixMs, delta int64) {
	if delta > 0 {
		s.added = append(s.added, due)
	} else {
		s.removed = append(s.removed, due)
	}
}

func (s *set) changes() int { return len(s.added) + len(s.removed) }

// change is like note, and keeps the number of noted changes bounded.
func (s *set) change(due UnixMs, delta int64) {
	s.note(due, delta)
	if s.changes() >= min(max(len(s.sorted)/8, changesMin), changesMax) {
		s.all()
	}
}

// all merges the changes and returns the times, which are valid until the next change.
func (s *set) all() []UnixMs {
	if s.changes() == 0 {
		return s.sorted
	}
	slices.Sort(s.added)
	slices.Sort(s.removed)
	old := len(s.sorted)
	all := append(s.sorted, s.added...) //nolint:gocritic // The result replaces s.sorted below.
	for left := len(s.added); left > 0; {
		if old > 0 && all[old-1] > s.added[left-1] {
			all[old+left-1] = all[old-1]
			old--
		} else {
			all[old+left-1] = s.added[left-1]
			left--
		}
	}
	if all = subtract(all, s.removed); len(all) < cap(all)/4 {
		all = append([]UnixMs(nil), all...)
	}
	*s = set{sorted: all}
	return all
}

// subtract removes one occurrence of each removed time from all. Both are sorted.
func subtract(all, removed []UnixMs) []UnixMs {
	kept, next := 0, 0
	for _, due := range removed {
		at := next + below(all[next:], due)
		if at < len(all) && all[at] == due {
			kept += copy(all[kept:], all[next:at])
			next = at + 1
		}
	}
	return all[:kept+copy(all[kept:], all[next:])]
}

// below returns how many of the sorted times are before t. It is fastest for a small result.
func below(sorted []UnixMs, t UnixMs) int {
	const near = 16
	if len(sorted) > near && sorted[near] < t {
		n, _ := slices.BinarySearch(sorted, t)
		return n
	}
	n := 0
	for n < len(sorted) && sorted[n] < t {
		n++
	}
	return n
}
