package batch

import (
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
// compression.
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
		if *buf, err = appendAcceptedRecords((*buf)[:0], &r); err != nil {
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
	var scratch []byte // buffer for withoutAccepted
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
		if !ok {
			dst = append(dst, r.Raw()...)
			continue
		}
		digests := rec.Headers.appendDigests(digestBuf[:0], id)
		rec.Headers, scratch = rec.Headers.withoutAccepted(scratch)
		dst = appendAcceptedRecord(dst, &rec, digests)
	}
}

// appendAcceptedRecord appends rec with attrAccepted and an accepted header that holds digests. The
// caller has removed any earlier accepted headers.
func appendAcceptedRecord(dst []byte, rec *Record, digests []byte) []byte {
	headers := rec.Headers.Count + 1
	size := 1 + varlongLen(rec.TimestampDelta) + varlongLen(int64(rec.OffsetDelta)) +
		bytesLen(rec.Key) + bytesLen(rec.Value) + varlongLen(int64(headers)) +
		len(rec.Headers.Bytes) + 1 + len(HeaderMessageAccepted) + bytesLen(digests)
	dst = appendVarint(dst, int32(size))
	dst = append(dst, byte(rec.Attributes|attrAccepted))
	dst = appendVarlong(dst, rec.TimestampDelta)
	dst = appendVarint(dst, rec.OffsetDelta)
	dst = appendBytes(dst, rec.Key)
	dst = appendBytes(dst, rec.Value)
	dst = appendVarint(dst, int32(headers))
	dst = append(dst, rec.Headers.Bytes...)
	return appendAccepted(dst, digests)
}
