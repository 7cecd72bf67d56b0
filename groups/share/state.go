package share

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Phase is where a record stands that was handed out. The numbers are stored.
type Phase uint8

// The phases.
const (
	// Done is accepted, or archived. Only changes name it.
	Done Phase = iota
	// Held is locked for a member.
	Held
	// Released was given back by its member. It comes again.
	Released
	// Lapsed comes again because its member said nothing: the lock ran out, or the member went.
	Lapsed
	// Rejected and Exhausted never come again, and are archived once they have a dead letter.
	Rejected
	Exhausted
	// Orphaned comes again because its leader has gone. That hides how its last delivery went, so it
	// comes in company, and silence on the next one does not end it.
	Orphaned
)

// IsDead says that the record only waits for its dead letter.
func (p Phase) IsDead() bool { return p == Rejected || p == Exhausted }

// ComesAgain says that the record waits for a member, or for its time.
func (p Phase) ComesAgain() bool { return p == Released || p == Lapsed || p == Orphaned }

// Span is records in a row that stand alike.
type Span struct {
	First, Last batch.Offset
	Due         clock.UnixMs // before which they do not come again; 0 is none
	Count       int16        // how often they were handed out
	Phase       Phase
}

// Len is the number of its records.
func (s Span) Len() int64 { return int64(s.Last-s.First) + 1 }

// State is how far a group is in a partition. All records below Next are done but those of Spans,
// which ascend and do not overlap; from Next on none was handed out.
type State struct {
	Next  batch.Offset
	Spans []Span
}

// Start is the first offset that is not done: Kafka's share-partition start offset.
func (s State) Start() batch.Offset {
	if len(s.Spans) > 0 {
		return s.Spans[0].First
	}
	return s.Next
}

// Add appends a span that lies behind all others.
func (s *State) Add(span Span) {
	if n := len(s.Spans); n > 0 {
		last := &s.Spans[n-1]
		if last.Last+1 == span.First && last.Phase == span.Phase && last.Count == span.Count &&
			last.Due == span.Due {
			last.Last = span.Last
			return
		}
	}
	s.Spans = append(s.Spans, span)
}

// With returns the state after a change, whose spans replace what was known of their records.
// Neither of the two is changed.
func (s State) With(change State) State {
	next := State{Next: change.Next}
	old, from := s.Spans, batch.Offset(0)
	keepBelow := func(end batch.Offset) {
		for ; len(old) > 0 && old[0].First < end; old = old[1:] {
			part := old[0]
			part.First, part.Last = max(part.First, from), min(part.Last, end-1)
			if part.First <= part.Last {
				next.Add(part)
			}
			if old[0].Last >= end {
				return
			}
		}
	}
	for _, span := range change.Spans {
		keepBelow(span.First)
		if from = span.Last + 1; span.Phase != Done {
			next.Add(span)
		}
	}
	keepBelow(change.Next)
	return next
}

// Since returns the state without what would be handed out below an offset: the log has lost that
// to retention, and its leader finds that out only when a member fetches.
func (s State) Since(first batch.Offset) State {
	rest := State{Next: max(s.Next, first)}
	for _, span := range s.Spans {
		if span.Phase.ComesAgain() {
			span.First = max(span.First, first)
		}
		if span.First <= span.Last {
			rest.Add(span)
		}
	}
	return rest
}

// Tally counts the records of a State that are not done.
type Tally struct {
	Held    int64
	Ready   int64 // come again as soon as a member asks
	Waiting int64 // for the end of their backoff
	Dead    int64 // wait for their dead letters
}

// Tally counts at a time.
func (s State) Tally(now clock.UnixMs) (t Tally) {
	for _, span := range s.Spans {
		switch {
		case span.Phase == Held:
			t.Held += span.Len()
		case span.Phase.IsDead():
			t.Dead += span.Len()
		case span.Due > now:
			t.Waiting += span.Len()
		default:
			t.Ready += span.Len()
		}
	}
	return t
}

// Lag is how many offsets below the end of the partition are still to be worked on.
func (s State) Lag(end batch.Offset) int64 {
	t := s.Tally(0)
	return int64(max(end-s.Next, 0)) + t.Held + t.Ready + t.Waiting
}

func (s State) appendTo(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(s.Next)), uint64(len(s.Spans)))
	from, due := batch.Offset(0), clock.UnixMs(0)
	for _, span := range s.Spans {
		b = binary.AppendUvarint(b, uint64(span.First-from))
		b = binary.AppendUvarint(b, uint64(span.Last-span.First))
		b = binary.AppendUvarint(append(b, byte(span.Phase)), uint64(span.Count))
		b = binary.AppendVarint(b, int64(span.Due-due))
		from, due = span.Last+1, span.Due
	}
	return b
}

// recordsMax is far above the records that a ledger keeps. A state with more is damaged, and would
// take all memory.
const recordsMax = 1 << 22

// readState reads all of b.
func readState(b []byte) (s State, err error) {
	isBad := false
	number := func(most uint64) uint64 {
		v, n := binary.Uvarint(b)
		if n <= 0 || v > most {
			isBad = true
			return 0
		}
		b = b[n:]
		return v
	}
	s.Next = batch.Offset(number(math.MaxInt64))
	from, due, records := batch.Offset(0), clock.UnixMs(0), int64(0)
	for left := number(uint64(len(b))); left > 0 && !isBad; left-- {
		span := Span{First: from + batch.Offset(number(uint64(s.Next-from)))}
		span.Last = span.First + batch.Offset(number(uint64(s.Next-span.First)))
		span.Phase, span.Count = Phase(number(uint64(Orphaned))), int16(number(math.MaxInt16))
		zigzag := number(math.MaxUint64)
		span.Due = due + clock.UnixMs(int64(zigzag>>1)^-int64(zigzag&1))
		records += min(span.Len(), recordsMax+1)
		isBad = isBad || span.Last >= s.Next || records > recordsMax
		s.Spans, from, due = append(s.Spans, span), span.Last+1, span.Due
	}
	if isBad || len(b) > 0 {
		return State{}, fmt.Errorf("the state of a partition cannot be read: %w", errRecord)
	}
	return s, nil
}

// MarshalText lets a state travel between brokers in its stored form, a tenth of its fields' JSON.
func (s State) MarshalText() ([]byte, error) {
	return base64.StdEncoding.AppendEncode(nil, s.appendTo(nil)), nil
}

// UnmarshalText reads what MarshalText has written.
func (s *State) UnmarshalText(text []byte) error {
	b, err := base64.StdEncoding.AppendDecode(nil, text)
	if err == nil {
		*s, err = readState(b)
	}
	return err
}
