package batch

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/compression"
)

// BuilderOptions are the header fields of a new batch. The zero value has producer ID 0, which is a
// valid ID; use NoProducer for a batch without a producer.
type BuilderOptions struct {
	Codec         compression.Codec // Codec compresses the records.
	Attributes    int16             // Attributes are the non-codec bits, such as AttrDelivery.
	BaseOffset    Offset            // BaseOffset is 0 unless the log offset is already known.
	LeaderEpoch   LeaderEpoch       // LeaderEpoch is overwritten on append.
	BaseTimestamp UnixMs            // BaseTimestamp is the base of the timestamp deltas.
	ProducerID    ProducerID        // ProducerID may be NoProducerID.
	ProducerEpoch ProducerEpoch     // ProducerEpoch may be NoProducerEpoch.
	BaseSequence  Sequence          // BaseSequence may be NoSequence.
}

// NoProducer returns o for a batch that belongs to no idempotent producer.
func (o BuilderOptions) NoProducer() BuilderOptions {
	o.ProducerID, o.ProducerEpoch, o.BaseSequence = NoProducerID, NoProducerEpoch, NoSequence
	return o
}

// RecordFields are a record to be appended to a Builder. All slices are copied.
type RecordFields struct {
	// Attributes is kept as it is; Kafka defines no bits.
	Attributes int8
	// TimestampMs is the record's absolute time.
	TimestampMs UnixMs
	// Key and Value are nil for null.
	Key, Value []byte
	// RawHeaders are encoded headers copied from another record. They are not decoded if Drop is nil.
	RawHeaders RawHeaders
	// Drop says which of the RawHeaders to leave out, by name; nil keeps all. A
	// function that captures nothing costs no allocation.
	Drop func(name []byte) bool
	// Headers follow the RawHeaders. The last header's value ends the record, so a fixed-size value
	// can be located from the record's end.
	Headers []Header
}

// Builder builds one batch, record by record. Reset keeps its memory, so a reused Builder allocates
// only to grow.
type Builder struct {
	o       BuilderOptions
	buf     []byte // buf is the uncompressed batch so far: space for a header, then records.
	kept    []byte // kept is the buffer of filterHeaders.
	count   int
	maxTime UnixMs
}

// builderBytes is a Builder's initial capacity. It fits a small record, such as a committed offset.
const builderBytes = 256

// NewBuilder returns an empty Builder.
func NewBuilder(o BuilderOptions) *Builder {
	b := new(Builder)
	b.Reset(o)
	return b
}

// Reset empties the Builder for another batch and keeps its memory.
func (b *Builder) Reset(o BuilderOptions) {
	if b.buf == nil {
		b.buf = make([]byte, HeaderBytes, builderBytes)
	}
	b.o, b.buf, b.count, b.maxTime = o, b.buf[:HeaderBytes], 0, NoTimestamp
}

// Len returns the uncompressed size of the batch so far, including its header. In an uncompressed
// batch, the values before and after an Append delimit that record.
func (b *Builder) Len() int { return len(b.buf) }

// Count returns the number of records so far.
func (b *Builder) Count() int { return b.count }

// Append adds a record. It returns ErrTooLarge if the batch would exceed MaxBatchBytes, and
// ErrInvalid if it decodes RawHeaders and finds them malformed. An error leaves the Builder
// unchanged.
func (b *Builder) Append(f RecordFields) error {
	raw, err := b.filterHeaders(f)
	if err != nil {
		return err
	}
	delta := int64(f.TimestampMs - b.o.BaseTimestamp)
	headers := raw.Count + len(f.Headers)
	size := 1 + VarlongLen(delta) + VarlongLen(int64(b.count)) + BytesLen(f.Key) +
		BytesLen(f.Value) + VarlongLen(int64(headers)) + len(raw.Bytes)
	for i := range f.Headers {
		h := &f.Headers[i]
		size += VarlongLen(int64(len(h.Key))) + len(h.Key) + BytesLen(h.Value)
	}
	if size > MaxBatchBytes-maxVarintBytes-len(b.buf) {
		return fmt.Errorf("%w: adding %d bytes to %d exceeds the format's limit of %d",
			ErrTooLarge, size, len(b.buf), MaxBatchBytes)
	}
	p := slices.Grow(b.buf, size+maxVarintBytes)
	p = appendVarint(p, int32(size))
	p = append(p, byte(f.Attributes))
	p = binary.AppendVarint(p, delta)
	p = appendVarint(p, int32(b.count))
	p = AppendBytes(p, f.Key)
	p = AppendBytes(p, f.Value)
	p = appendVarint(p, int32(headers))
	p = append(p, raw.Bytes...)
	for i := range f.Headers {
		h := &f.Headers[i]
		p = appendVarint(p, int32(len(h.Key)))
		p = append(p, h.Key...)
		p = AppendBytes(p, h.Value)
	}
	if b.count == 0 || f.TimestampMs > b.maxTime {
		b.maxTime = f.TimestampMs
	}
	b.buf, b.count = p, b.count+1
	return nil
}

