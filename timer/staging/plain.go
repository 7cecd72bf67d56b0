package staging

import (
	"fmt"
	"strconv"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file builds the plain part of a batch. A stub is an empty staged record that stands for a
// record of the plain part. A batch with both scheduled and unscheduled records is split into a
// staged part for the staging log and a plain part for the partition log.

// isPlain reports whether the record is an ordinary one that is neither scheduled nor a
// cancellation.
func (d *Decision) isPlain() bool { return d.Action == ActionDeliver && d.Flags&FlagControl == 0 }

// wasDue reports whether the record was due when it was accepted. Unlike FlagDueNow, that holds in
// a transaction too.
func (d *Decision) wasDue() bool { return d.Action == ActionDeliver && d.Due <= d.Appended }

// canInline reports whether the record is already due and has no schedule options, so that it can
// be delivered in the plain part of its batch.
func (d *Decision) canInline() bool {
	return d.Action == ActionDeliver && d.Flags&FlagDueNow != 0 && len(d.options) == 0
}

// appendInlineStub appends a stub for a record that is delivered in the plain part. The stub's
// staging offset gives the delivery its position.
func appendInlineStub(dst []byte, rec batch.Record, d *Decision) []byte {
	stub := Decision{
		Action: ActionDrop, Flags: FlagControl | FlagDueNow, Codec: d.Codec,
		Appended: d.Appended, Due: d.Due, Timestamp: d.Timestamp,
	}
	bare := batch.Record{TimestampDelta: rec.TimestampDelta, OffsetDelta: rec.OffsetDelta}
	return appendStaged(dst, bare, &stub)
}

// isInPlainPart reports whether d belongs to a stub whose record goes to the plain part.
func (d *Decision) isInPlainPart(kind batch.Kind) bool {
	if d.Action != ActionDrop {
		return false
	}
	if kind == batch.KindTransaction {
		return d.hasMessageID() // Only the record's message ID is txn-staged.
	}
	return d.Flags&FlagDueNow != 0
}

// Plain returns the plain part of src, which is the batch of records that go directly to the
// partition log. staged is the result of Stage for src. Records inlined by Plan.InlineDue are
// converted to deliveries. If no record is removed or converted, Plain returns src itself.
func Plain(src, staged batch.Batch, inflateLimit int) (batch.Batch, error) {
	pieces, err := PlainPieces(src, staged, []int{0, src.Count()}, inflateLimit)
	if err != nil {
		return nil, err
	}
	return pieces[0], nil
}

// PlainPieces is like Plain, but returns a batch for each range between two of the given record
// indexes. Only the last has the base sequence of src. See batch.Sequence.Unfinished.
func PlainPieces(src, staged batch.Batch, bounds []int, inflateLimit int) ([]batch.Batch, error) {
	isStaged, inline := make([]bool, src.Count()), map[int]inlineRecord{}
	left := len(isStaged)
	w := Walk(staged)
	for {
		e, d, ok, err := w.Next()
		if err != nil {
			return nil, err
		}
		if !ok {
			break
		}
		if int(e.Delta) >= len(isStaged) {
			return nil, fmt.Errorf("%w: its %d records do not match the batch that was already staged",
				batch.ErrInvalid,
				len(isStaged))
		}
		switch {
		case !d.isInPlainPart(staged.Kind()):
			isStaged[e.Delta] = true
			left--
		case staged.Kind() == batch.KindStaged:
			inline[int(e.Delta)] = inlineRecord{e.Position, d}
		}
	}
	if left == len(isStaged) && len(inline) == 0 {
		return []batch.Batch{src}, nil
	}
	return buildPlain(src, isStaged, inline, bounds, inflateLimit)
}

// inlineRecord is a delivery in the plain part of a batch.
type inlineRecord struct {
	entry.Position
	Decision
}

// deliver converts f to a delivery. It uses the append time as the timestamp, because the record
// was due then and the clock may have stepped back since.
func (r *inlineRecord) deliver(f *batch.RecordFields) {
	number := func(n UnixMs) []byte { return strconv.AppendInt(nil, int64(n), 10) }
	f.TimestampMs = r.Appended
	f.Drop = func(name []byte) bool { return dropHeader(name, true) }
	f.Headers = []batch.Header{
		{Key: batch.HeaderScheduledFor, Value: number(r.Due)},
		{Key: batch.HeaderCreatedAt, Value: number(r.Timestamp)},
		{Key: batch.HeaderPosition, Value: r.AppendText(nil)},
	}
}

// buildPlain builds the batches of the records of src that are not staged.
func buildPlain(
	src batch.Batch, isStaged []bool, inline map[int]inlineRecord, bounds []int, inflateLimit int,
) (pieces []batch.Batch, _ error) {
	r, err := batch.NewReader(src, inflateLimit)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	index := 0
	for i, end := range bounds[1:] {
		sequence := src.BaseSequence()
		if src.ProducerID() >= 0 && i+2 < len(bounds) {
			sequence = sequence.Add(int32(end)).Unfinished()
		}
		b := batch.NewBuilder(batch.BuilderOptions{
			Codec: src.Codec(), Attributes: src.Attributes(), BaseTimestamp: src.BaseTimestamp(),
			ProducerID: src.ProducerID(), ProducerEpoch: src.ProducerEpoch(), BaseSequence: sequence,
		})
		for ; index < end; index++ {
			rec, ok, err := r.Next()
			if err != nil {
				return nil, err
			}
			if !ok || isStaged[index] || index < bounds[0] {
				continue
			}
			f := batch.RecordFields{
				Attributes: rec.Attributes, TimestampMs: src.Timestamp(rec),
				Key: rec.Key, Value: rec.Value, RawHeaders: rec.Headers,
			}
			if one, ok := inline[index]; ok {
				one.deliver(&f)
			}
			if err = b.Append(f); err != nil {
				return nil, err
			}
		}
		piece, err := b.Build(nil)
		if err != nil {
			return nil, err
		}
		pieces = append(pieces, piece)
	}
	return pieces, nil
}
