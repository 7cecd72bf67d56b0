package staging

import (
	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compaction"
)

// This file filters batches for the cleaning of the staging log. A stub is an empty record that
// keeps only an offset, a message ID and an ID of the trail. A batch with both scheduled and
// unscheduled records is split into a staged part for the staging log and a plain part for the
// partition log. A record state is a checkpoint of a pending record that replaces the commands
// about it.

// CleanFilter selects the data that survives a cleaning of the staging log: pending records,
// unexpired message IDs and history, the trail, batches of open transactions, and each producer's
// last batch, even if it becomes empty.
type CleanFilter struct {
	Pending   *roaring64.Bitmap // staging offsets of the pending records
	Producers map[batch.ProducerID]compaction.LastRecord
	// IDsAfter is the expiry cutoff. Message IDs appended after it are kept.
	IDsAfter UnixMs
	// ArchivesFrom is the time from which the archives of history are kept.
	ArchivesFrom UnixMs
	// OpenFrom is the first offset of any open transaction. Transactional batches are kept from there
	// on.
	OpenFrom Offset
	// If HasTrail is set, the marks and the IDs that end jobs are kept from the offset TrailFrom on.
	HasTrail  bool
	TrailFrom Offset
}

func (f *CleanFilter) isInTrail(b batch.Batch) bool {
	return f.HasTrail && b.BaseOffset() >= f.TrailFrom
}

// Remainder describes the part of a batch that a CleanFilter kept.
type Remainder struct {
	Records int  // pending records kept
	Other   bool // other needed data was kept
	Changed bool // the batch was modified or dropped
	// Archived is the number of bytes that were kept for history or for the trail.
	Archived int
}

// Append appends the needed part of b to dst. It has no other side effects.
func (f *CleanFilter) Append(
	dst []byte, b batch.Batch, floor compaction.MinKeep,
) (out []byte, left Remainder, err error) {
	start := len(dst)
	switch b.Kind() {
	case batch.KindStaged:
		dst, left, err = f.appendStaged(dst, b, f.mayLackPlainPart(b))
	case batch.KindMessageIDs:
		if b.Count() > 0 && b.MaxTimestamp() > f.IDsAfter {
			dst, left.Other = append(dst, b...), true
		}
	case batch.KindTransaction:
		if b.BaseOffset() >= f.OpenFrom {
			dst, left.Other = append(dst, b...), true
		}
	case batch.KindSettlement, batch.KindCommand:
		// These batches have been applied, and the record states preserve their effect.
		if IsArchive(b) && b.MaxTimestamp() >= f.ArchivesFrom || HasMarks(b) && f.isInTrail(b) {
			dst, left.Other, left.Archived = append(dst, b...), true, len(b)
		}
	default:
		err = UnknownKind(b)
	}
	if err != nil {
		return dst[:start], left, err
	}
	if last, ok := f.Producers[b.ProducerID()]; ok && b.LastOffset() == last.LastOffset {
		left.Other = true
	}
	if b.IsTransactional() && b.BaseOffset() >= f.OpenFrom {
		left.Other = true // The header shows how much of an open transaction was released.
	}
	if len(dst) == start && (left.Other || floor != compaction.Nothing) {
		dst = batch.AppendEmpty(dst, b)
	}
	left.Changed = len(dst)-start != len(b)
	return dst, left, nil
}

// mayLackPlainPart reports whether b is a split batch whose plain part may still be missing from
// the partition log, because its producer has sent nothing since. The batch must then continue to
// show which records were staged.
func (f *CleanFilter) mayLackPlainPart(b batch.Batch) bool {
	last, ok := f.Producers[b.ProducerID()]
	return ok && b.IsSplit() && b.LastOffset() == last.LastOffset
}

// appendStaged appends a staged batch reduced to the needed records. Pending records are copied
// unchanged, because each has its own checksum. If all is set, every other record leaves a stub.
func (f *CleanFilter) appendStaged(dst []byte, b batch.Batch, all bool) ([]byte, Remainder, error) {
	var left Remainder
	start, count := len(dst), 0
	dst = append(dst, b[:batch.HeaderBytes]...)
	w := Walk(b)
	for {
		e, d, ok, err := w.Next()
		if err != nil {
			return dst, left, err
		}
		if !ok {
			break
		}
		raw, before := b[e.At:e.At+e.Length], len(dst)
		if f.Pending.Contains(uint64(e.Offset)) {
			dst = append(dst, raw...)
			left.Records++
			count++
			continue
		}
		kept, keepsMessageID := noOptions, all || d.hasMessageID() && d.Appended > f.IDsAfter
		if f.isInTrail(b) {
			if kept, err = d.endsJobs(); err != nil {
				return dst, left, err
			}
		}
		if kept.isNone() && !keepsMessageID {
			continue
		}
		if dst, err = appendStub(dst, raw, &d, kept, keepsMessageID); err != nil {
			return dst, left, err
		}
		left.Other = true
		if !keepsMessageID {
			left.Archived += len(dst) - before
		}
		count++
	}
	if count == 0 {
		return dst[:start], left, nil
	}
	resealFrame(dst[start:], count)
	return dst, left, nil
}

// appendStub appends the stub of a record that is no longer pending: an empty ActionDrop record
// with its append time and some options.
func appendStub(
	dst, raw []byte, d *Decision, kept ScheduleOptions, keepsMessageID bool,
) ([]byte, error) {
	if d.Action == ActionDrop {
		return append(dst, raw...), nil // The record is already dropped, for example by an earlier pass.
	}
	rec, _, err := batch.ParseRecord(raw)
	if err != nil {
		return dst, err
	}
	bare, stub, err := stubWith(rec, d, kept, keepsMessageID)
	if err != nil {
		return dst, err
	}
	return appendStaged(dst, bare, &stub), nil
}

// stubOf returns an empty ActionDrop record that preserves the message ID and append time of rec.
func stubOf(rec batch.Record, d *Decision) (bare batch.Record, id Decision, err error) {
	return stubWith(rec, d, noOptions, true)
}

func stubWith(
	rec batch.Record, d *Decision, kept ScheduleOptions, keepsMessageID bool,
) (bare batch.Record, stub Decision, err error) {
	options, err := d.Options()
	if err != nil {
		return bare, stub, err
	}
	if keepsMessageID {
		kept.MessageID = options.MessageID
	}
	stub = Decision{
		Action: ActionDrop, Codec: d.Codec, Appended: d.Appended, Due: d.Appended, Timestamp: d.Timestamp,
	}
	bare = batch.Record{TimestampDelta: rec.TimestampDelta, OffsetDelta: rec.OffsetDelta}
	err = stub.setOptions(kept)
	return bare, stub, err
}