// filterHeaders returns f.RawHeaders without the headers that f.Drop selects. The result is valid
// until the next call.
func (b *Builder) filterHeaders(f RecordFields) (RawHeaders, error) {
	h := f.RawHeaders
	if f.Drop == nil || h.Count == 0 {
		return h, nil
	}
	kept := RawHeaders{Bytes: b.kept[:0]}
	at := 0
	for i := range h.Count {
		key, _, next := headerAt(h.Bytes, at)
		if next < 0 {
			return RawHeaders{}, invalid("header %d of %d is malformed", i, h.Count)
		}
		if !f.Drop(key) {
			kept.Bytes = append(kept.Bytes, h.Bytes[at:next]...)
			kept.Count++
		}
		at = next
	}
	b.kept = kept.Bytes
	return kept, nil
}

// Build appends the finished batch to dst and returns the part that is the batch. The
// Builder stays as it is, so that more records can follow. A batch without records is
// an ErrInvalid: clients loop on empty batches.
func (b *Builder) Build(dst []byte) (Batch, error) {
	if b.count == 0 {
		return nil, invalid("a batch needs a record")
	}
	start := len(dst)
	if b.o.Codec == compression.None {
		dst = append(dst, b.buf...)
	} else {
		dst = append(dst, b.buf[:HeaderBytes]...)
		var err error
		if dst, err = compression.Compress(dst, b.o.Codec, b.buf[HeaderBytes:]); err != nil {
			return nil, err
		}
	}
	out := Batch(dst[start:len(dst):len(dst)])
	if len(out) > MaxBatchBytes {
		return nil, fmt.Errorf("%w: %d bytes", ErrTooLarge, len(out))
	}
	b.putHeader(out)
	return out, nil
}

// putHeader writes all fields of the header of a batch whose records are in place.
func (b *Builder) putHeader(out Batch) {
	o := b.o
	out.SetBaseOffset(o.BaseOffset)
	out.putLength(len(out))
	out.SetLeaderEpoch(o.LeaderEpoch)
	out[posMagic] = magicV2
	out.SetAttributes(o.Attributes&^attrCodecMask | int16(o.Codec))
	binary.BigEndian.PutUint32(out[posLastOffsetDelta:], uint32(b.count-1))
	binary.BigEndian.PutUint64(out[posBaseTimestamp:], uint64(o.BaseTimestamp))
	out.SetMaxTimestamp(b.maxTime)
	binary.BigEndian.PutUint64(out[posProducerID:], uint64(o.ProducerID))
	binary.BigEndian.PutUint16(out[posProducerEpoch:], uint16(o.ProducerEpoch))
	binary.BigEndian.PutUint32(out[posBaseSequence:], uint32(o.BaseSequence))
	binary.BigEndian.PutUint32(out[posCount:], uint32(b.count))
	out.SealCRC()
}

// BytesLen returns the number of bytes that AppendBytes appends for p.
func BytesLen(p []byte) int {
	if p == nil {
		return 1
	}
	return VarlongLen(int64(len(p))) + len(p)
}

// AppendBytes appends p with a length prefix, which is -1 for nil.
func AppendBytes(dst, p []byte) []byte {
	if p == nil {
		return append(dst, 1)
	}
	dst = appendVarint(dst, int32(len(p)))
	return append(dst, p...)
}
