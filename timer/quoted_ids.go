package timer

import (
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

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
func (s *Schedule) HasQuotedIDs() bool { return s.quotedIDs }

// WaitingUnder returns the pending records of an id, in whatever order: one at most, or two if an
// older version has kept one under the same id in quotes.
func (s *Schedule) WaitingUnder(id string) (entries []entry.Entry, err error) {
	names := []string{id}
	if s.quotedIDs {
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

// end takes away what waits under the id that a decision takes or cancels, and returns how much
// that was.
func (ap *applier) end(d *staging.Decision, id []byte) (count int64, err error) {
	names := []string{string(id)}
	if d.Flags&staging.FlagQuotedIDs != 0 {
		names = append(names, quotedID(string(id)))
	}
	for _, name := range names {
		killed, err := ap.kill(name)
		if err != nil {
			return count, err
		}
		if killed {
			count++
		}
	}
	return count, nil
}

// ForQuotedIDs adds to commands that another partition has caused the same for the ids in quotes,
// if records may wait here under such.
func (s *Schedule) ForQuotedIDs(commands []staging.Command) []staging.Command {
	if !s.quotedIDs {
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
