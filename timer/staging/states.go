package staging

import (
	"encoding/binary"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/varint"
)

// RecordState says how far a pending record had come at one point of the staging log: one whose
// decision alone does not say it any more, because it was moved, has had deliveries or has landed.
// The commands and settlements below that point, by which it got there, may go then.
type RecordState struct {
	entry.Key        // as the index has it
	Scheduled UnixMs // the time of this occurrence by its rule; Due is another, if it was moved
	Moved     bool   // an operator has moved it
	Landed    bool   // it was delivered, and waits for its next time
}

// flags returns the flags of its entry that do not follow from the decision.
func (r *RecordState) flags() (f entry.Flags) {
	if r.Moved {
		f |= entry.Moved
	}
	if r.Landed {
		f |= entry.Landed
	}
	return f
}

const (
	// StatesMax bounds the record states of one batch.
	StatesMax = 16_384
	// stateBytesMin is the smallest encoded record state, which bounds a count by the bytes there are.
	stateBytesMin = 6

	statesPaused byte = 1 // flag
)

// NeedsState says whether an entry needs a record state.
func NeedsState(e entry.Entry) bool { return e.IsPlaced() || e.Flags.Has(entry.Landed) }

// States are what a settlement batch says of records that are pending, and of the schedule as a
// whole, as of a point of the staging log.
type States struct {
	AsOf    Offset // all batches below it were taken in; 0: the batch says nothing of that kind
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

// readStates reads what append wrote.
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
		r.Moved, r.Landed = has.Has(entry.Moved), has.Has(entry.Landed)
		r.Scheduled = r.Due + UnixMs(d.Signed())
		d.Require(has == r.flags())
	}
	d.Require(flags&^statesPaused == 0 && s.AsOf != 0)
	return s
}

// KnownStates is what the record states of a staging log say together: a rebuild begins with it
// where the log itself does not tell everything any more. The latest word on a record counts. nil
// knows nothing.
type KnownStates struct {
	asOf    Offset // of paused
	paused  bool
	records map[entry.Position]knownState // by the position of the first occurrence
}

type knownState struct {
	RecordState
	asOf Offset
}

// NewKnownStates returns one that knows nothing yet.
func NewKnownStates() *KnownStates { return &KnownStates{records: map[entry.Position]knownState{}} }

// Add takes the record states of one batch.
func (p *KnownStates) Add(s *States) {
	if s.AsOf >= p.asOf {
		p.asOf, p.paused = s.AsOf, s.Paused
	}
	for _, r := range s.Records {
		if first := r.First(); s.AsOf >= p.records[first].asOf {
			p.records[first] = knownState{r, s.AsOf}
		}
	}
}

// Of returns the record state of a record; ok is false if its decision says everything.
func (p *KnownStates) Of(first entry.Position) (r RecordState, ok bool) {
	if p == nil {
		return r, false
	}
	known, ok := p.records[first]
	return known.RecordState, ok
}

// IsPaused says whether an operator had paused the deliveries, by the latest word on that.
func (p *KnownStates) IsPaused() bool { return p.paused }

// Covers says whether a command at an offset of the staging log is contained in the states that
// are known.
func (p *KnownStates) Covers(c *Command, at Offset) bool {
	if p == nil || c.Verb >= VerbReplacedElsewhere {
		return false // Its position is a bound, and no record's.
	}
	if c.Verb == VerbPause || c.Verb == VerbResume {
		return at < p.asOf
	}
	return at < p.records[c.Key.First()].asOf
}

// ApplyTo gives the entry that follows from a record's decision its record state.
func (r *RecordState) ApplyTo(e entry.Entry) entry.Entry {
	e.Key = r.Key
	e.Flags = e.Flags&^entry.DueNow | r.flags()
	return e
}
