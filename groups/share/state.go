package share

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"slices"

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
	// Lapsed is suspected of crashing or hanging its workers. It is redelivered alone.
	Lapsed
	// Rejected and Exhausted never come again, and are archived once they have a dead letter.
	Rejected
	Exhausted
	// Orphaned lost its member, its lock or its leader without an acknowledgement. It is redelivered
	// together with other records.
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
	Count       int16        // of their attempts; an interrupted delivery is not one
	Phase       Phase
}

// Len is the number of its records.
func (s Span) Len() int64 { return int64(s.Last-s.First) + 1 }

func (s Span) isLike(other Span) bool {
	return s.Phase == other.Phase && s.Count == other.Count && s.Due == other.Due
}

// State is how far a group is in a partition. All records below Next are done but those of its
// spans, which ascend and do not overlap; from Next on none was handed out. A State is immutable,
// and cheap to copy.
type State struct {
	Next batch.Offset

	pages          []*page
	spans          int
	records, bytes int64
}

// NewState returns the state with the given spans.
func NewState(next batch.Offset, spans ...Span) State {
	var b Builder
	for _, span := range spans {
		b.Add(span)
	}
	return b.State(next)
}

// All yields the spans.
func (s State) All() iter.Seq[Span] { return s.inPages(func(*page) bool { return true }) }

func (s State) inPages(pick func(*page) bool) iter.Seq[Span] {
	return func(yield func(Span) bool) {
		for _, p := range s.pages {
			if !pick(p) {
				continue
			}
			for span := range p.all {
				if !yield(span) {
					return
				}
			}
		}
	}
}

// String lists the spans. Two states are equal if their strings are.
func (s State) String() string {
	return fmt.Sprint(s.Next, slices.Collect(NewState(s.Next, slices.Collect(s.All())...).All()))
}

// Len is the number of records that were handed out and are not done.
func (s State) Len() int64 { return s.records }

// Bytes is the memory that the state takes, which is a little more than its stored size.
func (s State) Bytes() int64 { return s.bytes }

// Start is the first offset that is not done: Kafka's share-partition start offset.
func (s State) Start() batch.Offset {
	if len(s.pages) > 0 {
		return s.pages[0].first
	}
	return s.Next
}

// Held returns the records that are locked for a member.
func (s State) Held() []Span {
	return s.find(s.records, func(p *page) bool { return p.held > 0 },
		func(span Span) bool { return span.Phase == Held })
}

// Dead returns the first so many records that wait for their dead letters.
func (s State) Dead(most int64) []Span {
	return s.find(most, func(p *page) bool { return p.dead > 0 },
		func(span Span) bool { return span.Phase.IsDead() })
}

// Due returns the first so many records whose retry is due.
func (s State) Due(now clock.UnixMs, most int64) []Span {
	return s.find(most, func(p *page) bool { return p.firstDue <= now },
		func(span Span) bool { return span.Phase.ComesAgain() && span.Due <= now })
}

func (s State) find(most int64, mayHave func(*page) bool, matches func(Span) bool) (found []Span) {
	for span := range s.inPages(mayHave) {
		if most <= 0 {
			break
		}
		if matches(span) {
			span.Last = span.First + batch.Offset(min(span.Len(), most)) - 1
			found, most = append(found, span), most-span.Len()
		}
	}
	return found
}

// FirstDue returns the time of the earliest retry, or the largest time if there is none.
func (s State) FirstDue() clock.UnixMs {
	first := clock.UnixMs(math.MaxInt64)
	for _, p := range s.pages {
		first = min(first, p.firstDue)
	}
	return first
}

// With returns the state after a change, whose spans replace what was known of their records.
func (s State) With(change State) State {
	b, old := Builder{pages: make([]*page, 0, len(s.pages)+1)}, cursor{pages: s.pages}
	for span := range change.All() {
		old.moveBelow(span.First, &b)
		if old.moveBelow(span.Last+1, nil); span.Phase != Done {
			b.Add(span)
		}
	}
	old.moveBelow(change.Next, &b)
	return b.State(change.Next)
}

// changeTo returns a short change that leads from s to next.
func (s State) changeTo(next State) State {
	var b Builder
	old, from := cursor{pages: s.pages}, batch.Offset(0)
	clearBelow := func(end batch.Offset) {
		if old.moveBelow(end, nil) {
			b.Add(Span{First: from, Last: end - 1})
		}
	}
	for span := range next.All() {
		clearBelow(span.First)
		from = span.Last + 1
		alike := int64(0)
		for part, ok := old.next(from); ok; part, ok = old.next(from) {
			if part.isLike(span) {
				alike += part.Len()
			}
		}
		if alike < span.Len() {
			b.Add(span)
		}
	}
	clearBelow(next.Next)
	return b.State(next.Next)
}

// Since returns the state without the records that would be handed out below an offset, because
// retention has deleted them.
func (s State) Since(first batch.Offset) State {
	if s.Start() >= first {
		return s
	}
	var b Builder
	old := cursor{pages: s.pages}
	for span, ok := old.next(first); ok; span, ok = old.next(first) {
		if !span.Phase.ComesAgain() {
			b.Add(span)
		}
	}
	old.moveBelow(s.Next, &b)
	return b.State(max(s.Next, first))
}

// Tally counts the records of a State that are not done.
type Tally struct {
	Held    int64 `json:"Held"`
	Ready   int64 `json:"Ready"`   // come again as soon as a member asks
	Waiting int64 `json:"Waiting"` // for the end of their backoff
	Dead    int64 `json:"Dead"`    // wait for their dead letters
}

// Tally counts at a time.
func (s State) Tally(now clock.UnixMs) (t Tally) {
	for _, p := range s.pages {
		switch t.Held, t.Dead = t.Held+p.held, t.Dead+p.dead; {
		case p.lastDue <= now:
			t.Ready += p.retries
		case p.firstDue <= now:
			for span := range p.all {
				if span.Phase.ComesAgain() && span.Due <= now {
					t.Ready += span.Len()
				}
			}
		}
	}
	t.Waiting = s.records - t.Held - t.Dead - t.Ready
	return t
}

// Lag is how many offsets below the end of the partition are still to be worked on.
func (s State) Lag(end batch.Offset) int64 {
	return int64(max(end-s.Next, 0)) + s.records - s.Tally(math.MaxInt64).Dead
}

func (s State) appendTo(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(s.Next)), uint64(s.spans))
	if len(s.pages) == 1 {
		return append(b, s.pages[0].data...)
	}
	b = slices.Grow(b, int(s.bytes))
	var codec spanCodec
	for span := range s.All() {
		b = codec.append(b, span)
	}
	return b
}

// recordsMax is far above the records that a ledger keeps. A state with more is damaged, and would
// take all memory.
const recordsMax = 1 << 22

// readState reads all of data.
func readState(data []byte) (State, error) {
	var b Builder
	var codec spanCodec
	r, records := numbers{rest: data}, int64(0)
	next := batch.Offset(r.next(math.MaxInt64))
	for left := r.next(uint64(len(r.rest))); left > 0 && !r.isBad; left-- {
		span := codec.read(&r, next)
		if span.Phase != Done {
			records += min(span.Len(), recordsMax+1)
		}
		r.isBad = r.isBad || records > recordsMax
		b.Add(span)
	}
	if r.isBad || len(r.rest) > 0 {
		return State{}, fmt.Errorf("the state of a partition cannot be read: %w", errRecord)
	}
	return b.State(next), nil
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
