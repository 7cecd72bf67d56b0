package batch

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/compression"
)

// AcceptOptions configure the batch that AcceptMessageIDs writes.
type AcceptOptions struct {
	Codec        compression.Codec // Codec compresses the records.
	Level        compression.Level // Level is the compression level.
	Attributes   int16             // Attributes are bits to set, such as AttrMessageIDs.
	InflateLimit int               // InflateLimit bounds the decompressed size of the input.
	Buffer       []byte            // Buffer receives the result if it fits: see AcceptedBytes.
}

// AcceptedBytes estimates the size of the batch that AcceptMessageIDs returns for b.
func AcceptedBytes(b Batch) int { return len(b) + b.Count()*acceptedBytes }

// AcceptMessageIDs returns a copy of b for the partition log, in which every record with its own
// message ID also has a HeaderMessageAccepted. These records get attrAccepted, so their IDs remain
// in effect when the stored batch is read. added is the growth of the records in bytes, before
// compression. Null message IDs are removed.
//
// Errors: ErrBomb, ErrBadCompression, ErrTooLarge, *RecordError that wraps ErrInvalid.
func AcceptMessageIDs(b Batch, o AcceptOptions) (out Batch, added int, err error) {
	var r Reader
	if err := r.Reset(b, o.InflateLimit); err != nil {
		return nil, 0, err
	}
	defer r.Close()
	capacity := HeaderBytes + len(r.Records()) + b.Count()*acceptedBytes
	if o.Codec == compression.None {
		out = append(slices.Grow(o.Buffer[:0], capacity), b[:HeaderBytes]...)
		if out, err = appendAcceptedRecords(out, &r); err != nil {
			return nil, 0, err
		}
		added = len(out) - HeaderBytes - len(r.Records())
	} else {
		buf := getBuffer()
		defer putBuffer(buf)
		*buf, err = appendAcceptedRecords((*buf)[:0], &r)
		if err != nil {
			return nil, 0, err
		}
		added = len(*buf) - len(r.Records())
		out = append(slices.Grow(o.Buffer[:0], len(b)), b[:HeaderBytes]...)
		if out, err = compression.CompressLevel(out, o.Codec, o.Level, *buf); err != nil {
			return nil, 0, err
		}
	}
	if len(out) > MaxBatchBytes {
		return nil, 0, fmt.Errorf("%w: %d bytes", ErrTooLarge, len(out))
	}
	out.putLength(len(out))
	out.SetAttributes(out.Attributes()&^attrCodecMask | int16(o.Codec) | o.Attributes)
	out.SealCRC()
	return out, added, nil
}

// appendAcceptedRecords appends the records of r to dst, adding accepted headers where needed.
func appendAcceptedRecords(dst []byte, r *Reader) ([]byte, error) {
	var scratch []byte // buffer for forStorage
	for {
		rec, ok, err := r.Next()
		if err != nil || !ok {
			return dst, err
		}
		var digestBuf [2 * digestLetters]byte
		if id, ok := rec.Headers.soleMessageID(); ok {
			dst = appendAcceptedRecord(dst, &rec, digestOf(id).append(digestBuf[:0]))
			continue
		}
		id, ok := rec.OwnMessageID()
		sent := rec.Headers
		rec.Headers, scratch = sent.forStorage(scratch, ok)
		switch {
		case ok:
			dst = appendAcceptedRecord(dst, &rec, sent.appendDigests(digestBuf[:0], id))
		case rec.Headers.Count < sent.Count:
			dst = appendRecordStart(dst, &rec, 0, 0)
		default:
			dst = append(dst, r.Raw()...)
		}
	}
}

// appendAcceptedRecord appends rec with attrAccepted and an accepted header that holds digests. The
// caller has removed any earlier accepted headers.
func appendAcceptedRecord(dst []byte, rec *Record, digests []byte) []byte {
	rec.Attributes |= attrAccepted
	dst = appendRecordStart(dst, rec, 1, 1+len(HeaderMessageAccepted)+BytesLen(digests))
	return appendAccepted(dst, digests)
}

// appendRecordStart appends rec, to which the caller then appends more headers of moreBytes.
func appendRecordStart(dst []byte, rec *Record, more, moreBytes int) []byte {
	headers := rec.Headers.Count + more
	size := 1 + VarlongLen(rec.TimestampDelta) + VarlongLen(int64(rec.OffsetDelta)) +
		BytesLen(rec.Key) + BytesLen(rec.Value) + VarlongLen(int64(headers)) +
		len(rec.Headers.Bytes) + moreBytes
	dst = appendVarint(dst, int32(size))
	dst = append(dst, byte(rec.Attributes))
	dst = binary.AppendVarint(dst, rec.TimestampDelta)
	dst = appendVarint(dst, rec.OffsetDelta)
	dst = AppendBytes(dst, rec.Key)
	dst = AppendBytes(dst, rec.Value)
	dst = appendVarint(dst, int32(headers))
	return append(dst, rec.Headers.Bytes...)
}
