package timer

import (
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// NamesHere calls fn with the place of each of the ids under which a record may wait: one that the
// index has, or that was staged where the schedule has not followed yet. hashes are those of
// staging.HashName. Nobody may accept one of the ids in this partition meanwhile.
func (s *Schedule) NamesHere(ids []string, hashes []uint64, fn func(i int)) error {
	if s.quotedIDs.Load() {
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

// An id that came in the quotes of JSON had them as a part of it once, and records still wait under
// such ids. No new one gets them (batch.WithoutQuotes), and an order about an id means both: a
// partition that has some says so in its decisions (FlagQuotedIDs), so that a replay ends what was
// ended, and not what an older version has left waiting.

// quotedID returns the id under which an older version kept a record whose id came in quotes.
func quotedID(id string) string { return `"` + id + `"` }

// findQuotedIDs says whether a record waits under an id with quotes. The index has all of them when
// it is opened, and gets no more.
func (s *Schedule) findQuotedIDs() (bool, error) {
	ids, err := s.index.Names(s.partition, `"`, "", 1)
	return len(ids) > 0, err
}

// HasQuotedIDs says whether records may wait under ids with quotes: for staging.Plan.
func (s *Schedule) HasQuotedIDs() bool { return s.quotedIDs.Load() }

// WaitingUnder returns the pending records of an id, in whatever order: one at most, or two if an
// older version has kept one under the same id in quotes.
func (s *Schedule) WaitingUnder(id string) (entries []entry.Entry, err error) {
	names := []string{id}
	if s.quotedIDs.Load() {
		names = append(names, quotedID(id))
	}
	for _, name := range names {
		e, ok, err := s.NamedPending(name)
		if err != nil {
			return nil, err
		}
		if ok {
			entries = append(entries, e)
		}
	}
	return entries, nil
}

// ForQuotedIDs adds to commands that another partition has caused the same for the ids in quotes,
// if records may wait here under such.
func (s *Schedule) ForQuotedIDs(commands []staging.Command) []staging.Command {
	if !s.quotedIDs.Load() {
		return commands
	}
	all := make([]staging.Command, 0, 2*len(commands))
	for _, c := range commands {
		all = append(all, c)
		// Longer ones never were.
		if quoted := quotedID(string(c.ID)); len(quoted) <= staging.CommandIDMax {
			c.ID = []byte(quoted)
			all = append(all, c)
		}
	}
	return all
}
