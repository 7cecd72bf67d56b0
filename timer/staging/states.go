package staging

import (
	"encoding/binary"
	"math"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// RecordState is a checkpoint of a pending record that was moved or has been delivered before, and
// so cannot be reconstructed from its decision. Once the state is durable, cleaning may delete the
// commands and settlements that led to it.
type RecordState struct {
	entry.Key        // key in the index
	Scheduled UnixMs // time of this occurrence by the rule, ignoring moves
	Moved     bool   // the due time was changed by a move
	Committed bool   // delivered, and waiting for the next due time
	Paused    bool   // an operator has paused the record
}

// flags returns the entry flags that cannot be derived from the decision.
func (r *RecordState) flags() (f entry.Flags) {
	if r.Moved {
		f |= entry.Moved
	}
	if r.Committed {
		f |= entry.Committed
	}
	if r.Paused {
		f |= entry.Paused
	}
	return f
}

const (
	// StatesMax bounds the record states of one batch.
	StatesMax = 16_384
	// stateBytesMin is the minimum size of an encoded state. The decoder uses it to validate the
	// count.
	stateBytesMin = 6

	statesPaused byte = 1 // flag
)

// NeedsState reports whether cleaning must write a RecordState for e.
func NeedsState(e entry.Entry) bool { return e.HasOverride() || e.Flags.Has(entry.Committed) }

// States is the part of a settlement that checkpoints pending records and the pause flag at a
// staging offset.
type States struct {
	AsOf    Offset // covers all batches below this offset; 0 if there are no states
	Paused  bool   // an operator had paused the deliveries
	Records []RecordState
}

// append appends the encoded record states.
func (s *States) append(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(s.AsOf))
	flags := byte(0)
	if s.Paused {
		flags = statesPaused
	}
	dst = append(dst, flags)
	dst = binary.AppendUvarint(dst, uint64(len(s.Records)))
	for i := range s.Records {
		r := &s.Records[i]
		dst = binary.AppendVarint(dst, int64(r.Due))
		dst = binary.AppendUvarint(dst, uint64(r.Epoch))
		dst = binary.AppendUvarint(dst, uint64(r.Offset))
		dst = binary.AppendUvarint(dst, uint64(r.Occurrence))
		dst = append(dst, byte(r.flags()))
		dst = binary.AppendVarint(dst, int64(r.Scheduled-r.Due))
	}
	return dst
}

// readStates decodes the output of States.append.
func readStates(d *varint.Reader) (s States) {
	s.AsOf = Offset(d.Unsigned(math.MaxInt64))
	flags := d.Byte()
	s.Paused = flags&statesPaused != 0
	s.Records = make([]RecordState, d.Unsigned(uint64(d.Len())/stateBytesMin))
	for i := range s.Records {
		r := &s.Records[i]
		r.Due = UnixMs(d.Signed())
		r.Epoch = batch.LeaderEpoch(d.Unsigned(math.MaxInt32))
		r.Offset = Offset(d.Unsigned(math.MaxInt64))
		r.Occurrence = entry.Occurrence(d.Unsigned(math.MaxInt32))
		has := entry.Flags(d.Byte())
		r.Moved, r.Committed = has.Has(entry.Moved), has.Has(entry.Committed)
		r.Paused = has.Has(entry.Paused)
		r.Scheduled = r.Due + UnixMs(d.Signed())
		d.Require(has == r.flags())
	}
	d.Require(flags&^statesPaused == 0 && s.AsOf != 0)
	return s
}

// KnownStates merges all record states of a staging log, keeping the latest for each record. An
// index rebuild uses it in place of the commands that cleaning has deleted. Of and Covers treat a
// nil *KnownStates as empty.
type KnownStates struct {
	asOf    Offset // staging offset at which paused was recorded
	paused  bool
	records map[entry.Position]knownState // by the position of the first occurrence
}

type knownState struct {
	RecordState
	asOf Offset
}

// NewKnownStates returns an empty KnownStates.
func NewKnownStates() *KnownStates { return &KnownStates{records: map[entry.Position]knownState{}} }

// Add merges the record states of one batch.
func (ks *KnownStates) Add(s *States) {
	if s.AsOf >= ks.asOf {
		ks.asOf, ks.paused = s.AsOf, s.Paused
	}
	for _, r := range s.Records {
		if first := r.First(); s.AsOf >= ks.records[first].asOf {
			ks.records[first] = knownState{r, s.AsOf}
		}
	}
}

// Of returns the state of the record with the given first position, if it has one.
func (ks *KnownStates) Of(first entry.Position) (r RecordState, ok bool) {
	if ks == nil {
		return r, false
	}
	known, ok := ks.records[first]
	return known.RecordState, ok
}

// IsPaused reports whether deliveries were paused according to the latest states.
func (ks *KnownStates) IsPaused() bool { return ks.paused }

// Covers reports whether the known states already include the effect of command c at the given
// staging offset.
func (ks *KnownStates) Covers(c *Command, at Offset) bool {
	if ks == nil || c.Op.IsPropagated() || c.Op.ChangesRow() {
		return false // The position of such a command is a cutoff and identifies no record.
	}
	if c.Op == OpPause || c.Op == OpResume {
		return at < ks.asOf
	}
	return at < ks.records[c.Key.First()].asOf
}

// ApplyTo applies the state to an entry that was derived from the record's decision.
func (r *RecordState) ApplyTo(e entry.Entry) entry.Entry {
	e.Key = r.Key
	e.Flags = e.Flags&^(entry.DueNow|entry.Paused) | r.flags()
	return e
}
