package batch

import (
	"cmp"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log/compression"
)

// ControlSummary is what one walk over a batch's records finds out.
type ControlSummary struct {
	// Records counts the records, all of them sound.
	Records int
	// Bytes is the size of the records, inflated; Largest that of the largest, without its length, and
	// LargestAt its index.
	Bytes, Largest, LargestAt int
	// Control counts the records with at least one control header. Zero means that
	// the batch may go to the partition log untouched.
	Control int
	// FirstControl is the index of the first of them, or -1.
	FirstControl int
	// Schedules counts the records with a control header other than chronos-message-id,
	// MessageIDs those with that one. A record may count as both.
	Schedules, MessageIDs int
	// Named counts the records with a chronos-schedule-id, Cancels those with a
	// chronos-schedule-cancel.
	Named, Cancels int
	// Recurring counts the headers that make a record recur.
	Recurring int
	// Doubtful is the first plain header whose name looks like a slip of a control header's, if
	// there is one: its record does not wait, which its producer may have wanted.
	Doubtful NameGuess
	// NullKeys counts the records without a key, which a compacted topic refuses.
	NullKeys int
	// FirstNullKey is the index of the first of them, or -1.
	FirstNullKey int
	// MinTimestamp and MaxTimestamp bound what the producer gave as the records'
	// times: the true values, where the batch's own MaxTimestamp is only a claim.
	MinTimestamp, MaxTimestamp UnixMs
}

// Walk goes once over every record of a batch that CheckFromClient has passed, and reports
// whether any carries a control header. It skips keys and values and looks at the headers'
// names only, so that a value that contains such a name means nothing. It does not move the
// Reader, so a compressed batch is inflated once for the walk and for what follows, and it
// allocates nothing for a sound batch.
//
// The framing is verified strictly: lengths and header counts within their bounds,
// offset deltas 0 to n-1, exactly as many records as the batch says, no byte behind
// the last one.
//
// It gives up with compression.ErrBomb beyond so many headers: a header is far more work than its
// bytes are to inflate. One whose spelling has to be examined counts as several. 0 is no limit.
//
// Other errors: *RecordError that wraps ErrInvalid, ErrInvalid.
func (r *Reader) Walk(names ControlNames, headers int) (ControlSummary, error) {
	w := walker{names: names, first: names.firstByte(), headersLeft: cmp.Or(headers, math.MaxInt)}
	w.sum = ControlSummary{Bytes: len(r.records), FirstControl: -1, FirstNullKey: -1}
	if err := w.records(r.records, r.b.count()); err != nil {
		if w.headersLeft < 0 {
			err = fmt.Errorf("%w: their headers count as more than %d", compression.ErrBomb, headers)
		}
		return ControlSummary{}, err
	}
	if r.b.count() == 0 {
		return w.sum, nil
	}
	base := r.b.BaseTimestamp()
	w.sum.MinTimestamp = base + UnixMs(w.minDelta)
	w.sum.MaxTimestamp = base + UnixMs(w.maxDelta)
	if w.minDelta < 0 && w.sum.MinTimestamp > base || w.maxDelta > 0 && w.sum.MaxTimestamp < base {
		// A time that wraps around would pass any bound on how far it may be off.
		return ControlSummary{}, invalid("timestamps run from %d%+d to %d%+d, which no int64 holds",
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
	guessed            int // guessed counts the plain headers that were looked at for a NameGuess.
	headersLeft        int // headersLeft is negative once there were too many.
}

// records walks over p, which must hold exactly count records.
func (w *walker) records(p []byte, count int) error {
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
	w.sum.Records = count
	return nil
}

// record checks one record without its length, at least minBodyBytes long. It only
// says yes or no: building an error here would cost the sound records, and explain
// finds the reason.
func (w *walker) record(p []byte, index int) bool {
	// Short varints are read in place, because a call for each of them would be half of the walk.
	// Lengths stay in zigzag form: odd ones are negative.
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
	if at++; offset >= 0x80 {
		offset, at = uvarint(p, at-1)
	}
	if at < 0 || at >= len(p) || offset != uint32(index)<<1 {
		return false
	}
	size := uint32(p[at])
	if at++; size >= 0x80 {
		size, at = uvarint(p, at-1)
	}
	switch {
	case at < 0:
		return false
	case size == nullLength:
		w.nullKey(index)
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

// headers checks the header count at p[at:] and the headers behind it.
func (w *walker) headers(p []byte, at, index int) bool {
	n, at := varint(p, at)
	if at < 0 || n < 0 || int(n) > (len(p)-at)/minHeaderBytes {
		return false
	}
	if w.headersLeft -= int(n); w.headersLeft < 0 {
		return false
	}
	schedules, messageID, first, headers := false, false, w.first, at
	for range n {
		if at >= len(p) {
			return false
		}
		size := uint32(p[at])
		if at++; size >= 0x80 {
			size, at = uvarint(p, at-1)
		}
		if at < 0 || size&1 != 0 || int(size>>1) >= len(p)-at {
			return false
		}
		from := at
		at += int(size >> 1)
		// Most names are told apart by their first byte. An empty name has none: what is looked
		// at then is the length behind it, and Match says no.
		if c := p[from]; (c|caseBit == controlFirstByte || c == first) && w.match(p[from:at]) {
			if isMessageID(p[from:at]) {
				messageID = true
			} else {
				schedules = true
				w.name(p[from:at])
			}
		}
		size = uint32(p[at])
		if at++; size >= 0x80 {
			size, at = uvarint(p, at-1)
		}
		switch {
		case at < 0:
			return false
		case size == nullLength:
		case size&1 != 0 || int(size>>1) > len(p)-at:
			return false
		default:
			at += int(size >> 1)
		}
	}
	if w.headersLeft < 0 {
		return false
	}
	if messageID {
		// That of a copy is a plain header.
		_, messageID = Record{
			Attributes: int8(p[0]), Headers: RawHeaders{Count: int(n), Bytes: p[headers:]},
		}.OwnMessageID()
	}
	if schedules || messageID {
		w.control(index, schedules, messageID)
	}
	return at == len(p)
}

// name counts a control header that names a pending record, or makes it recur.
func (w *walker) name(header []byte) {
	switch w.names.kindOf(header) {
	case kindID:
		w.sum.Named++
	case kindCancel:
		w.sum.Cancels++
	case kindCron, kindEvery:
		w.sum.Recurring++
	default:
	}
}

// match says whether a header is an order to the server, and notes one that was perhaps meant to
// be.
func (w *walker) match(name []byte) bool {
	if !beginsAsOurs(name) {
		return w.names.isTs(name)
	}
	if w.headersLeft -= spellingCost(name); w.headersLeft < 0 {
		return false
	}
	if w.names.Match(name) {
		return true
	}
	if w.guessed < guessesMax && w.sum.Doubtful.Name == "" {
		w.guessed++
		w.sum.Doubtful = w.names.guess(name)
	}
	return false
}

func (w *walker) nullKey(index int) {
	if w.sum.NullKeys == 0 {
		w.sum.FirstNullKey = index
	}
	w.sum.NullKeys++
}

func (w *walker) control(index int, schedules, messageID bool) {
	if w.sum.Control == 0 {
		w.sum.FirstControl = index
	}
	w.sum.Control++
	if schedules {
		w.sum.Schedules++
	}
	if messageID {
		w.sum.MessageIDs++
	}
}

// explain finds out why record said no.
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
	return invalid("its framing is broken")
}
