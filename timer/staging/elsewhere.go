package staging

import (
	"encoding/binary"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/varint"
)

// An id names one pending record in its whole topic, though each partition knows its own only. Who
// accepts a record that takes or cancels an id looks into the others first, and writes into the
// record's terms where else the id may have a holder. Once that is durable, those partitions get a
// command. A start repeats the commands of what may not have been told: each names the position up
// to which it is meant, so that it ends nothing that was accepted later.

// Elsewhere names another partition of the topic in which a record may wait under the ID of this
// one, or under the id that it cancels. It goes if it was staged there before a position.
type Elsewhere struct {
	Partition int32          `json:"Partition"`
	Before    entry.Position `json:"Before"` // an epoch and an offset; the occurrence is 0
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
func readElsewhere(d *varint.Reader) []Elsewhere {
	all := make([]Elsewhere, d.Unsigned(uint64(d.Len())/elsewhereBytesMin))
	for i := range all {
		all[i].Partition = int32(d.Unsigned(math.MaxInt32))
		all[i].Before.Epoch = batch.LeaderEpoch(d.Unsigned(math.MaxInt32))
		all[i].Before.Offset = Offset(d.Unsigned(math.MaxInt64))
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

// appendTells appends what other partitions have to hear of a record.
func (t *Terms) appendTells(tells []Tell) []Tell {
	c := Command{Verb: VerbReplacedElsewhere, ID: t.ID}
	if t.Cancel != nil {
		c.Verb, c.ID = VerbCancelledElsewhere, t.Cancel
	}
	for _, e := range t.Elsewhere {
		c.Key = entry.Key{Position: e.Before}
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

// eachTerms calls fn with the terms of every record of a staged or a txn-staged batch.
func eachTerms(b batch.Batch, fn func(Terms)) error {
	w := Walk(b)
	for {
		_, d, ok, err := w.Next()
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
