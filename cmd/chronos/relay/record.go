package relay

import (
	"bytes"
	"errors"
	"hash/crc32"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
)

const (
	// inflatedBytesMax limits one batch of the source after decompression.
	inflatedBytesMax = 1 << 30
	// recordOverhead is the memory of a record apart from its content.
	recordOverhead = 160
)

// record is one offset of the source. Its slices point into a fetch response.
type record struct {
	key, value       []byte
	headers          batch.RawHeaders
	timestamp        batch.UnixMs
	offset           int64
	partition, epoch int32
	target           int32 // the partition, once it is assigned
	codec            compression.Codec
	// isSkipped is set for a marker, an aborted record and an absent one, which only move the mark.
	isSkipped, isAbsent bool
	// isLast is set if the source had no later committed record at the time of the fetch.
	isLast bool
	// hasAppendTime is set if the timestamp comes from the source's broker.
	hasAppendTime, endsBatch bool
}

func (r *record) size() int {
	return len(r.key) + len(r.value) + len(r.headers.Bytes) + recordOverhead
}

// hasID reports whether r sets or cancels a schedule ID.
func (r *record) hasID() (has bool) {
	// The batch's reader has checked the headers.
	_ = r.headers.Each(func(name, _ []byte) bool {
		has = bytes.EqualFold(name, []byte(batch.HeaderScheduleID)) ||
			bytes.EqualFold(name, []byte(batch.HeaderScheduleCancel))
		return !has
	})
	return has && !r.isSkipped
}

// mark returns the mark of a partition that is copied up to and including r.
func (r *record) mark() mark {
	m := mark{Next: r.offset + 1, Epoch: r.epoch}
	if !r.isAbsent {
		m.Sum = uint32(r.timestamp)
		for _, part := range [][]byte{r.key, r.value, r.headers.Bytes} {
			m.Sum = crc32.Update(m.Sum, crc32.IEEETable, part)
		}
	}
	return m
}

// rejected returns r as the rejected topic stores it. That topic could refuse or obey the original
// timestamp and header names, so they change.
func (r record) rejected(source string, reason error, now batch.UnixMs) *record {
	var h batch.RawHeaders
	add := func(name string, value []byte) bool {
		h.Bytes, h.Count = batch.AppendBytes(batch.AppendBytes(h.Bytes, []byte(name)), value), h.Count+1
		return true
	}
	add("relay-reason", []byte(reason.Error()))
	add("relay-topic", []byte(source))
	add("relay-partition", strconv.AppendInt(nil, int64(r.partition), 10))
	add("relay-offset", strconv.AppendInt(nil, r.offset, 10))
	add("relay-timestamp", strconv.AppendInt(nil, int64(r.timestamp), 10))
	// The batch's reader has checked the headers.
	_ = r.headers.Each(func(name, value []byte) bool { return add("original-"+string(name), value) })
	r.headers, r.timestamp, r.hasAppendTime = h, now, false
	return &r
}

// decode visits the offsets in one partition of a read_committed fetch.
func decode(p *kmsg.FetchResponseTopicPartition, visit func(record) error) error {
	aborted := map[batch.ProducerID][]int64{} // the first offsets of transactions, until their markers
	for _, t := range p.AbortedTransactions {
		id := batch.ProducerID(t.ProducerID)
		aborted[id] = append(aborted[id], t.FirstOffset)
	}
	for rest := p.RecordBatches; len(rest) > 0; {
		b, after, err := batch.Next(rest)
		if errors.Is(err, batch.ErrShort) {
			return nil // Kafka cuts a response at its size limit.
		} else if err != nil {
			return err
		}
		if err := batch.CheckStored(b); err != nil {
			return err
		}
		hasBegun := func(first int64) bool { return first <= int64(b.LastOffset()) }
		isAborted := b.IsTransactional() && slices.ContainsFunc(aborted[b.ProducerID()], hasBegun)
		if b.IsControl() && isAborted {
			aborted[b.ProducerID()] = slices.DeleteFunc(aborted[b.ProducerID()], hasBegun)
		}
		if err := decodeBatch(p, b, isAborted || b.IsControl(), visit); err != nil {
			return err
		}
		rest = after
	}
	return nil
}

func decodeBatch(
	p *kmsg.FetchResponseTopicPartition, b batch.Batch, isSkipped bool, visit func(record) error,
) error {
	r := record{
		partition: p.Partition, epoch: int32(b.LeaderEpoch()), codec: b.Codec(), isSkipped: isSkipped,
		offset: -1, timestamp: b.MaxTimestamp(), isLast: int64(b.LastOffset())+1 >= p.LastStableOffset,
		hasAppendTime: b.TimestampType() == batch.LogAppendTime,
	}
	var reader batch.Reader
	if err := reader.Reset(b, inflatedBytesMax); err != nil && b.Count() > 0 {
		return err
	}
	defer reader.Close()
	var inflated []byte
	if b.Codec() != compression.None { // The reader's buffer is reused, and may be far larger.
		inflated = slices.Clone(reader.Records())
	}
	for range b.Count() {
		next, _, err := reader.Next()
		if err == nil && inflated != nil {
			next, _, err = batch.ParseRecord(inflated[reader.Pos():])
		}
		if err != nil {
			return err
		}
		r.key, r.value, r.headers, r.timestamp = next.Key, next.Value, next.Headers, b.Timestamp(next)
		r.offset = int64(b.BaseOffset()) + int64(next.OffsetDelta)
		r.endsBatch = r.offset == int64(b.LastOffset())
		if err := visit(r); err != nil {
			return err
		}
	}
	if r.offset == int64(b.LastOffset()) {
		return nil
	}
	r.offset, r.isSkipped, r.isAbsent = int64(b.LastOffset()), true, true // Compaction has removed it.
	r.endsBatch = true
	return visit(r)
}
