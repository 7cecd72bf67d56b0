package oracle

import (
	"bytes"
	"fmt"
	"math"
	"slices"
)

// Wait is the kind of schedule that a record has.
type Wait uint8

const (
	// Plain is a record without a control header (chronos-schedule-*). It is visible immediately.
	Plain Wait = iota
	// Until is a record with a due time.
	Until
	// After is a record that is due some time after the server accepts it.
	After
)

// Header is a record header.
type Header struct {
	Key   string
	Value []byte
}

// Record is a record as its producer sent it. Its value identifies it and must be unique in the
// history.
type Record struct {
	Key, Value  []byte
	Headers     []Header // includes the control headers
	TimestampMs int64
	Wait        Wait
	WaitMs      int64 // Until: the due time in Unix ms; After: the delay in ms

	batch  *Batch
	index  int   // within the batch
	offset int64 // the offset at which it was read, or -1
}

// attempt is one offer of a batch to the server. If the server crashed between attempts, the
// producer cannot know which one was accepted.
type attempt struct {
	nowMs     int64
	schedules bool // scheduling was enabled for the topic
}

// Batch is a batch as its producer sent it, the first time and in every retry.
type Batch struct {
	Partition int32
	Records   []*Record

	session  *Session
	number   int // within the session and partition
	attempts []attempt
	refused  bool
	acked    bool
	base     int64 // the base offset in the response
	ackStep  int64
}

// Session is an idempotent producer, or one connection of a producer without an ID. Its batches to
// each partition are ordered.
type Session struct {
	name       string
	partitions map[int32]*sequence
}

// sequence holds the batches that one session sent to one partition.
type sequence struct {
	batches      []*Batch
	lastPlain    *Record // the last directly written record that was read
	deliveredMax int     // the highest batch number with a delivery that was read, or -1
	plainMax     int     // the highest number of a batch that went to the partition log directly
}

// Name returns the session's name, for messages.
func (s *Session) Name() string { return s.name }

// String names the batch for messages.
func (b *Batch) String() string {
	return fmt.Sprintf("batch %d of %s to partition %d (first value %.24q)", b.number, b.session.name,
		b.Partition, b.Records[0].Value)
}

// String names the record for messages.
func (r *Record) String() string {
	return fmt.Sprintf("record %d of %s", r.index, r.batch)
}

// NewSession registers a producer.
func (o *Oracle) NewSession(name string) *Session {
	s := &Session{name: name, partitions: make(map[int32]*sequence)}
	o.sessions = append(o.sessions, s)
	return s
}

// Send registers the session's next batch.
func (o *Oracle) Send(s *Session, partition int32, records []*Record) (*Batch, error) {
	q := s.partitions[partition]
	if q == nil {
		q = &sequence{deliveredMax: -1, plainMax: -1}
		s.partitions[partition] = q
	}
	b := &Batch{
		Partition: partition, Records: records, session: s, number: len(q.batches), base: -1,
		ackStep: math.MaxInt64,
	}
	q.batches = append(q.batches, b)
	for i, r := range records {
		r.batch, r.index, r.offset = b, i, -1
		if o.values[string(r.Value)] != nil {
			return nil, fmt.Errorf("%w: %q", ErrValueNotUnique, r.Value)
		}
		o.values[string(r.Value)] = r
	}
	return b, nil
}

// Offer records an attempt to produce b at server time nowMs. schedules says whether the topic has
// scheduling enabled. Call Offer before the server receives the batch.
func (o *Oracle) Offer(b *Batch, nowMs int64, schedules bool) {
	if b.acked {
		return // any further attempt is a duplicate
	}
	a := attempt{nowMs, schedules}
	if slices.Contains(b.attempts, a) {
		return
	}
	b.attempts = append(b.attempts, a)
}

// Withdraw undoes an Offer after a retriable rejection. before is the earlier result of Offers.
func (o *Oracle) Withdraw(b *Batch, before int) {
	if !b.acked && len(b.attempts) > before {
		b.attempts = b.attempts[:before]
	}
}

// Offers returns the number of distinct attempts that the server may have accepted.
func (b *Batch) Offers() int { return len(b.attempts) }

// Refuse records that the server rejected b permanently. None of its records may ever be read. It
// leaves no hole, because the session's next batch reuses its sequence number.
func (o *Oracle) Refuse(b *Batch) error {
	if b.acked {
		return fmt.Errorf("%w: %s was acknowledged and is refused now", ErrResponse, b)
	}
	for _, r := range b.Records {
		if r.offset >= 0 {
			return fmt.Errorf("%w: %s is refused, but %s was read", ErrResponse, b, r)
		}
	}
	b.refused = true
	return nil
}

// Response describes a successful produce response.
type Response struct {
	Base          int64 // -1 for a batch that was staged
	HighWatermark int64 // the partition's high watermark at the time of the response
	Step          int64 // see Oracle.Step
}

// Ack checks the acknowledgement of a batch or of its retry. The caller must first read the
// partition up to the high watermark.
func (o *Oracle) Ack(b *Batch, a Response) error {
	if b.refused {
		return fmt.Errorf("%w: %s was refused and is acknowledged now", ErrResponse, b)
	}
	if b.acked {
		if a.Base != b.base {
			return fmt.Errorf("%w: %s got base offset %d, but its retry got %d", ErrResponse, b,
				b.base, a.Base)
		}
		return nil
	}
	b.acked, b.base, b.ackStep = true, a.Base, a.Step
	if a.Base < 0 {
		return o.ackedStaged(b)
	}
	return o.ackedPlain(b, a)
}

