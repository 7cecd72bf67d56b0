package share

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"slices"
	"sort"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Phase is the state of a record below State.Next. The numeric values are stored on disk.
type Phase uint8

// The phases.
const (
	// Done means accepted or archived. It appears only in deltas.
	Done Phase = iota
	// Acquired means that the record is locked for a member.
	Acquired
	// Released means that the member released the record for redelivery. With a count of 0, the record
	// is ready for its first attempt.
	Released
	// Suspect means that the record may be crashing or hanging its workers. It is redelivered alone.
	Suspect
	// Rejected and Exhausted (at the delivery limit) are the dead phases. A dead record is never
	// redelivered, and is archived once its dead letter is written.
	Rejected
	Exhausted
	// Orphaned means that the session, the lock or the leadership ended without an acknowledgement.
	// The record is redelivered together with other records.
	Orphaned
	// Blocked means that the record has not been delivered, because an earlier record with the same
	// key is unfinished.
	Blocked
)

// IsDead reports whether the record is only waiting for its dead letter to be written.
func (p Phase) IsDead() bool { return p == Rejected || p == Exhausted }

// AwaitsRetry reports whether the record will be redelivered, possibly after a backoff.
func (p Phase) AwaitsRetry() bool { return p == Released || p == Suspect || p == Orphaned }

// AwaitsDelivery reports whether the record is blocked or awaits a retry.
func (p Phase) AwaitsDelivery() bool { return p == Blocked || p.AwaitsRetry() }

// An acquired record has no due time, so its Span.Due holds these flags instead.
const (
	// FlagExclusive means that the lock lasts for its full duration, even under a new leader.
	FlagExclusive clock.UnixMs = 1 << iota
	// FlagCancelled means that the record is dropped unless this attempt succeeds.
	FlagCancelled
)

// LeaseShift is the position of an acquired record's lease above its flags. The lease is a 32-bit
// ID of the lock's owner, or 0 if the lock ends with its session.
const LeaseShift = 8

// Span is a range of consecutive records with the same phase, attempt count and due time.
type Span struct {
	First, Last batch.Offset
	Due         clock.UnixMs // earliest time of the redelivery, or 0; see also FlagExclusive
	// SparedBelow is the end of the partition's staging log when the last attempt ended, or 0. The
	// job ignores the replacements below it: an earlier one would have prevented that attempt.
	SparedBelow batch.Offset
	Count       int16 // number of attempts, without interrupted deliveries
	Phase       Phase
}

// Len returns the number of records in the span.
func (s Span) Len() int64 { return int64(s.Last-s.First) + 1 }

// unreadMark is the Span.Due of an unread span.
const unreadMark clock.UnixMs = 1

// UnreadSpan returns the span of offsets that the group has not read, although it has dropped a
// later one.
func UnreadSpan(first, last batch.Offset) Span {
	return Span{First: first, Last: last, Phase: Blocked, Due: unreadMark}
}

// IsUnread reports whether the span is a result of UnreadSpan, or a part of one.
func (s Span) IsUnread() bool { return s.Phase == Blocked && s.Due == unreadMark }

func (s Span) sameState(other Span) bool {
	return s.Phase == other.Phase && s.Count == other.Count && s.Due == other.Due &&
		s.SparedBelow == other.SparedBelow
}

