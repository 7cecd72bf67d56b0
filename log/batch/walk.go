package batch

import (
	"cmp"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log/compression"
)

// ControlSummary is the result of Reader.Walk.
type ControlSummary struct {
	// Records is the number of records.
	Records int
	// Bytes is the decompressed size of the records. Largest is the size of the largest record without
	// its length prefix, and LargestAt is its index.
	Bytes, Largest, LargestAt int
	// Control counts the records with at least one control header. Zero means that
	// the batch may go to the partition log untouched.
	Control int
	// Schedules counts the records with a control header other than chronos-message-id. MessageIDs
	// counts the records with their own message ID. A record may count in both.
	Schedules, MessageIDs int
	// ScheduleIDs and Cancels count the chronos-schedule-id and chronos-schedule-cancel headers.
	ScheduleIDs, Cancels int
	// Parents counts the chronos-schedule-parent headers.
	Parents int
	// Recurring counts the headers that make a record recur.
	Recurring int
	// Misspelled is the first plain header that resembles a control header, if any. The producer may
	// have intended to schedule its record.
	Misspelled NameGuess
	// RunHeader is the first header for a run of a workflow, if any.
	RunHeader string
	// NullKeys counts the records without a key, which a compacted topic refuses.
	NullKeys int
	// MinTimestamp and MaxTimestamp are computed from the records. The maximum in the batch header, by
	// contrast, is unverified.
	MinTimestamp, MaxTimestamp UnixMs
}

// Walk validates and summarizes, in one pass, the records of a batch that has passed
// CheckFromClient. It skips keys and values, so a header name that appears inside a value has no
// effect. It does not advance the Reader, so one decompression serves both the walk and later
// reads. It does not allocate for a valid batch.
//
// Walk verifies the framing strictly: lengths and header counts are in bounds, offset deltas are 0
// to n-1, the record count matches the header, and no bytes follow the last record.
//
// headers limits the total number of record headers; 0 means no limit. Beyond it Walk returns
// compression.ErrBomb, because examining a header costs far more than decompressing it. A header
// that needs a spelling check counts as several.
//
// Other errors: *RecordError that wraps ErrInvalid, ErrInvalid.
func (r *Reader) Walk(names ControlNames, headers int) (ControlSummary, error) {
	return r.walk(names, headers, false)
}

func (r *Reader) walk(names ControlNames, headers int, listsIDs bool) (ControlSummary, error) {
	w := walker{names: names, first: names.firstByte(), headersLeft: cmp.Or(headers, math.MaxInt)}
	w.scheduleIDs.isOn, w.messageIDs.isOn = listsIDs, listsIDs
	w.sum = ControlSummary{Bytes: len(r.records)}
	if err := w.records(r.records, r.b.count()); err != nil {
		if w.headersLeft < 0 {
			err = fmt.Errorf("%w: their headers count as more than %d", compression.ErrBomb, headers)
		}
		return ControlSummary{}, err
	}
	if r.b.count() == 0 {
		return w.sum, nil
	}
	r.scheduleIDs, r.messageIDs = w.scheduleIDs.ids, w.messageIDs.ids
	base := r.b.BaseTimestamp()
	w.sum.MinTimestamp = base + UnixMs(w.minDelta)
	w.sum.MaxTimestamp = base + UnixMs(w.maxDelta)
	if w.minDelta < 0 && w.sum.MinTimestamp > base || w.maxDelta > 0 && w.sum.MaxTimestamp < base {
		// A timestamp that overflows could evade the checks of the allowed timestamp range.
		return ControlSummary{}, invalid("timestamps run from %d%+d to %d%+d, which overflows int64",
			base, w.minDelta, base, w.maxDelta)
	}
	return w.sum, nil
}

// walker is the state of one walk.
type walker struct {
	names              ControlNames
	first              byte // first is the first byte of the topic's own header, or 'c'.
	sum                ControlSummary
	minDelta, maxDelta int64
	guessed            int // guessed counts the plain headers checked for a NameGuess.
	headersLeft        int // headersLeft is negative once there were too many.

	scheduleIDs, messageIDs idList
}

// records walks over p, which must hold exactly count records.
func (w *walker) records(p []byte, count int) error {
	w.sum.Records = count
	at := 0
	for i := range count {
		n, body := varint(p, at)
		if body < 0 || n < minBodyBytes || int(n) > len(p)-body {
			_, _, err := recordBody(p, at)
			return &RecordError{i, err}
		}
		if int(n) > w.sum.Largest {
			w.sum.Largest, w.sum.LargestAt = int(n), i
		}
		at = body + int(n)
		if !w.record(p[body:at], i) {
			return &RecordError{i, w.explain(p[body:at], i)}
		}
	}
	if at != len(p) {
		return invalid("%d bytes follow the %d records", len(p)-at, count)
	}
	return nil
}

