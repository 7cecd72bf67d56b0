package batch

import (
	"encoding/binary"
	"math"

	"github.com/chronosdb/chronosdb/log/compression"
)

// HeaderBytes is the size of a batch header, and so of the smallest batch.
const HeaderBytes = 61

// MaxBatchBytes is the largest batch that the length field can hold.
const MaxBatchBytes = math.MaxInt32

// The byte positions of the header's fields.
const (
	posBaseOffset      = 0
	posLength          = 8
	posLeaderEpoch     = 12
	posMagic           = 16
	posCRC             = 17
	posAttributes      = 21
	posLastOffsetDelta = 23
	posBaseTimestamp   = 27
	posMaxTimestamp    = 35
	posProducerID      = 43
	posProducerEpoch   = 51
	posBaseSequence    = 53
	posCount           = 57

	// lengthPrefixBytes is the size of the base offset and length fields, which the length excludes.
	lengthPrefixBytes = 12

	magicV2 = 2
)

// Batch is one complete record batch. Its methods require at least HeaderBytes bytes, which Next,
// CheckFromClient and CheckStored guarantee. Setters write in place, and document whether they
// invalidate the CRC.
type Batch []byte

// BaseOffset returns the offset of the first record.
func (b Batch) BaseOffset() Offset {
	return Offset(binary.BigEndian.Uint64(b[posBaseOffset:]))
}

// SetBaseOffset sets the offset of the first record. The CRC does not cover it.
func (b Batch) SetBaseOffset(o Offset) {
	binary.BigEndian.PutUint64(b[posBaseOffset:], uint64(o))
}

// Length returns the total size of the batch according to its length field. In a corrupt batch it
// may be negative or below HeaderBytes.
func (b Batch) Length() int {
	return lengthPrefixBytes + int(int32(binary.BigEndian.Uint32(b[posLength:])))
}

// LeaderEpoch returns the epoch of the leader that appended the batch.
func (b Batch) LeaderEpoch() LeaderEpoch {
	return LeaderEpoch(binary.BigEndian.Uint32(b[posLeaderEpoch:]))
}

// SetLeaderEpoch sets the partition leader epoch. The CRC does not cover it.
func (b Batch) SetLeaderEpoch(e LeaderEpoch) {
	binary.BigEndian.PutUint32(b[posLeaderEpoch:], uint32(e))
}

// Magic returns the format version, which is 2 in all batches of this package.
func (b Batch) Magic() int8 { return int8(b[posMagic]) }

// Attributes returns all attribute bits.
func (b Batch) Attributes() int16 {
	return int16(binary.BigEndian.Uint16(b[posAttributes:]))
}

// SetAttributes replaces all attribute bits. The caller must then call SealCRC.
func (b Batch) SetAttributes(a int16) {
	binary.BigEndian.PutUint16(b[posAttributes:], uint16(a))
}

// Codec returns the compression codec of the records. Values above Zstd are invalid.
func (b Batch) Codec() compression.Codec {
	return compression.Codec(b.Attributes() & attrCodecMask)
}

// TimestampType returns CreateTime or LogAppendTime.
func (b Batch) TimestampType() TimestampType {
	if b.Attributes()&attrLogAppendTime != 0 {
		return LogAppendTime
	}
	return CreateTime
}

// IsTransactional reports whether the batch belongs to a transaction.
func (b Batch) IsTransactional() bool { return b.Attributes()&AttrTransactional != 0 }

// IsControl reports whether the batch is a transaction marker.
func (b Batch) IsControl() bool { return b.Attributes()&attrControl != 0 }

// IsDelivery reports whether the scheduler delivered the batch (AttrDelivery).
func (b Batch) IsDelivery() bool { return b.Attributes()&AttrDelivery != 0 }

// HasMessageIDs reports whether a batch in a partition log contains accepted message IDs
// (AttrMessageIDs).
func (b Batch) HasMessageIDs() bool { return b.Attributes()&AttrMessageIDs != 0 }

