package log

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
)

// inflateBytesMax limits the decompressed size of a batch in a lookup by timestamp.
const inflateBytesMax = 256 << 20

// OffsetForTime returns the offset and timestamp of the first record in [Start, bound) whose
// timestamp is at least ts. ok is false if there is none. It normally decodes only one batch.
func (l *Log) OffsetForTime(ts UnixMs, bound Offset) (o Offset, t UnixMs, ok bool, err error) {
	err = l.FromStart(func() error {
		return l.retryRead(func() error {
			o, t, ok, err = l.offsetForTime(ts, bound)
			return err
		})
	})
	return o, t, ok, err
}

// lookupsMax limits the retries of FromStart. It is far above the number of deletions that can
// overlap one lookup.
const lookupsMax = 128

// FromStart runs a lookup that begins at the log start offset, and repeats it if it fails because
// the start advanced concurrently. The client requested no particular offset, so it must not
// receive ErrOffsetOutOfRange.
func (l *Log) FromStart(lookup func() error) error {
	for range lookupsMax {
		start := l.Start()
		if err := lookup(); !errors.Is(err, ErrOffsetOutOfRange) || l.Start() == start {
			return err
		}
	}
	return lookup()
}

func (l *Log) offsetForTime(ts UnixMs, bound Offset) (Offset, UnixMs, bool, error) {
	bound = min(bound, l.End())
	for next := l.Start(); next < bound; {
		s, err := l.pin(next)
		if err != nil {
			return noOffset, noTime, false, err
		}
		end := min(l.endOf(s), bound)
		o, t, ok, err := l.offsetForTimeIn(s, ts, next, end)
		s.release()
		if err != nil || ok {
			return o, t, ok, err
		}
		next = end
	}
	return noOffset, noTime, false, nil
}

// offsetForTimeIn implements OffsetForTime for the range [from, end) of one pinned segment.
func (l *Log) offsetForTimeIn(s *segment, ts UnixMs, from, end Offset) (
	Offset, UnixMs, bool, error,
) {
	// Skip the segment if all its records are older than ts.
	t, err := l.maxTimeOf(s)
	if err != nil || t < ts {
		return noOffset, noTime, false, err
	}
	e, err := l.timeEntryBelow(s, ts)
	if err != nil {
		return noOffset, noTime, false, err
	}
	from = max(from, s.base+Offset(e.value))
	if from >= end {
		return noOffset, noTime, false, nil
	}
	at, err := l.locate(s, from, l.endOf(s))
	if err != nil {
		return noOffset, noTime, false, err
	}
	c := newCursor(s, at, end)
	for {
		h, at, ok, err := c.next()
		if err != nil || !ok {
			return noOffset, noTime, false, err
		}
		if h.MaxTimestamp() < ts {
			continue
		}
		o, t, ok, err := l.firstRecord(s, at, h.Length(), func(o Offset, t UnixMs) bool {
			return t >= ts && o >= from && o < end
		})
		if err != nil || ok {
			return o, t, ok, err
		}
	}
}

// timeEntryBelow returns the last time entry whose timestamp is below ts: all records below its
// offset are older than ts.
func (l *Log) timeEntryBelow(s *segment, ts UnixMs) (entry, error) {
	i, e, err := l.searchTimes(s, func(e entry) bool { return e.key >= int64(ts) })
	if err != nil || i == 0 {
		return entry{}, err
	}
	return e, nil
}

// firstRecord decodes the batch of n bytes at boundary at, and returns its first record that
// satisfies match.
func (l *Log) firstRecord(s *segment, at boundary, n int, match func(o Offset, t UnixMs) bool) (
	Offset, UnixMs, bool, error,
) {
	p, err := l.readAt(s, nil, at, int64(n))
	if err != nil {
		return noOffset, noTime, false, err
	}
	b := batch.Batch(p)
	if err := checkBatch(s, b, at.offset); err != nil {
		return noOffset, noTime, false, s.corrupt(at.pos, err)
	}
	r, err := batch.NewReader(b, inflateBytesMax)
	if err != nil {
		return noOffset, noTime, false, decodeError(s, at, err)
	}
	defer r.Close()
	for {
		rec, ok, err := r.Next()
		if err != nil {
			return noOffset, noTime, false, decodeError(s, at, err)
		}
		if !ok {
			return noOffset, noTime, false, nil
		}
		o, t := b.BaseOffset()+Offset(rec.OffsetDelta), b.Timestamp(rec)
		if match(o, t) {
			return o, t, true, nil
		}
	}
}

// decodeError reports a batch that has a valid CRC but cannot be decoded. The batch was appended
// that way, so this is not a CorruptError.
func decodeError(s *segment, at boundary, err error) error {
	return fmt.Errorf("decode the batch at offset %d in %s: %w", at.offset, s.path, err)
}

// MaxTimestamp returns the offset and timestamp of the first record with the greatest timestamp in
// [Start, bound). ok is false if the range has no records. It normally decodes only one batch.
func (l *Log) MaxTimestamp(bound Offset) (o Offset, t UnixMs, ok bool, err error) {
	err = l.FromStart(func() error {
		return l.retryRead(func() error {
			o, t, ok, err = l.maxTimestamp(bound)
			return err
		})
	})
	return o, t, ok, err
}