// State is the progress of a group in one partition. No record at or after Next has been delivered.
// The spans list the unfinished records below Next, in ascending order and without overlap; all
// other records below Next are done. A State can also be a delta (see With). It is immutable and
// cheap to copy.
type State struct {
	Next batch.Offset

	pages                    []*page
	spans                    int
	records, acquired, bytes int64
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

// Between yields the spans from offset first up to end, cut to that range.
func (s State) Between(first, end batch.Offset) iter.Seq[Span] {
	return func(yield func(Span) bool) {
		for _, p := range pagesFrom(s.pages, first) {
			for span := range p.all {
				if span.First >= end {
					return
				}
				span.First, span.Last = max(span.First, first), min(span.Last, end-1)
				if span.First <= span.Last && !yield(span) {
					return
				}
			}
		}
	}
}

// Select returns the spans of those of the ascending offsets that are unfinished, one for each.
func (s State) Select(offsets []batch.Offset) (found []Span) {
	if len(offsets) == 0 {
		return nil
	}
	c := cursor{pages: pagesFrom(s.pages, offsets[0])}
	for _, offset := range offsets {
		c.moveBelow(offset, nil)
		if span, ok := c.next(offset + 1); ok {
			found = append(found, span)
		}
	}
	return found
}

// pagesFrom omits the pages that end before offset.
func pagesFrom(pages []*page, offset batch.Offset) []*page {
	return pages[sort.Search(len(pages), func(i int) bool { return pages[i].last >= offset }):]
}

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

// Len returns the number of records below Next that are not done.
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

// Acquired returns the records that are locked for a member.
func (s State) Acquired() []Span {
	return s.find(s.records, func(p *page) bool { return p.acquired > 0 },
		func(span Span) bool { return span.Phase == Acquired })
}

// HasUnread reports whether any span is unread.
func (s State) HasUnread() bool {
	return slices.ContainsFunc(s.pages, func(p *page) bool { return p.unread > 0 })
}

// FirstUntried returns the first offset that is ready for its first attempt, or Next. It overlooks
// a record that has left the phase Blocked while an earlier retry is ready.
func (s State) FirstUntried() batch.Offset {
	first := s.Next
	for _, span := range s.find(1, func(p *page) bool { return p.unread > 0 }, Span.IsUnread) {
		first = span.First
	}
	for _, span := range s.Due(0, 1) {
		if span.Phase == Released && span.Count == 0 {
			first = min(first, span.First)
		}
	}
	return first
}

// Leased counts the records whose locks do not depend on a session.
func (s State) Leased() (records int64) {
	for _, span := range s.Acquired() {
		if span.Due>>LeaseShift != 0 {
			records += span.Len()
		}
	}
	return records
}

// Dead returns the first records that are waiting for their dead letters, up to limit.
func (s State) Dead(limit int64) []Span {
	return s.find(limit, func(p *page) bool { return p.dead > 0 },
		func(span Span) bool { return span.Phase.IsDead() })
}

// Due returns the first records whose retry is due, up to limit.
func (s State) Due(now clock.UnixMs, limit int64) []Span {
	return s.find(limit, func(p *page) bool { return p.firstDue <= now },
		func(span Span) bool { return span.Phase.AwaitsRetry() && span.Due <= now })
}

// EndedBackoffs is like Due, but omits the records without a due time.
func (s State) EndedBackoffs(now clock.UnixMs, limit int64) []Span {
	return s.find(limit, func(p *page) bool { return p.firstBackoff <= now },
		func(span Span) bool { return span.Phase.AwaitsRetry() && span.Due > 0 && span.Due <= now })
}

// FirstBackoffEnd is like FirstDue, but omits the records without a due time.
func (s State) FirstBackoffEnd() clock.UnixMs {
	first := clock.UnixMs(math.MaxInt64)
	for _, p := range s.pages {
		first = min(first, p.firstBackoff)
	}
	return first
}

func (s State) find(limit int64, mayHave func(*page) bool, matches func(Span) bool) (found []Span) {
	for span := range s.inPages(mayHave) {
		if limit <= 0 {
			break
		}
		if matches(span) {
			span.Last = span.First + batch.Offset(min(span.Len(), limit)) - 1
			found, limit = append(found, span), limit-span.Len()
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

// With returns s with a delta applied. The delta's spans replace the state of their offsets, and
// its Next replaces s.Next.
func (s State) With(change State) State {
	b, old := Builder{pages: make([]*page, 0, len(s.pages)+1)}, cursor{pages: s.pages}
	for span := range change.All() {
		old.moveBelow(span.First, &b)
		old.moveBelow(span.Last+1, nil)
		if span.Phase != Done {
			b.Add(span)
		}
	}
	old.moveBelow(change.Next, &b)
	return b.State(change.Next)
}

// changeTo returns a small delta that turns s into next.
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
			if part.sameState(span) {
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

// Since returns the state after retention has deleted the records below first. It removes the
// blocked records and retries below first, and advances Next to at least first. Acquired and dead
// records remain.
func (s State) Since(first batch.Offset) State {
	if s.Start() >= first {
		return s
	}
	var b Builder
	old := cursor{pages: s.pages}
	for span, ok := old.next(first); ok; span, ok = old.next(first) {
		if !span.Phase.AwaitsDelivery() {
			b.Add(span)
		}
	}
	old.moveBelow(s.Next, &b)
	return b.State(max(s.Next, first))
}

// Stats counts the unfinished records of a State.
type Stats struct {
	Acquired int64 `json:"Held"`
	Ready    int64 `json:"Ready"`   // available for redelivery, or unread
	Waiting  int64 `json:"Waiting"` // in their retry backoff
	Dead     int64 `json:"Dead"`    // waiting for their dead letters
	// Blocked records wait for an earlier record with the same key.
	Blocked int64 `json:"Blocked,omitempty"`
}

// Stats counts the unfinished records at the given time.
func (s State) Stats(now clock.UnixMs) (t Stats) {
	for _, p := range s.pages {
		t.Acquired, t.Dead, t.Blocked = t.Acquired+p.acquired, t.Dead+p.dead, t.Blocked+p.blocked
		t.Ready += p.unread
		switch {
		case p.lastDue <= now:
			t.Ready += p.retries
		case p.firstDue <= now:
			for span := range p.all {
				if span.Phase.AwaitsRetry() && span.Due <= now {
					t.Ready += span.Len()
				}
			}
		}
	}
	t.Waiting = s.records - t.Acquired - t.Dead - t.Blocked - t.Ready
	return t
}

// Lag returns the number of offsets below end that members still have to process.
func (s State) Lag(end batch.Offset) int64 {
	return int64(max(end-s.Next, 0)) + s.records - s.Stats(math.MaxInt64).Dead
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

// recordsMax is far above the number of records that a leader tracks. A state with more is corrupt,
// and loading it could exhaust the memory.
const recordsMax = 1 << 22

// readState decodes a state, which must use all of data.
func readState(data []byte) (State, error) {
	var b Builder
	var codec spanCodec
	r, records := varint.NewReader(data), int64(0)
	next := batch.Offset(r.Unsigned(math.MaxInt64))
	for left := r.Unsigned(uint64(r.Len())); left > 0 && !r.Failed(); left-- {
		span := codec.read(&r, next)
		if span.Phase != Done {
			records += min(span.Len(), recordsMax+1)
		}
		r.Require(records <= recordsMax)
		b.Add(span)
	}
	if !r.IsDone() {
		return State{}, fmt.Errorf("cannot decode the partition state: %w", errRecord)
	}
	return b.State(next), nil
}

// MarshalText encodes the state for RPCs as base64 of its stored form, which is a tenth of the size
// of plain JSON.
func (s State) MarshalText() ([]byte, error) {
	return base64.StdEncoding.AppendEncode(nil, s.appendTo(nil)), nil
}

// UnmarshalText decodes the output of MarshalText.
func (s *State) UnmarshalText(text []byte) error {
	b, err := base64.StdEncoding.AppendDecode(nil, text)
	if err == nil {
		*s, err = readState(b)
	}
	return err
}
