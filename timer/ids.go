package timer

import (
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// NamesHere calls fn with the place of each of the ids under which a record may wait: one that the
// index has, or that was staged where the schedule has not followed yet. hashes are those of
// HashName. Nobody may accept one of the ids in this partition meanwhile.
func (s *Schedule) NamesHere(ids []string, hashes []uint64, fn func(i int)) error {
	if s.quotedIDs {
		return s.namesAndQuoted(ids, fn)
	}
	marks := make([]bool, 2*len(ids))
	fenced, indexed := marks[:len(ids)], marks[len(ids):]
	follows := s.fence.named(hashes, fenced) // first: what leaves it is in the index
	if !s.index.MayBeNamed(s.partition, hashes, indexed) && !follows {
		return nil
	}
	for i, id := range ids {
		ok := fenced[i]
		if !ok && indexed[i] {
			var err error
			if _, ok, err = s.index.Named(s.partition, id); err != nil {
				return err
			}
		}
		if ok {
			fn(i)
		}
	}
	return nil
}

// namesAndQuoted is NamesHere where records may wait under ids in quotes as well.
func (s *Schedule) namesAndQuoted(ids []string, fn func(i int)) error {
	for i, id := range ids {
		_, follows := s.fence.blocked(staging.HashName(id)) // first: what leaves it is in the index
		entries, err := s.WaitingUnder(id)
		if err != nil {
			return err
		}
		if follows || len(entries) > 0 {
			fn(i)
		}
	}
	return nil
}

// NamedPending returns the pending record that has an id.
func (s *Schedule) NamedPending(id string) (e entry.Entry, ok bool, err error) {
	return s.pendingAt(func() (entry.Key, bool, error) { return s.index.Named(s.partition, id) })
}

// PendingIDs returns at most limit ids of pending records that begin with prefix and are not below
// from, in their order.
func (s *Schedule) PendingIDs(prefix, from string, limit int) ([]string, error) {
	return s.index.Names(s.partition, prefix, from, limit)
}
