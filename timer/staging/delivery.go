package staging

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"strconv"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file builds and reads deliveries, the copies of due records in the partition log. A position
// identifies a record by leader epoch, staging offset and occurrence. A decision is the header in
// which the leader stores a staged record's action, due time and options. Control headers are the
// chronos-* record headers that the server acts on.

// deliveredInflateMax limits the decompressed size of a delivery batch. The server builds these
// batches itself, and they never exceed the delivery limit or the size of one record.
const deliveredInflateMax = 1 << 30

// DeliveryBuilder converts due staged records into a batch for the partition log. It reuses its
// buffers.
type DeliveryBuilder struct {
	buf     []byte // space for the header, then the uncompressed records
	packed  []byte // compressed form of buf
	scratch []byte // headers of the current record
	count   int
	codec   compression.Codec // codec with which the first record was produced
	base    UnixMs            // base timestamp: the wall-clock delivery time
	max     UnixMs
	// hasJobOptions is set once the batch has a record that share groups must inspect.
	hasJobOptions bool
	hasJobNames   bool // a record has a schedule ID
}

// Reset starts a new batch with delivery time now.
func (d *DeliveryBuilder) Reset(now UnixMs) {
	d.buf = beginBatch(d.buf[:0])
	d.count, d.base, d.max, d.hasJobOptions = 0, now, math.MinInt64, false
	d.hasJobNames = false
}

// Add appends the verified staged record rec, with stamp as its delivery timestamp. options are
// those of dec. It returns false and adds nothing if the batch would exceed limit. The first record
// is always added, even if it is larger.
func (d *DeliveryBuilder) Add(
	rec []byte, dec Decision, options *ScheduleOptions, e entry.Entry, stamp UnixMs, limit int,
) (ok bool, err error) {
	r, _, err := batch.ParseRecord(rec)
	if err != nil {
		return false, err
	}
	dec.Due = dec.DueOf(e)
	timestamp := dec.Timestamp
	if dec.Flags&FlagControl != 0 {
		timestamp = stamp
	}
	if d.count == 0 {
		d.codec = dec.Codec
	}
	before := len(d.buf)
	if err := d.append(r, dec, options, e.Position, timestamp); err != nil {
		return false, err
	}
	if d.count > 0 && len(d.buf) > limit {
		d.buf = d.buf[:before]
		return false, nil
	}
	d.count++
	d.max = max(d.max, timestamp)
	d.hasJobOptions = d.hasJobOptions || options.HasExpire() ||
		options.Recur.Overlap != batch.OverlapAllow
	d.hasJobNames = d.hasJobNames || len(options.JobName()) > 0
	return true, nil
}

// append encodes one delivered record.
func (d *DeliveryBuilder) append(
	r batch.Record, dec Decision, options *ScheduleOptions, p entry.Position, timestamp UnixMs,
) error {
	kept, count, err := d.headers(r, dec, options, p)
	if err != nil {
		return err
	}
	delta := int64(timestamp - d.base)
	n := 1 + batch.VarlongLen(delta) + batch.VarlongLen(int64(d.count)) + batch.BytesLen(r.Key) +
		batch.BytesLen(r.Value) + batch.VarlongLen(int64(count)) + len(kept)
	d.buf = binary.AppendVarint(d.buf, int64(n))
	d.buf = append(d.buf, byte(r.Attributes))
	d.buf = binary.AppendVarint(d.buf, delta)
	d.buf = binary.AppendVarint(d.buf, int64(d.count))
	d.buf = batch.AppendBytes(d.buf, r.Key)
	d.buf = batch.AppendBytes(d.buf, r.Value)
	d.buf = binary.AppendVarint(d.buf, int64(count))
	d.buf = append(d.buf, kept...)
	return nil
}

// headers encodes the headers of a delivered record. The producer's headers come first, except
// those that the server sets and, with FlagControl, the control headers. The server's headers
// follow. The position is always last, where EachDelivered expects it.
func (d *DeliveryBuilder) headers(
	r batch.Record, dec Decision, options *ScheduleOptions, p entry.Position,
) (encoded []byte, count int, err error) {
	out := d.scratch[:0]
	left := r.Headers.Count - 1 // The last header is the decision.
	control := dec.Flags&FlagControl != 0
	messageID := options.MessageID
	if messageID == nil && options.Recur.recurs() {
		// The topic has no deduplication. Mark the message ID as accepted anyway, or a topic to which the
		// runs are forwarded would drop them as duplicates.
		messageID, _ = r.OwnMessageID()
	}
	accepted := messageID != nil
	err = r.EachHeader(func(key, value []byte) bool {
		if left == 0 {
			return false
		}
		left--
		isTimeHeader := len(options.TimeHeader) > 0 && bytes.Equal(key, options.TimeHeader)
		old := accepted && batch.IsAcceptedHeader(key)
		if !isTimeHeader && !old && !dropHeader(key, control) {
			out = batch.AppendBytes(out, key)
			out = batch.AppendBytes(out, value)
			count++
		}
		return true
	})
	if err != nil {
		return nil, 0, err
	}
	if accepted {
		out = batch.AppendAccepted(out, r.Headers, messageID)
		count++
	}
	if control {
		out = appendNumberHeader(out, batch.HeaderScheduledFor, int64(dec.Due))
		out = appendNumberHeader(out, batch.HeaderCreatedAt, int64(dec.Timestamp))
		out, count = appendJobHeaders(out, count+2, options)
	}
	var text [48]byte
	out = appendText(out, batch.HeaderPosition)
	out = batch.AppendBytes(out, p.AppendText(text[:0]))
	d.scratch = out
	return out, count + 1, nil
}