// IsSplit reports whether a staged or txn-staged batch is part of a produced batch whose other
// records are in the partition log (AttrSplit).
func (b Batch) IsSplit() bool { return b.Attributes()&AttrSplit != 0 }

// Supersedes reports whether a staged batch cancels or replaces pending records in other partitions
// (AttrSupersedes).
func (b Batch) Supersedes() bool { return b.Attributes()&AttrSupersedes != 0 }

// Kind returns the type of a batch in a staging log.
func (b Batch) Kind() Kind { return KindOf(b.Attributes()) }

// LastOffsetDelta returns the last record's offset minus the base offset.
func (b Batch) LastOffsetDelta() int32 {
	return int32(binary.BigEndian.Uint32(b[posLastOffsetDelta:]))
}

// LastOffset returns the offset of the last record.
func (b Batch) LastOffset() Offset { return b.BaseOffset() + Offset(b.LastOffsetDelta()) }

// BaseTimestamp returns the time that the records' timestamp deltas count from.
func (b Batch) BaseTimestamp() UnixMs {
	return UnixMs(binary.BigEndian.Uint64(b[posBaseTimestamp:]))
}

// MaxTimestamp returns the maximum timestamp that the header declares. ControlSummary has the
// actual maximum of the records.
func (b Batch) MaxTimestamp() UnixMs {
	return UnixMs(binary.BigEndian.Uint64(b[posMaxTimestamp:]))
}

// SetMaxTimestamp sets the header's maximum timestamp. The caller must then call SealCRC.
func (b Batch) SetMaxTimestamp(t UnixMs) {
	binary.BigEndian.PutUint64(b[posMaxTimestamp:], uint64(t))
}

// SetLogAppendTime makes now the timestamp of every record, as
// message.timestamp.type=LogAppendTime asks for, and computes the CRC again.
func (b Batch) SetLogAppendTime(now UnixMs) {
	b.SetAttributes(b.Attributes() | attrLogAppendTime)
	b.SetMaxTimestamp(now)
	b.SealCRC()
}

// ProducerID returns the idempotent producer, or NoProducerID.
func (b Batch) ProducerID() ProducerID {
	return ProducerID(binary.BigEndian.Uint64(b[posProducerID:]))
}

// ProducerEpoch returns the producer's epoch, or NoProducerEpoch.
func (b Batch) ProducerEpoch() ProducerEpoch {
	return ProducerEpoch(binary.BigEndian.Uint16(b[posProducerEpoch:]))
}

// BaseSequence returns the first record's sequence, or NoSequence.
func (b Batch) BaseSequence() Sequence {
	return Sequence(binary.BigEndian.Uint32(b[posBaseSequence:]))
}

// LastSequence returns the last record's sequence, which wraps from 2^31-1 to 0, or
// NoSequence when the batch has none.
func (b Batch) LastSequence() Sequence {
	first := b.BaseSequence()
	if first < 0 {
		return NoSequence
	}
	return first.Add(b.LastOffsetDelta())
}

// Unfinished converts the sequence of the first record that a piece of a split batch does not cover
// to the base sequence of that piece, and back. The piece's is negative, so that a replay does not
// take it for the end of its batch.
func (s Sequence) Unfinished() Sequence { return ^s }

// Count returns the number of records, as the header says.
func (b Batch) Count() int {
	return int(int32(binary.BigEndian.Uint32(b[posCount:])))
}

// Records returns the bytes after the header: the records, compressed with Codec.
func (b Batch) Records() []byte { return b[HeaderBytes:] }

// Timestamp returns the timestamp of a record of this batch: the batch's MaxTimestamp under
// LogAppendTime, and otherwise the producer's timestamp.
func (b Batch) Timestamp(r Record) UnixMs {
	if b.TimestampType() == LogAppendTime {
		return b.MaxTimestamp()
	}
	return b.BaseTimestamp() + UnixMs(r.TimestampDelta)
}
