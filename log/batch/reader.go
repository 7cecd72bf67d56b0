package batch

import (
	"errors"

	"github.com/chronosdb/chronosdb/log/compression"
)

// Reader iterates over the records of a batch. It decompresses a batch once, into a pooled buffer
// that Close releases, so no record may be used after Close. The zero value is a closed Reader,
// which Reset opens.
//
// Reader verifies the framing of each record, including its headers. Offset deltas must increase
// and stay within the batch, but may have the gaps that compaction leaves. Reader.Walk is stricter,
// because a producer leaves no gaps.
type Reader struct {
	b       Batch
	records []byte  // records are the bytes after the header, decompressed.
	buf     *[]byte // buf holds records when they were compressed, else nil.

	index     int   // index counts the records that Next has returned.
	pos, end  int   // pos and end frame the current record in records.
	lastDelta int32 // lastDelta is the current record's offset delta.
	err       error // err is the first error; Next repeats it.

	scheduleIDs, messageIDs []string // see ListedIDs
}

// NewReader opens a batch that CheckFromClient or CheckStored has passed. limit bounds
// the bytes of the records after inflating and does not concern an uncompressed batch.
//
// Errors: ErrBomb, ErrBadCompression.
func NewReader(b Batch, limit int) (*Reader, error) {
	r := new(Reader)
	if err := r.Reset(b, limit); err != nil {
		return nil, err
	}
	return r, nil
}

// Reset closes r and opens it on another batch, as NewReader does.
func (r *Reader) Reset(b Batch, limit int) error {
	r.Close()
	r.b, r.records = b, b.Records()
	if b.Codec() == compression.None {
		return nil
	}
	if b.Codec() > compression.Zstd {
		*r = Reader{err: invalid("codec is %d; the known ones are 0 to %d", b.Codec(), compression.Zstd)}
		return r.err
	}
	buf := getBuffer()
	out, err := compression.Decompress((*buf)[:0], b.Codec(), b.Records(), limit)
	if err != nil {
		if errors.Is(err, compression.ErrBomb) {
			reserve(buf, limit)
		}
		putBuffer(buf)
		*r = Reader{err: err}
		return err
	}
	*buf = out
	r.buf, r.records = buf, out
	return nil
}

// ResetInto is Reset with the caller's buffer for the decompressed records.
func (r *Reader) ResetInto(buf []byte, b Batch, limit int) error {
	if b.Codec() == compression.None || b.Codec() > compression.Zstd {
		return r.Reset(b, limit)
	}
	r.Close()
	records, err := compression.Decompress(buf[:0], b.Codec(), b.Records(), limit)
	r.err = err
	if err == nil {
		r.b, r.records = b, records
	}
	return err
}

// Close releases the buffer. It is idempotent.
func (r *Reader) Close() {
	if r.buf != nil {
		putBuffer(r.buf)
	}
	*r = Reader{lastDelta: -1}
}

// Rewind goes back to the first record.
func (r *Reader) Rewind() {
	if r.records == nil {
		return
	}
	r.index, r.pos, r.end, r.lastDelta, r.err = 0, 0, 0, -1, nil
}

// Next returns the next record, or false after the last one. A malformed record yields a
// *RecordError that wraps ErrInvalid. Trailing bytes after the last record yield ErrInvalid.
func (r *Reader) Next() (rec Record, ok bool, err error) {
	if r.err != nil {
		return Record{}, false, r.err
	}
	if r.index >= r.b.count() {
		if r.end != len(r.records) {
			r.err = invalid("%d bytes follow the last record", len(r.records)-r.end)
		}
		return Record{}, false, r.err
	}
	body, at, err := recordBody(r.records, r.end)
	if err == nil {
		err = rec.parse(body)
	}
	if err == nil {
		err = r.check(&rec)
	}
	if err != nil {
		r.err = &RecordError{r.index, err}
		return Record{}, false, r.err
	}
	r.index++
	r.pos, r.end, r.lastDelta = r.end, at+len(body), rec.OffsetDelta
	return rec, true, nil
}

// check validates the offset delta and the headers, which parse does not.
func (r *Reader) check(rec *Record) error {
	if rec.OffsetDelta <= r.lastDelta || rec.OffsetDelta > r.b.LastOffsetDelta() {
		return invalid("its offset delta is %d after %d in a batch that ends at %d",
			rec.OffsetDelta, r.lastDelta, r.b.LastOffsetDelta())
	}
	return rec.Headers.check()
}

// Index returns the zero-based index of the current record in the batch.
func (r *Reader) Index() int { return r.index - 1 }

// Raw returns the encoded current record, including its length varint.
func (r *Reader) Raw() []byte { return r.records[r.pos:r.end:r.end] }

// Pos returns where Raw starts in Records.
func (r *Reader) Pos() int { return r.pos }

// Records returns all records, inflated.
func (r *Reader) Records() []byte { return r.records }

// count is Count, but 0 for the nil batch of a closed Reader.
func (b Batch) count() int {
	if len(b) < HeaderBytes {
		return 0
	}
	return b.Count()
}

// SkipBelow passes over the records whose offset deltas are below delta, without decoding them. It
// does nothing in a batch from which compaction has removed records. Next reports a malformed
// record.
func (r *Reader) SkipBelow(delta int32) {
	if r.err != nil || r.b.count() != int(r.b.LastOffsetDelta())+1 {
		return
	}
	for r.index < min(int(delta), r.b.count()) {
		body, at, err := recordBody(r.records, r.end)
		if err != nil {
			return
		}
		r.index, r.pos, r.end, r.lastDelta = r.index+1, r.end, at+len(body), int32(r.index)
	}
}