func (l *Log) maxTimestamp(bound Offset) (Offset, UnixMs, bool, error) {
	bound = min(bound, l.End())
	start := l.Start()
	if start >= bound {
		return noOffset, noTime, false, nil
	}
	best, next, err := l.maxInFirstBatch(start)
	if err != nil {
		return noOffset, noTime, false, err
	}
	from := noOffset // start of the range with the greatest timestamp so far
	for next < bound {
		t, end, err := l.maxTimeFrom(next, bound)
		if err != nil {
			return noOffset, noTime, false, err
		}
		if t > best.at || (best.offset == noOffset && from == noOffset) {
			best.at, from = t, next
		}
		next = end
	}
	if from == noOffset {
		return best.offset, best.at, true, nil
	}
	o, t, ok, err := l.maxRecord(from, best.at, bound)
	if err != nil || ok {
		return o, t, ok, err
	}
	return l.maxOfRecords(start, bound)
}

// maxOfRecords finds the greatest timestamp by scanning all batch headers. It is the fallback when
// the indexed maximum belongs to a batch that compaction has emptied.
func (l *Log) maxOfRecords(start, bound Offset) (Offset, UnixMs, bool, error) {
	best, next, err := l.maxInFirstBatch(start)
	if err != nil {
		return noOffset, noTime, false, err
	}
	from := noOffset // base offset of the batch with the greatest timestamp so far
	err = l.Headers(next, bound, func(h batch.Batch, _ int) error {
		t := max(h.MaxTimestamp(), noTime)
		if h.Count() > 0 && (t > best.at || (best.offset == noOffset && from == noOffset)) {
			best.at, from = t, h.BaseOffset()
		}
		return nil
	})
	if err != nil || from == noOffset {
		return best.offset, best.at, best.offset != noOffset, err
	}
	o, t, ok, err := l.maxRecord(from, best.at, bound)
	if err == nil && !ok {
		err = errReplaced
	}
	return o, t, ok, err
}

// recordTime is a record's offset and timestamp.
type recordTime struct {
	offset Offset
	at     UnixMs
}

// maxInFirstBatch handles a start offset inside a batch, whose header then also covers deleted
// records. In that case it returns the batch's remaining record with the greatest timestamp. It
// always returns the offset from which batch headers are reliable.
func (l *Log) maxInFirstBatch(start Offset) (recordTime, Offset, error) {
	none := recordTime{noOffset, noTime}
	s, err := l.pin(start)
	if err != nil {
		return none, start, err
	}
	defer s.release()
	end := l.endOf(s)
	at, err := l.locate(s, start, end)
	if err != nil || at.offset == start {
		return none, start, err
	}
	c := newCursor(s, at, end)
	h, _, _, err := c.next()
	if err != nil {
		return none, start, err
	}
	best, err := l.bestRecord(s, at, h.Length(), start)
	return best, c.at.offset, err
}

// bestRecord decodes one batch and returns the first record with the greatest timestamp among those
// at or above from. It ignores the maximum in the header.
func (l *Log) bestRecord(s *segment, at boundary, n int, from Offset) (recordTime, error) {
	best := recordTime{noOffset, noTime}
	_, _, _, err := l.firstRecord(s, at, n, func(o Offset, t UnixMs) bool {
		if o >= from && (t > best.at || best.offset == noOffset) {
			best = recordTime{o, t}
		}
		return false
	})
	return best, err
}

// maxTimeFrom returns the greatest timestamp in [from, bound) within the segment that contains
// from, and the segment's end offset. It reads only headers and indexes.
func (l *Log) maxTimeFrom(from, bound Offset) (UnixMs, Offset, error) {
	s, err := l.pin(from)
	if err != nil {
		return noTime, from, err
	}
	defer s.release()
	end := l.endOf(s)
	var t UnixMs
	switch sealed := Offset(s.end.Load()) == end; {
	case from > s.base:
		t, err = l.maxTimeBetween(s, from, min(end, bound), noTime)
	case sealed && end <= bound:
		t, err = l.maxTimeOf(s)
	default:
		t, err = l.maxTimeBefore(s, min(end, bound))
	}
	return t, end, err
}

// maxRecord returns the first record with the maximum timestamp t in the segment that contains
// from.
func (l *Log) maxRecord(from Offset, t UnixMs, bound Offset) (Offset, UnixMs, bool, error) {
	s, err := l.pin(from)
	if err != nil {
		return noOffset, noTime, false, err
	}
	defer s.release()
	e, err := l.timeEntryBelow(s, t)
	if err != nil {
		return noOffset, noTime, false, err
	}
	from = max(from, s.base+Offset(e.value))
	if from >= l.endOf(s) { // the segment was compacted after t was determined
		return noOffset, noTime, false, nil
	}
	at, err := l.locate(s, from, l.endOf(s))
	if err != nil {
		return noOffset, noTime, false, err
	}
	c := newCursor(s, at, min(l.endOf(s), bound))
	for {
		h, at, ok, err := c.next()
		if err != nil || !ok {
			return noOffset, noTime, false, err
		}
		if max(h.MaxTimestamp(), noTime) >= t && h.Count() > 0 {
			best, err := l.bestRecord(s, at, h.Length(), from)
			return best.offset, best.at, best.offset != noOffset, err
		}
	}
}
