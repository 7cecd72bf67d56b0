package pending

import (
	"math"

	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// source yields the index entries of one partition that may match a filter, in key order.
type source struct {
	part    *partition.Partition
	entries []entry.Entry // read, and not used yet
	buffer  []entry.Entry // the memory of entries
	next    entry.Key     // the lowest key that has not been read, or entry.MaxKey
}

func (s *source) isAtEnd() bool { return len(s.entries) == 0 && s.next == entry.MaxKey }

// key returns a lower bound of the source's remaining entries.
func (s *source) key() entry.Key {
	if len(s.entries) > 0 {
		return s.entries[0].Key
	}
	return s.next
}

// skip advances a source as far as the partition's summary allows, without reading the index.
func (l *lister) skip(s *source) {
	switch due := s.part.Schedule().Summary().Next(s.next.Due, l.f.Recurring); {
	case due == entry.Never, l.f.DueTo != 0 && due >= l.f.DueTo:
		s.next = entry.MaxKey
	case due > s.next.Due:
		s.next = entry.FirstKeyAt(due)
	}
}

// fill reads up to limit entries, unless the source still has some. It stops early after a run of
// entries that do not match, because skipping may then be faster.
func (l *lister) fill(s *source, limit int) error {
	if len(s.entries) > 0 {
		return nil
	}
	v := l.sieveOf(s.part)
	if v.hasFew {
		return l.fillFromSieve(s, v)
	}
	from, misses := s.next, 0
	s.entries, s.next = s.buffer[:0], entry.MaxKey
	l.entries -= seekEntries
	err := s.part.Schedule().ScanPending(from, math.MaxInt, func(e entry.Entry) bool {
		l.entries--
		switch {
		case l.f.DueTo != 0 && e.Due >= l.f.DueTo:
			return false
		case len(s.entries) == limit, misses == 2*seekEntries:
			s.next = e.Key
			return false
		case l.f.mayMatch(e) && !v.excludes(e):
			s.entries, misses = append(s.entries, e), 0
		default:
			misses++
		}
		return true
	})
	if err != nil {
		return s.part.ScheduleError(err)
	}
	s.buffer = s.entries
	l.skip(s)
	return l.ctx.Err()
}
