package timer

import (
	"encoding/binary"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
)

// Standing says how far a pending record had come at one point of the staging log: one whose
// decision alone does not say it any more, because it was moved, has had deliveries or has landed.
// The commands and settlements below that point, by which it got there, may go then.
type Standing struct {
	Key              // as the index has it
	Scheduled UnixMs // the time of this occurrence by its rule; Due is another, if it was moved
	Moved     bool   // an operator has moved it
	Landed    bool   // it was delivered, and waits for its next time
}

// flags returns the flags of its entry that do not follow from the decision.
func (r *Standing) flags() (f EntryFlags) {
	if r.Moved {
		f |= EntryMoved
	}
	if r.Landed {
		f |= EntryLanded
	}
	return f
}

const (
	// standingsMax bounds the standings of one batch.
	standingsMax = 16_384
	// standingBytesMin is the smallest encoded standing, which bounds a count by the bytes there are.
	standingBytesMin = 6

	standsPaused byte = 1 // flag
)

// hasStanding says whether an entry needs a standing.
func hasStanding(e Entry) bool { return e.isPlaced() || e.Flags.has(EntryLanded) }

// Standings are what a settlement batch says of records that are pending, and of the schedule as a
// whole, as of a point of the staging log.
type Standings struct {
	AsOf    Offset // all batches below it were taken in; 0: the batch says nothing of that kind
	Paused  bool   // an operator had paused the deliveries
	Records []Standing
}

// append appends the encoded standings.
func (s *Standings) append(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(s.AsOf))
	flags := byte(0)
	if s.Paused {
		flags = standsPaused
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
func readStates(d *varintReader) (s Standings) {
	s.AsOf = Offset(d.unsigned(math.MaxInt64))
	flags := d.one()
	s.Paused = flags&standsPaused != 0
	s.Records = make([]Standing, d.unsigned(uint64(d.Len())/standingBytesMin))
	for i := range s.Records {
		r := &s.Records[i]
		r.Due = UnixMs(d.signed())
		r.Epoch = batch.LeaderEpoch(d.unsigned(math.MaxInt32))
		r.Offset = Offset(d.unsigned(math.MaxInt64))
		r.Occurrence = Occurrence(d.unsigned(math.MaxInt32))
		has := EntryFlags(d.one())
		r.Moved, r.Landed = has.has(EntryMoved), has.has(EntryLanded)
		r.Scheduled = r.Due + UnixMs(d.signed())
		d.Require(has == r.flags())
	}
	d.Require(flags&^standsPaused == 0 && s.AsOf != 0)
	return s
}

// past is what the standings of a staging log say together: a rebuild begins with it where the log
// itself does not tell everything any more. The latest word on a record counts. nil knows nothing.
type past struct {
	asOf    Offset // of paused
	paused  bool
	records map[Position]pastRecord // by the position of the first occurrence
}

type pastRecord struct {
	Standing
	asOf Offset
}

// newPast returns one that knows nothing yet.
func newPast() *past { return &past{records: map[Position]pastRecord{}} }

// add takes the standings of one batch.
func (p *past) add(s *Standings) {
	if s.AsOf >= p.asOf {
		p.asOf, p.paused = s.AsOf, s.Paused
	}
	for _, r := range s.Records {
		if first := r.first(); s.AsOf >= p.records[first].asOf {
			p.records[first] = pastRecord{r, s.AsOf}
		}
	}
}

// of returns the standing of a record; ok is false if its decision says everything.
func (p *past) of(first Position) (r Standing, ok bool) {
	if p == nil {
		return r, false
	}
	known, ok := p.records[first]
	return known.Standing, ok
}

// IsPaused says whether an operator had paused the deliveries, by the latest word on that.
func (p *past) IsPaused() bool { return p.paused }

// covers says whether a command at an offset of the staging log is contained in what is known of
// the past.
func (p *past) covers(c *Command, at Offset) bool {
	if p == nil || c.Verb >= VerbReplacedElsewhere {
		return false // Its position is a bound, and no record's.
	}
	if c.Verb == VerbPause || c.Verb == VerbResume {
		return at < p.asOf
	}
	return at < p.records[c.Key.first()].asOf
}

// applyTo gives the entry that follows from a record's decision its standing.
func (r *Standing) applyTo(e Entry) Entry {
	e.Key = r.Key
	e.Flags = e.Flags&^EntryDueNow | r.flags()
	return e
}