// appendJobHeaders appends the headers that pass schedule options on to share groups, and adds
// their number to count.
func appendJobHeaders(dst []byte, count int, options *ScheduleOptions) ([]byte, int) {
	if id := options.JobName(); len(id) > 0 {
		// An older version may have stored the ID with its quotes.
		dst = batch.AppendBytes(appendText(dst, batch.HeaderJobName), batch.WithoutQuotes(id))
		count++
	}
	if options.HasExpire() {
		dst = appendNumberHeader(dst, batch.HeaderJobDeadline, int64(options.Expire))
		count++
	}
	if policy := options.Recur.Overlap; policy != batch.OverlapAllow {
		dst = appendText(appendText(dst, batch.HeaderJobOverlap), policy.String())
		count++
	}
	return dst, count
}

// dropHeader reports whether a producer's header is omitted from the delivered record.
func dropHeader(key []byte, control bool) bool {
	if batch.IsJobHeader(key) {
		return true
	}
	if !control {
		return string(key) == batch.HeaderPosition
	}
	// Keep the message ID, and the header that marks it as forwarded.
	return batch.ControlNames{NoMessageIDs: true}.Match(key) ||
		batch.IsServerHeader(key) && !batch.IsAcceptedHeader(key)
}

func appendNumberHeader(dst []byte, key string, n int64) []byte {
	var text [20]byte
	dst = appendText(dst, key)
	return batch.AppendBytes(dst, strconv.AppendInt(text[:0], n, 10))
}

func appendText(dst []byte, s string) []byte {
	dst = binary.AppendVarint(dst, int64(len(s)))
	return append(dst, s...)
}

// Codec returns the codec with which the first record was produced.
func (d *DeliveryBuilder) Codec() compression.Codec { return d.codec }

// Build returns the batch, compressed with codec. It is valid until the next reset or build.
func (d *DeliveryBuilder) Build(
	codec compression.Codec, level compression.Level,
) (batch.Batch, error) {
	f := frame{
		attributes:    batch.AttrDelivery,
		count:         d.count,
		baseTimestamp: d.base,
		maxTimestamp:  d.max,
	}
	p := d.buf
	if codec != compression.None {
		packed, err := compression.CompressLevel(beginBatch(d.packed[:0]), codec, level,
			d.buf[batch.HeaderBytes:])
		if err != nil {
			return nil, fmt.Errorf("compress a delivery with %s: %w", codec, err)
		}
		d.packed, p = packed, packed
		f.attributes |= int16(codec)
	}
	if f = f.noProducer(); d.hasJobOptions {
		f.sequence = batch.BuilderOptions{}.WithJobOptions().BaseSequence
	} else if d.hasJobNames {
		f.sequence = batch.BuilderOptions{}.WithJobNames().BaseSequence
	}
	return f.seal(p), nil
}

// Shrink frees buffers larger than keep, so that one huge record does not pin memory.
func (d *DeliveryBuilder) Shrink(keep int) {
	if cap(d.buf) > keep {
		d.buf = nil
	}
	if cap(d.packed) > keep {
		d.packed = nil
	}
}

// Delivered identifies one record of a delivery batch, for recovery and settlement.
type Delivered struct {
	Position entry.Position
	// Due is the value of chronos-scheduled-for. The server sets that header only on records that had
	// control headers. On other records a producer may have set it, so it is only a hint.
	Due    UnixMs
	HasDue bool
	Offset Offset // in the partition log
	ID     []byte // the schedule ID, if any; valid during the call
}

// EachDelivered calls fn for every record of a delivery batch whose CRC was checked. It rejects a
// batch without the delivery attribute, because a producer could have forged its positions.
func EachDelivered(b batch.Batch, fn func(d Delivered) error) error {
	if !b.IsDelivery() {
		return fmt.Errorf("%w: the batch at offset %d is not a delivery batch", entry.ErrBadPosition,
			b.BaseOffset())
	}
	var r batch.Reader
	if err := r.Reset(b, deliveredInflateMax); err != nil {
		return fmt.Errorf("delivered batch at offset %d: %w", b.BaseOffset(), err)
	}
	defer r.Close()
	for {
		rec, ok, err := r.Next()
		if err != nil {
			return fmt.Errorf("delivered batch at offset %d: %w", b.BaseOffset(), err)
		}
		if !ok {
			return nil
		}
		d, err := deliveredOf(rec)
		if err != nil {
			return fmt.Errorf("offset %d: %w", b.BaseOffset()+Offset(rec.OffsetDelta), err)
		}
		d.Offset = b.BaseOffset() + Offset(rec.OffsetDelta)
		if err := fn(d); err != nil {
			return err
		}
	}
}

// deliveredOf reads the position, which is the last header, and the due time and ID before it.
func deliveredOf(rec batch.Record) (d Delivered, err error) {
	var lastKey, lastValue, due []byte
	if err := rec.EachHeader(func(key, value []byte) bool {
		lastKey, lastValue = key, value
		switch string(key) {
		case batch.HeaderScheduledFor:
			due = value
		case batch.HeaderJobName:
			d.ID = value
		}
		return true
	}); err != nil {
		return d, err
	}
	if string(lastKey) != batch.HeaderPosition {
		return d, fmt.Errorf("%w: its last header is %.40q", entry.ErrBadPosition, lastKey)
	}
	d.Position, err = entry.ParsePosition(lastValue)
	if err != nil {
		return d, err
	}
	if ms, err := strconv.ParseInt(string(due), 10, 64); err == nil {
		d.Due, d.HasDue = UnixMs(ms), true
	}
	return d, nil
}