// record validates one record body of at least minBodyBytes. It returns a bool, because building
// errors here would slow down valid records. explain produces the error.
func (w *walker) record(p []byte, index int) bool {
	// One-byte varints are decoded inline, because the calls would take half of the walk's time.
	// Lengths stay in zigzag form, in which odd values are negative.
	delta, at := int64(p[1]), 2
	switch {
	case delta < 0x80:
		delta = delta>>1 ^ -(delta & 1)
	default:
		delta, at = varlong(p, 1)
		if at < 0 || at >= len(p) {
			return false
		}
	}
	offset := uint32(p[at])
	at++
	if offset >= 0x80 {
		offset, at = uvarint(p, at-1)
	}
	if at < 0 || at >= len(p) || offset != uint32(index)<<1 {
		return false
	}
	size := uint32(p[at])
	at++
	if size >= 0x80 {
		size, at = uvarint(p, at-1)
	}
	switch {
	case at < 0:
		return false
	case size == nullLength:
		w.sum.NullKeys++
	case size&1 != 0 || int(size>>1) >= len(p)-at:
		return false
	default:
		at += int(size >> 1)
	}
	if at >= len(p) {
		return false
	}
	if size = uint32(p[at]); size >= 0x80 {
		size, at = uvarint(p, at)
	} else {
		at++
	}
	switch {
	case at < 0 || at >= len(p):
		return false
	case size == nullLength:
	case size&1 != 0 || int(size>>1) >= len(p)-at:
		return false
	default:
		at += int(size >> 1)
	}
	if index == 0 {
		w.minDelta, w.maxDelta = delta, delta
	}
	w.minDelta, w.maxDelta = min(w.minDelta, delta), max(w.maxDelta, delta)
	if at == len(p)-1 && p[at] == 0 {
		return true // No headers, the common case.
	}
	return w.headers(p, at, index)
}

// nullLength is the zigzag form of -1, the length of null.
const nullLength = 1

// headers validates the header count at p[at:] and the headers after it.
func (w *walker) headers(p []byte, at, index int) bool {
	n, at := varint(p, at)
	if at < 0 || n < 0 || int(n) > (len(p)-at)/minHeaderBytes {
		return false
	}
	w.headersLeft -= int(n)
	if w.headersLeft < 0 {
		return false
	}
	found, first, headers := foundHeaders{}, w.first, at
	for range n {
		if at >= len(p) {
			return false
		}
		size := uint32(p[at])
		at++
		if size >= 0x80 {
			size, at = uvarint(p, at-1)
		}
		if at < 0 || size&1 != 0 || int(size>>1) >= len(p)-at {
			return false
		}
		from := at
		at += int(size >> 1)
		nameEnd := at
		size = uint32(p[at])
		at++
		if size >= 0x80 {
			size, at = uvarint(p, at-1)
		}
		valueAt := at
		switch {
		case at < 0:
			return false
		case size == nullLength:
		case size&1 != 0 || int(size>>1) > len(p)-at:
			return false
		default:
			at += int(size >> 1)
		}
		// The first byte rules out most names. For an empty name this reads the value's length instead,
		// which is harmless because an empty name matches nothing.
		if c := p[from]; c|caseBit == controlFirstByte || c == first {
			w.header(p[from:nameEnd], p[valueAt:at], size == nullLength, index, &found)
		}
	}
	if w.headersLeft < 0 {
		return false
	}
	if found.messageID && found.accepted {
		w.messageIDs.giveUp()
		// A message ID copied from an accepted record is a plain header.
		_, found.messageID = Record{
			Attributes: int8(p[0]), Headers: RawHeaders{Count: int(n), Bytes: p[headers:]},
		}.OwnMessageID()
	}
	if found.schedules || found.messageID {
		w.control(found.schedules, found.messageID)
	}
	return at == len(p)
}

// foundHeaders says which kinds of header a record has.
type foundHeaders struct{ schedules, messageID, accepted bool }

// header examines a header that may be a control header.
func (w *walker) header(name, value []byte, isNull bool, index int, found *foundHeaders) {
	kind := w.names.usualKind(name)
	if kind == 0 {
		found.accepted = found.accepted || IsAcceptedHeader(name)
		if !w.match(name) {
			return
		}
		if kind = w.names.kindOf(name); isMessageID(name) {
			kind = kindMessageID
		}
	}
	if isNull && kind.isAbsentIfNull() {
		return
	}
	found.schedules = found.schedules || kind != kindMessageID
	switch kind {
	case kindMessageID:
		found.messageID = true
		w.messageIDs.add(value, index, w.sum.Records)
	case kindID:
		w.sum.ScheduleIDs++
		w.scheduleIDs.add(value, index, w.sum.Records)
	case kindCancel:
		w.sum.Cancels++
	case kindParent:
		w.sum.Parents++
	case kindCron, kindEvery:
		w.sum.Recurring++
	default:
	}
}

// match reports whether name is a control header. It also records the first plain header that
// resembles one.
func (w *walker) match(name []byte) bool {
	if !hasNamespace(name) {
		return w.names.isTs(name)
	}
	w.headersLeft -= spellingCost(name)
	if w.headersLeft < 0 {
		return false
	}
	if w.names.Match(name) {
		return true
	}
	if w.sum.RunHeader == "" {
		w.sum.RunHeader = RunHeader(name)
	}
	if w.guessed < guessesMax && w.sum.Misspelled.Name == "" {
		w.guessed++
		w.sum.Misspelled = w.names.guess(name)
	}
	return false
}

func (w *walker) control(schedules, messageID bool) {
	w.sum.Control++
	if schedules {
		w.sum.Schedules++
	}
	if messageID {
		w.sum.MessageIDs++
	}
}

// explain returns the error for a record that the record method rejected.
func (w *walker) explain(p []byte, index int) error {
	if w.headersLeft < 0 {
		return compression.ErrBomb
	}
	var rec Record
	if err := rec.parse(p); err != nil {
		return err
	}
	if int(rec.OffsetDelta) != index {
		return invalid("its offset delta is %d, not %d", rec.OffsetDelta, index)
	}
	if err := rec.Headers.check(); err != nil {
		return err
	}
	return invalid("its framing is malformed")
}
