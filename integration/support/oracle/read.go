package oracle

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"
)

// The server's header names, duplicated here so that the oracle stays independent.
const (
	headerScheduledFor = "chronos-scheduled-for"
	headerCreatedAt    = "chronos-created-at"
	headerPosition     = "chronos-position"
	prefixControl      = "chronos-schedule-"
)

// Read checks the bytes that a fetch of partition id at offset from returned. It returns the offset
// after the last record, or from if there were no records.
func (o *Oracle) Read(id int32, from int64, raw []byte) (next int64, err error) {
	p := o.partition(id)
	next = -1
	for len(raw) > 0 {
		b, rest, err := nextBatch(raw, o.inflate)
		if err != nil {
			return from, fmt.Errorf("partition %d: %w", id, err)
		}
		if next == -1 && b.base > from || next != -1 && b.base != next {
			return from, fmt.Errorf("%w: partition %d: after offset %d comes %d", ErrNotDense, id,
				max(next, from), b.base)
		}
		if b.epoch > p.epoch {
			return from, fmt.Errorf("%w: offset %d of partition %d has leader epoch %d, the leader's is %d",
				ErrContent, b.base, id, b.epoch, p.epoch)
		}
		for i := range b.records {
			if err := o.checkRecord(p, id, &b, &b.records[i]); err != nil {
				return from, fmt.Errorf("partition %d, offset %d: %w", id, b.records[i].offset, err)
			}
		}
		next = b.base + int64(len(b.records))
		raw = rest
	}
	if next == -1 {
		if from < p.hw {
			return from, fmt.Errorf(
				"%w: partition %d returned no records at %d, below its high watermark %d",
				ErrLost, id, from, p.hw)
		}
		return from, nil
	}
	if next > p.hw {
		return from, fmt.Errorf("%w: partition %d returned offset %d, but its high watermark is %d",
			ErrResponse,
			id, next-1, p.hw)
	}
	p.protected = max(p.protected, next)
	return next, nil
}

// checkRecord checks one fetched record and adds it to the history.
func (o *Oracle) checkRecord(p *partition, id int32, b *fetchedBatch, s *fetchedRecord) error {
	if s.offset >= int64(len(p.cells)) {
		return fmt.Errorf("%w: the record is beyond the log end offset %d", ErrResponse, len(p.cells))
	}
	c := &p.cells[s.offset]
	digest := s.digest(b.isDelivery)
	if c.record != nil {
		if digest != c.digest {
			return fmt.Errorf("%w: from %s to %.40q", ErrChanged, c.record, s.value)
		}
		return nil
	}
	r := o.values[string(s.value)]
	switch {
	case r == nil:
		return fmt.Errorf("%w: %.40q", ErrPhantom, s.value)
	case r.batch.refused || r.batch.Partition != id:
		return fmt.Errorf("%w: %s", ErrPhantom, r)
	case r.offset >= 0:
		return fmt.Errorf("%w: %s, first at offset %d", ErrTwice, r, r.offset)
	case len(r.batch.attempts) == 0:
		return fmt.Errorf("%w: %s was not accepted", ErrPhantom, r)
	}
	var err error
	if b.isDelivery || r.Wait != Plain && !s.hasControl() {
		err = o.checkDelivery(p, r, s, b.isDelivery)
	} else {
		err = checkDirect(r, s)
	}
	if err != nil {
		return err
	}
	c.record, c.digest, r.offset = r, digest, s.offset
	delete(o.pending, r)
	return r.checkOrder(b.isDelivery)
}

// hasControl reports whether the record still has a chronos-schedule-* header.
func (s *fetchedRecord) hasControl() bool {
	return slices.ContainsFunc(s.headers, func(h Header) bool {
		return strings.HasPrefix(h.Key, prefixControl)
	})
}

// checkDirect checks a record that was written unchanged to the partition log.
func checkDirect(r *Record, s *fetchedRecord) error {
	if r.Wait != Plain && !r.batch.mayBePlain() {
		return fmt.Errorf("%w: %s should have been staged, but was written directly", ErrContent, r)
	}
	return r.compare(s, func(string) bool { return true }, 0)
}

