package batch

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log/compression"
)

// DeleteHorizon returns the time from which compaction may remove the batch's tombstones or
// transaction marker (KIP-534). ok is false until compaction sets it.
func (b Batch) DeleteHorizon() (t UnixMs, ok bool) {
	if b.Attributes()&attrDeleteHorizon == 0 {
		return NoTimestamp, false
	}
	return b.BaseTimestamp(), true
}

// Pruner rewrites a batch with only the records that compaction retains. It reuses its buffer
// between batches, up to maxPooledBytes.
type Pruner struct {
	records []byte // the retained records, uncompressed
}

// Append appends r's batch to dst with only the records whose index is true in keep. At least one
// record must be retained. Offsets, sequences, producer, leader epoch, codec and attribute bits are
// preserved, so the batch keeps its last offset. The base timestamp becomes horizon, or the first
// retained record's timestamp if horizon is NoTimestamp. The maximum timestamp is recomputed. This
// matches Kafka's MemoryRecords.buildRetainedRecordsInto.
//
// Append rewinds r and reads it to the end.
func (t *Pruner) Append(dst []byte, r *Reader, keep []bool, horizon UnixMs) ([]byte, error) {
	r.Rewind()
	return t.AppendFunc(dst, r, math.MaxInt32, func(int32) bool { return keep[r.Index()] }, horizon)
}

// AppendFunc is like Append, but selects the records by their offset deltas. It reads from r's
// current position, and stops after lastDelta.
func (t *Pruner) AppendFunc(
	dst []byte, r *Reader, lastDelta int32, keep func(offsetDelta int32) bool, horizon UnixMs,
) ([]byte, error) {
	b := r.b
	base, maxTime, count := horizon, NoTimestamp, 0
	t.records = t.records[:0]
	for {
		rec, ok, err := r.Next()
		if err != nil {
			return dst, err
		}
		if !ok || rec.OffsetDelta > lastDelta {
			break
		}
		if !keep(rec.OffsetDelta) {
			continue
		}
		at := b.Timestamp(rec)
		if count == 0 && horizon == NoTimestamp {
			base = at
		}
		t.records = appendWithDelta(t.records, r.Raw(), int64(at-base))
		maxTime = max(maxTime, at)
		count++
	}
	if count == 0 {
		return dst, invalid("no record is retained")
	}
	if b.TimestampType() == LogAppendTime {
		maxTime = b.MaxTimestamp()
	}
	start := len(dst)
	pruned, err := compression.Compress(append(dst, b[:HeaderBytes]...), b.Codec(), t.records)
	if err != nil {
		return dst, err
	}
	out := Batch(pruned[start:])
	if len(out) > MaxBatchBytes {
		return dst, fmt.Errorf("%w: %d bytes", ErrTooLarge, len(out))
	}
	attributes := b.Attributes() &^ attrDeleteHorizon
	if horizon != NoTimestamp {
		attributes |= attrDeleteHorizon
	}
	out.putPrunedHeader(attributes, base, maxTime, count)
	if cap(t.records) > maxPooledBytes {
		t.records = nil
	}
	return pruned, nil
}

// AppendEmpty appends the header of b to dst as a batch without records. Compaction uses it when
// only the batch's last sequence, epoch or offset is still needed.
func AppendEmpty(dst []byte, b Batch) []byte {
	start := len(dst)
	dst = append(dst, b[:HeaderBytes]...)
	attributes := b.Attributes() &^ (attrCodecMask | attrDeleteHorizon)
	Batch(dst[start:]).putPrunedHeader(attributes, NoTimestamp, b.MaxTimestamp(), 0)
	return dst
}

// putPrunedHeader updates the header fields that removing records changes, including the CRC.
func (b Batch) putPrunedHeader(attributes int16, base, maxTime UnixMs, count int) {
	b.putLength(len(b))
	b.SetAttributes(attributes)
	binary.BigEndian.PutUint64(b[posBaseTimestamp:], uint64(base))
	b.SetMaxTimestamp(maxTime)
	binary.BigEndian.PutUint32(b[posCount:], uint32(count))
	b.SealCRC()
}

// appendWithDelta appends the valid, length-prefixed record raw with a new timestamp delta.
func appendWithDelta(dst, raw []byte, delta int64) []byte {
	_, body := varint(raw, 0)
	_, rest := varlong(raw, body+1)
	dst = appendVarint(dst, int32(1+VarlongLen(delta)+len(raw)-rest))
	dst = append(dst, raw[body])
	dst = binary.AppendVarint(dst, delta)
	return append(dst, raw[rest:]...)
}
