package staging

import (
	"encoding/binary"
	"math"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// A schedule ID is unique within a topic, but each partition indexes only its own records. Before a
// leader accepts a record that uses or cancels an ID, it queries the other partitions. It stores in
// the record's options which of them may hold a pending record with that ID. Once the record is
// durable, a command is propagated to each of these partitions. A restart resends the commands that
// may not have arrived. This is safe, because a command only affects records staged before its
// position.

// SupersededRef points to another partition of the topic that may hold a pending record with the ID
// that this record reuses or cancels. That record is removed if its position is below Before.
type SupersededRef struct {
	Partition int32          `json:"Partition"`
	Before    entry.Position `json:"Before"` // an epoch and an offset; the occurrence is 0
}

// Propagation is a command that must be sent to another partition of the topic.
type Propagation struct {
	Partition int32
	Command   Command
	// Request, if set, replaces the other fields. It must be sent to the home of its run.
	Request *Record
}

// supersededBytesMin is the minimum size of an encoded SupersededRef. The decoder uses it to
// validate the count.
const supersededBytesMin = 3

func appendSuperseded(dst []byte, all []SupersededRef) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(all)))
	for _, e := range all {
		dst = binary.AppendUvarint(dst, uint64(e.Partition))
		dst = binary.AppendUvarint(dst, uint64(e.Before.Epoch))
		dst = binary.AppendUvarint(dst, uint64(e.Before.Offset))
	}
	return dst
}

// readSuperseded decodes the output of appendSuperseded.
func readSuperseded(d *varint.Reader) []SupersededRef {
	all := make([]SupersededRef, d.Unsigned(uint64(d.Len())/supersededBytesMin))
	for i := range all {
		all[i].Partition = int32(d.Unsigned(math.MaxInt32))
		all[i].Before.Epoch = batch.LeaderEpoch(d.Unsigned(math.MaxInt32))
		all[i].Before.Offset = Offset(d.Unsigned(math.MaxInt64))
	}
	return all
}

// findSuperseded sets opts.Superseded for the ID that the record uses or cancels.
func (opts *ScheduleOptions) findSuperseded(find func(id string) []SupersededRef) {
	switch {
	case find == nil:
	case opts.Cancel != nil:
		opts.Superseded = find(string(opts.Cancel))
	case opts.ID != nil:
		opts.Superseded = find(string(opts.ID))
	}
}

// appendPropagations appends the commands for each partition in opts.Superseded.
func (opts *ScheduleOptions) appendPropagations(out []Propagation) []Propagation {
	c, voids := Command{Op: OpReplacedElsewhere, ID: opts.ID}, opts.Cutoff(entry.Position{})
	if opts.Cancel != nil {
		c.Op, c.ID = OpCancelledElsewhere, opts.Cancel
	}
	for _, e := range opts.Superseded {
		c.Key = entry.Key{Position: e.Before}
		out = append(out, Propagation{Partition: e.Partition, Command: c})
		voids.Key = c.Key
		if opts.Voids&VoidsElsewhere != 0 {
			out = append(out, Propagation{Partition: e.Partition, Command: voids})
		}
	}
	return out
}

// PropagationsOf returns the commands that a staged batch causes in other partitions. The batch's
// CRC must have been checked. The IDs alias b.
func PropagationsOf(b batch.Batch) ([]Propagation, error) {
	if b.Kind() != batch.KindStaged || !b.Supersedes() {
		return nil, nil
	}
	var out []Propagation
	for w := Walk(b); ; {
		e, d, ok, err := w.Next()
		if err != nil || !ok {
			return out, err
		}
		options, err := d.Options()
		if err == nil && d.Action == ActionRequest {
			r := &Record{Position: e.Position, Decision: d}
			r.Record, _, err = batch.ParseRecord(b[e.At:][:e.Length])
			out = append(out, Propagation{Request: r})
		}
		if err != nil {
			return out, err
		}
		out = options.appendPropagations(out)
	}
}

// EachScheduleID calls fn for every schedule ID that the records of a staged batch use or cancel.
func EachScheduleID(b batch.Batch, fn func(id []byte, cancels bool)) error {
	return eachOptions(b, func(opts ScheduleOptions) {
		if opts.Cancel != nil {
			fn(opts.Cancel, true)
		} else if opts.ID != nil {
			fn(opts.ID, false)
		}
	})
}

// eachOptions calls fn with the schedule options of every record of a staged or txn-staged batch.
func eachOptions(b batch.Batch, fn func(ScheduleOptions)) error {
	w := Walk(b)
	for {
		_, d, ok, err := w.Next()
		if err != nil || !ok {
			return err
		}
		options, err := d.Options()
		if err != nil {
			return err
		}
		fn(options)
	}
}