// checkDelivery checks the delivery of a scheduled record. If it is not in a delivery batch, it
// must have been due immediately and written among the plain records of its batch.
func (o *Oracle) checkDelivery(p *partition, r *Record, s *fetchedRecord, isDelivery bool) error {
	b, c := r.batch, &p.cells[s.offset]
	switch {
	case r.Wait == Plain || !b.mayBeStaged():
		return fmt.Errorf("%w: %s should not have been staged, but was read as a delivery", ErrContent, r)
	case !isDelivery && !b.MayBeSplit():
		return fmt.Errorf("%w: %s is not from a mixed batch, but lacks the delivery attribute",
			ErrContent, r)
	}
	position, ok := header(s.headers, headerPosition)
	if !ok || s.headers[len(s.headers)-1].Key != headerPosition {
		return fmt.Errorf("%w: the last header of %s is not a position", ErrPosition, r)
	}
	if first, known := p.positions[string(position)]; known {
		return fmt.Errorf("%w: %s is also the position of offset %d", ErrPosition, position, first)
	}
	p.positions[string(position)] = s.offset
	due, err := r.checkDue(s)
	if err != nil {
		return err
	}
	o.delivered++
	if !isDelivery {
		if !r.mayBeDueNow() { // The clock may have stepped back since.
			return fmt.Errorf("%w: %s is due at %d, but was written immediately", ErrEarly, r, due)
		}
		return nil
	}
	if c.nowMs < due {
		return fmt.Errorf("%w: %s is due at %d and was appended at %d", ErrEarly, r, due, c.nowMs)
	}
	if s.timestampMs < p.lastMs {
		return fmt.Errorf("%w: the timestamp of %s is %d, an earlier delivery's %d", ErrWentBack, r,
			s.timestampMs, p.lastMs)
	}
	p.lastMs = s.timestampMs
	return p.checkDueOrder(dueEntry{record: r, due: due, position: string(position), step: c.step})
}

// checkDue checks a delivery's content and time headers, and returns its due time.
func (r *Record) checkDue(s *fetchedRecord) (due int64, err error) {
	kept := func(key string) bool {
		return !strings.HasPrefix(key, prefixControl) &&
			key != headerScheduledFor && key != headerCreatedAt && key != headerPosition
	}
	if err := r.compare(s, kept, 3); err != nil {
		return 0, err
	}
	text, _ := header(s.headers, headerScheduledFor)
	due, err = strconv.ParseInt(string(text), 10, 64)
	if err != nil || !r.canBeDue(due) {
		return 0, fmt.Errorf("%w: %s has due time %q, which matches none of its offers %v", ErrContent, r,
			text,
			r.batch.attempts)
	}
	created, _ := header(s.headers, headerCreatedAt)
	if string(created) != strconv.FormatInt(r.TimestampMs, 10) {
		return 0, fmt.Errorf("%w: %s has creation time %q, want %d", ErrContent, r, created,
			r.TimestampMs)
	}
	if s.timestampMs < due {
		return 0, fmt.Errorf("%w: %s is due at %d and has timestamp %d", ErrEarly, r, due, s.timestampMs)
	}
	return due, nil
}

// compare checks that the fetched record s matches r. s must have the headers of r for which kept
// is true, followed by added headers from the server. If the server added headers it also set the
// timestamp, which is then not compared.
func (r *Record) compare(s *fetchedRecord, kept func(key string) bool, added int) error {
	if !sameBytes(r.Key, s.key) || !sameBytes(r.Value, s.value) {
		return fmt.Errorf("%w: %s has key %.40q and value %.40q", ErrContent, r, s.key, s.value)
	}
	if added == 0 && s.timestampMs != r.TimestampMs {
		return fmt.Errorf("%w: %s has timestamp %d, want %d", ErrContent, r, s.timestampMs,
			r.TimestampMs)
	}
	want := slices.DeleteFunc(slices.Clone(r.Headers), func(h Header) bool { return !kept(h.Key) })
	got := s.headers[:max(0, len(s.headers)-added)]
	if !slices.EqualFunc(want, got, func(a, b Header) bool {
		return a.Key == b.Key && sameBytes(a.Value, b.Value)
	}) {
		return fmt.Errorf("%w: %s has headers %q, of which the server added %d; the producer sent %q",
			ErrContent, r,
			s.headers, added, r.Headers)
	}
	return nil
}

// digest hashes all fields of the record that a consumer sees.
func (s *fetchedRecord) digest(isDelivery bool) uint64 {
	h := fnv.New64a()
	var n [8]byte
	put := func(p []byte) {
		n[0], n[1], n[2], n[3] = byte(len(p)), byte(len(p)>>8), byte(len(p)>>16), 0
		if p == nil {
			n[3] = 1
		}
		h.Write(n[:4])
		h.Write(p)
	}
	for i := range n {
		n[i] = byte(s.timestampMs >> (8 * i))
	}
	h.Write(n[:])
	if isDelivery {
		h.Write([]byte{1})
	}
	put(s.key)
	put(s.value)
	for _, one := range s.headers {
		put([]byte(one.Key))
		put(one.Value)
	}
	return h.Sum64()
}
