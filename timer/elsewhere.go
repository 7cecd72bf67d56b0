package timer

import (
	"encoding/binary"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
)

// An id names one pending record in its whole topic, though each partition knows its own only. Who
// accepts a record that takes or cancels an id looks into the others first, and writes into the
// record's terms where else the id may have a holder. Once that is durable, those partitions get a
// command. A start repeats the commands of what may not have been told: each names the position up
// to which it is meant, so that it ends nothing that was accepted later.

// Elsewhere names another partition of the topic in which a record may wait under the ID of this
// one, or under the id that it cancels. It goes if it was staged there before a position.
type Elsewhere struct {
	Partition int32
	Before    Position // an epoch and an offset; the occurrence is 0
}

// Tell is a command that another partition of the topic has to get.
type Tell struct {
	Partition int32
	Command   Command
}

// elsewhereBytesMin is the smallest encoded Elsewhere, which bounds a count by the bytes there are.
const elsewhereBytesMin = 3

func appendElsewhere(dst []byte, all []Elsewhere) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(all)))
	for _, e := range all {
		dst = binary.AppendUvarint(dst, uint64(e.Partition))
		dst = binary.AppendUvarint(dst, uint64(e.Before.Epoch))
		dst = binary.AppendUvarint(dst, uint64(e.Before.Offset))
	}
	return dst
}

// readElsewhere reads what appendElsewhere wrote.
func readElsewhere(d *varintReader) []Elsewhere {
	all := make([]Elsewhere, d.unsigned(uint64(d.Len())/elsewhereBytesMin))
	for i := range all {
		all[i].Partition = int32(d.unsigned(math.MaxInt32))
		all[i].Before.Epoch = batch.LeaderEpoch(d.unsigned(math.MaxInt32))
		all[i].Before.Offset = Offset(d.unsigned(math.MaxInt64))
	}
	return all
}

// lookElsewhere finds out where else a record may wait under the id of this one.
func (t *Terms) lookElsewhere(elsewhere func(id string) []Elsewhere) {
	switch {
	case elsewhere == nil:
	case t.Cancel != nil:
		t.Elsewhere = elsewhere(string(t.Cancel))
	case t.ID != nil:
		t.Elsewhere = elsewhere(string(t.ID))
	}
}

// ForQuotedIDs adds to commands that another partition has caused the same for the ids in quotes,
// if records may wait here under such.
func (s *Schedule) ForQuotedIDs(commands []Command) []Command {
	if !s.quotedIDs {
		return commands
	}
	all := make([]Command, 0, 2*len(commands))
	for _, c := range commands {
		all = append(all, c)
		if quoted := quotedID(string(c.ID)); len(quoted) <= commandIDMax { // longer ones never were
			c.ID = []byte(quoted)
			all = append(all, c)
		}
	}
	return all
}

// appendTells appends what other partitions have to hear of a record.
func (t *Terms) appendTells(tells []Tell) []Tell {
	c := Command{Verb: VerbReplacedElsewhere, ID: t.ID}
	if t.Cancel != nil {
		c.Verb, c.ID = VerbCancelledElsewhere, t.Cancel
	}
	for _, e := range t.Elsewhere {
		c.Key = Key{Position: e.Before}
		tells = append(tells, Tell{Partition: e.Partition, Command: c})
	}
	return tells
}

// TellsOf returns what other partitions have to hear of a staged batch whose CRC was checked. The
// ids alias b.
func TellsOf(b batch.Batch) ([]Tell, error) {
	if b.Kind() != batch.KindStaged || !b.EndsElsewhere() {
		return nil, nil
	}
	var tells []Tell
	err := eachTerms(b, func(t Terms) { tells = t.appendTells(tells) })
	return tells, err
}

// EachName calls fn for every id that the records of a staged batch take or cancel.
func EachName(b batch.Batch, fn func(id []byte, cancels bool)) error {
	return eachTerms(b, func(t Terms) {
		if t.Cancel != nil {
			fn(t.Cancel, true)
		} else if t.ID != nil {
			fn(t.ID, false)
		}
	})
}

// eachTerms calls fn with the terms of every record of a staged or a held batch.
func eachTerms(b batch.Batch, fn func(Terms)) error {
	w := walkStaged(b)
	for {
		_, d, ok, err := w.next()
		if err != nil || !ok {
			return err
		}
		terms, err := d.Terms()
		if err != nil {
			return err
		}
		fn(terms)
	}
}

// elsewhere takes a command that another partition has caused: the record that waits here under an
// id goes, if it was staged before that was accepted.
func (l *ledger) elsewhere(c *Command) error {
	e, ok, err := l.named(string(c.ID))
	if err != nil || !ok || e.first().Compare(c.Key.Position) >= 0 {
		return err
	}
	killed, err := l.kill(string(c.ID))
	switch {
	case !killed:
	case c.Verb == VerbReplacedElsewhere:
		l.count.replaced++
	default:
		l.count.cancelled++
	}
	return err
}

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
	if !s.o.Index.MayBeNamed(s.o.Partition, hashes, indexed) && !follows {
		return nil
	}
	for i, id := range ids {
		ok := fenced[i]
		if !ok && indexed[i] {
			var err error
			if _, ok, err = s.o.Index.Named(s.o.Partition, id); err != nil {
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
		_, follows := s.fence.blocked(HashName(id)) // first: what leaves it is in the index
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

// named marks the ids that were named where the schedule has not followed yet, and says whether
// there are any.
func (f *fence) named(hashes []uint64, marks []bool) (found bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.mu.ends) == 0 && f.mu.all == 0 {
		return false
	}
	for i, hash := range hashes {
		if _, ok := f.mu.ends[hash]; ok || f.mu.all > 0 {
			marks[i] = true
			found = true
		}
	}
	return found
}
