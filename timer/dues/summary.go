package dues

import (
	"math"

	"github.com/chronosdb/chronosdb/timer/entry"
)

const (
	// sampleEvery is the number of entries that one time in the sample stands for. The sample takes
	// two bits of memory for each entry.
	sampleEvery = 32
	// recurringMax bounds the due times of recurring records that a summary keeps. A partition with
	// more of them is searched in the index.
	recurringMax = 1 << 16

	// Earliest is before every due time.
	Earliest UnixMs = math.MinInt64
)

// Summary describes the index entries of one partition.
type Summary struct {
	seed  uint64
	count int64

	// unread is the lowest key that sample, recurring and recurs do not cover yet. It is entry.MaxKey
	// in a complete summary.
	unread entry.Key
	// sample has the entries that a hash of their position selects. Unlike a random choice, the hash
	// also tells whether a removed entry was in the sample.
	sample    set
	recurring set // empty if hasManyRecurring
	recurs    int64
	// hasManyRecurring is set once recurs has exceeded recurringMax.
	hasManyRecurring bool

	first        entry.Key // no entry that awaits its delivery is below it
	isFirstExact bool      // first is such an entry, or entry.MaxKey
	last         UnixMs    // no entry is due after it
	isLastExact  bool
	low          entry.Key // no entry is below it

	// windows has one window that starts at Earliest, and one that starts later. Either may be nil.
	windows [2]*Window
}

// New returns the summary of a partition that has count entries, none of them below low. Unless
// count is 0, the summary is incomplete until Read has seen all entries. seed selects the sample.
func New(seed uint64, count int64, low entry.Key) Summary {
	if count == 0 {
		return Summary{
			seed: seed, unread: entry.MaxKey, low: entry.MinKey,
			first: entry.MaxKey, isFirstExact: true, last: Earliest, isLastExact: true,
			windows: [2]*Window{{from: Earliest, to: entry.Never, isFilled: true}},
		}
	}
	return Summary{seed: seed, count: count, unread: low, low: low, first: low, last: entry.Never}
}

// Count returns the number of entries.
func (s *Summary) Count() int64 { return s.count }

// IsComplete reports whether the summary covers all entries.
func (s *Summary) IsComplete() bool { return s.unread == entry.MaxKey }

// Unread returns the key from which the caller must pass the entries to Read, if there is one.
func (s *Summary) Unread() (from entry.Key, ok bool) {
	if s.hasManyRecurring && s.recurs < recurringMax/2 && s.IsComplete() {
		*s = New(s.seed, s.count, s.low) // The due times of the recurring records fit again.
	}
	return s.unread, !s.IsComplete()
}

// Read adds consecutive entries that start at Unread. isEnd means that no entry follows them.
func (s *Summary) Read(entries []entry.Entry, isEnd bool) {
	for i := range entries {
		e := &entries[i]
		s.unread = e.Key.After()
		s.sampleKey(e.Key, 1)
		if e.Flags.Has(entry.Recurs) {
			s.recur(e.Key, 1)
		}
	}
	if isEnd {
		s.unread = entry.MaxKey
		if len(entries) > 0 {
			s.SetLast(entries[len(entries)-1].Due)
		}
	}
}

// Add notes new entries.
func (s *Summary) Add(entries []entry.Entry) {
	s.count += int64(len(entries))
	for i := range entries {
		e := &entries[i]
		s.sampleKey(e.Key, 1)
		s.noteInWindows(e.Due, 1)
		if e.Flags.Has(entry.Recurs) {
			s.recur(e.Key, 1)
		}
		if e.Due <= s.first.Due && !s.first.Less(e.Key) && AwaitsDelivery(e.Flags) {
			s.SetFirst(e.Key)
		}
		if e.Due >= s.last {
			s.SetLast(e.Due)
		}
	}
}

// Update notes that the flags of entries have changed.
func (s *Summary) Update(entries []entry.Entry) {
	for i := range entries {
		if k := entries[i].Key; !s.first.Less(k) {
			s.first, s.isFirstExact = k, false
		}
	}
}

// Remove notes removed entries.
func (s *Summary) Remove(keys []entry.Key) {
	s.count -= int64(len(keys))
	for _, k := range keys {
		s.sampleKey(k, -1)
		s.noteInWindows(k.Due, -1)
		s.isFirstExact = s.isFirstExact && k != s.first
		s.isLastExact = s.isLastExact && k.Due != s.last
	}
}

// RemoveRecurring notes which of the removed entries were recurring.
func (s *Summary) RemoveRecurring(keys []entry.Key) {
	for _, k := range keys {
		s.recur(k, -1)
	}
}

func (s *Summary) sampleKey(k entry.Key, delta int64) {
	h := (s.seed<<40 + uint64(k.Offset)) * 0x9e3779b97f4a7c15
	h = (h ^ h>>32) * 0xd6e8feb86659fd93
	if h < math.MaxUint64/sampleEvery && k.Less(s.unread) {
		s.sample.change(k.Due, delta)
	}
}

func (s *Summary) recur(k entry.Key, delta int64) {
	if !k.Less(s.unread) {
		return
	}
	s.recurs += delta
	if s.recurs > recurringMax {
		s.recurring, s.hasManyRecurring = set{}, true
	}
	if !s.hasManyRecurring {
		s.recurring.change(k.Due, delta)
	}
}

// AwaitsDelivery reports whether an entry with these flags is still to be delivered at its key.
func AwaitsDelivery(f entry.Flags) bool {
	return !f.Has(entry.Committed | entry.CancelledInFlight)
}

// SetLow notes that no entry is below low.
func (s *Summary) SetLow(low entry.Key) { s.low = low }

// First returns the first entry that awaits its delivery, or entry.MaxKey. Unless isExact is set,
// the key is only a lower bound.
func (s *Summary) First() (k entry.Key, isExact bool) {
	if !s.isFirstExact && s.first.Less(s.low) {
		return s.low, false
	}
	return s.first, s.isFirstExact
}

// SetFirst stores the exact result of First.
func (s *Summary) SetFirst(k entry.Key) { s.first, s.isFirstExact = k, true }

// Last returns the latest due time, or Earliest. Unless isExact is set, it is only an upper bound.
func (s *Summary) Last() (due UnixMs, isExact bool) { return s.last, s.isLastExact }

// SetLast stores the exact result of Last.
func (s *Summary) SetLast(due UnixMs) { s.last, s.isLastExact = due, true }

// Next returns a time, not before from, such that no entry is due from from until that time. It is
// entry.Never if no entry is left. isRecurring considers only recurring records.
func (s *Summary) Next(from UnixMs, isRecurring bool) UnixMs {
	if s.count == 0 || from > s.last {
		return entry.Never
	}
	from = max(from, s.low.Due)
	if isRecurring && s.IsComplete() && !s.hasManyRecurring {
		return firstFrom(s.recurring.all(), from, entry.Never)
	}
	for _, w := range s.windows {
		if w.isUsable() && w.from <= from && from < w.to {
			from = firstFrom(w.dues.all(), from, w.to)
		}
	}
	return from
}

func firstFrom(sorted []UnixMs, from, otherwise UnixMs) UnixMs {
	if i := below(sorted, from); i < len(sorted) {
		return sorted[i]
	}
	return otherwise
}

// Estimate returns about how many entries are due before from, and how many in [from, to).
func (s *Summary) Estimate(from, to UnixMs) (before, within int64) {
	if !s.IsComplete() {
		return 0, s.count
	}
	sample := s.sample.all()
	n := below(sample, from)
	return int64(n) * sampleEvery, int64(below(sample[n:], to)) * sampleEvery
}