// ackedStaged checks an acknowledgement with base offset -1.
func (o *Oracle) ackedStaged(b *Batch) error {
	if !b.mayBeStaged() {
		return fmt.Errorf("%w: %s has nothing to stage, but got base offset -1", ErrResponse, b)
	}
	for _, r := range b.Records {
		if r.offset < 0 && (r.Wait == Plain || r.dueNow()) {
			return fmt.Errorf("%w: %s was due immediately, but was acknowledged before it was readable",
				ErrResponse, r)
		}
		if r.offset < 0 {
			o.pending[r] = struct{}{}
		}
	}
	return nil
}

// ackedPlain checks an acknowledgement with a base offset in the partition log.
func (o *Oracle) ackedPlain(b *Batch, a Response) error {
	if !b.mayHaveOffset() {
		return fmt.Errorf("%w: %s should have been staged, but got base offset %d", ErrResponse, b,
			a.Base)
	}
	end := a.Base + int64(len(b.Records))
	if a.HighWatermark < end {
		return fmt.Errorf("%w: %s is acknowledged up to offset %d, the high watermark is %d", ErrResponse,
			b, end, a.HighWatermark)
	}
	for i, r := range b.Records {
		at := a.Base + int64(i)
		if r.offset != at {
			return fmt.Errorf("%w: %s was acknowledged at offset %d, but read at %d (-1: never)",
				ErrResponse, r, at, r.offset)
		}
	}
	return nil
}

// mayBeStaged reports whether any attempt allowed the server to stage the batch.
func (b *Batch) mayBeStaged() bool {
	if !b.hasControl() {
		return false
	}
	for _, a := range b.attempts {
		if a.schedules {
			return true
		}
	}
	return false
}

// mayBePlain reports whether any attempt allowed the server to write the batch unchanged.
func (b *Batch) mayBePlain() bool {
	if !b.hasControl() {
		return true
	}
	for _, a := range b.attempts {
		if !a.schedules {
			return true
		}
	}
	return false
}

// mayHaveOffset reports whether the entire batch may have gone directly to the partition log.
func (b *Batch) mayHaveOffset() bool {
	isLater := func(r *Record) bool { return !r.mayBeDueNow() }
	return b.mayBePlain() || b.MayBeSplit() && !slices.ContainsFunc(b.Records, isLater)
}

// MayBeSplit reports whether the server may have split the batch. Plain and already due records
// then go to the partition log, and the others are staged. An unacknowledged attempt may leave only
// one of the two parts.
func (b *Batch) MayBeSplit() bool {
	isPlain := func(r *Record) bool { return r.Wait == Plain }
	return b.mayBeStaged() && slices.ContainsFunc(b.Records, isPlain)
}

// hasAtomicParts reports whether the batch may be split and each part was read either completely or
// not at all. A record that was already due in some attempt may belong to either part.
func (b *Batch) hasAtomicParts() bool {
	var seen, missing struct{ plain, staged bool }
	for _, r := range b.Records {
		at := &seen
		if r.offset < 0 {
			at = &missing
		}
		at.plain = at.plain || r.Wait == Plain
		at.staged = at.staged || r.Wait != Plain && !r.mayBeDueNow()
	}
	return b.MayBeSplit() && !(seen.plain && missing.plain) && !(seen.staged && missing.staged)
}

func (b *Batch) hasControl() bool {
	for _, r := range b.Records {
		if r.Wait != Plain {
			return true
		}
	}
	return false
}

// due returns the due time that an offer at nowMs gives the record.
func (r *Record) due(nowMs int64) int64 {
	switch r.Wait {
	case Until:
		return r.WaitMs
	case After:
		return nowMs + r.WaitMs
	case Plain:
	}
	return nowMs
}

// dueNow reports whether, in every attempt, scheduling was enabled and the record was already due.
func (r *Record) dueNow() bool {
	for _, a := range r.batch.attempts {
		if !a.schedules || r.due(a.nowMs) > a.nowMs {
			return false
		}
	}
	return true
}

// mayBeDueNow is like dueNow, but one such attempt is enough.
func (r *Record) mayBeDueNow() bool {
	return slices.ContainsFunc(r.batch.attempts, func(a attempt) bool {
		return a.schedules && r.due(a.nowMs) <= a.nowMs
	})
}

// dueMax returns the latest due time that the record can have.
func (r *Record) dueMax() int64 {
	latest := int64(math.MinInt64)
	for _, a := range r.batch.attempts {
		latest = max(latest, r.due(a.nowMs))
	}
	return latest
}

// canBeDue reports whether any attempt gives the record the due time ms.
func (r *Record) canBeDue(ms int64) bool {
	for _, a := range r.batch.attempts {
		if a.schedules && r.due(a.nowMs) == ms {
			return true
		}
	}
	return false
}

// header returns the value of the last header with the given key.
func header(headers []Header, key string) (value []byte, ok bool) {
	for _, h := range headers {
		if h.Key == key {
			value, ok = h.Value, true
		}
	}
	return value, ok
}

func sameBytes(a, b []byte) bool { return (a == nil) == (b == nil) && bytes.Equal(a, b) }
