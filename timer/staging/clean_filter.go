package staging

import (
	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compaction"
)

// CleanFilter leaves of the batches of a staging log what is still needed: records that are
// pending, message ids that count, and the last batch of each producer, without records if need be.
type CleanFilter struct {
	Pending   *roaring64.Bitmap // staging offsets
	Producers map[batch.ProducerID]compaction.LastRecord
	// IDsAfter: a message id counts if it was appended later.
	IDsAfter UnixMs
	// OpenFrom: what belongs to a transaction is needed from there on.
	OpenFrom Offset
}

// Remainder says what was left of a batch.
type Remainder struct {
	Records int  // pending ones
	Other   bool // and something else that is needed
	Changed bool // it is not as it was
}

// Append appends to dst what is left of a batch. It is pure but for its result.
func (t *CleanFilter) Append(
	dst []byte, b batch.Batch, floor compaction.Floor,
) (out []byte, left Remainder, err error) {
	start := len(dst)
	switch b.Kind() {
	case batch.KindStaged:
		dst, left, err = t.appendStaged(dst, b, t.mayLack(b))
	case batch.KindMessageIDs:
		if b.Count() > 0 && b.MaxTimestamp() > t.IDsAfter {
			dst, left.Other = append(dst, b...), true
		}
	case batch.KindTransaction:
		if b.BaseOffset() >= t.OpenFrom {
			dst, left.Other = append(dst, b...), true
		}
	case batch.KindSettlement, batch.KindCommand:
		// All that they say has been taken in, and what must be known of it was said again.
	default:
		err = UnknownKind(b)
	}
	if err != nil {
		return dst[:start], left, err
	}
	if last, ok := t.Producers[b.ProducerID()]; ok && b.LastOffset() == last.LastOffset {
		left.Other = true
	}
	if b.IsTransactional() && b.BaseOffset() >= t.OpenFrom {
		left.Other = true // Its header tells how much of an open transaction was released.
	}
	if len(dst) == start && (left.Other || floor != compaction.Nothing) {
		dst = batch.AppendEmpty(dst, b)
	}
	left.Changed = len(dst)-start != len(b)
	return dst, left, nil
}

// mayLack says whether the plain part of a staged batch may still be to come: its producer has sent
// nothing since. Then the batch must go on saying which records are not in that part.
func (t *CleanFilter) mayLack(b batch.Batch) bool {
	last, ok := t.Producers[b.ProducerID()]
	return ok && b.IsParted() && b.LastOffset() == last.LastOffset
}

// appendStaged appends a staged batch with the records that are needed. Their bytes stay, as each
// has a checksum of its own. With all, a trace is left of the others.
func (t *CleanFilter) appendStaged(dst []byte, b batch.Batch, all bool) ([]byte, Remainder, error) {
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
		switch {
		case t.Pending.Contains(uint64(e.Offset)):
			dst = append(dst, b[e.At:e.At+e.Length]...)
			left.Records++
		case all, d.hasMessageID() && d.Appended > t.IDsAfter:
			if dst, err = appendSpent(dst, b[e.At:e.At+e.Length], &d); err != nil {
				return dst, left, err
			}
			left.Other = true
		default:
			continue
		}
		count++
	}
	if count == 0 {
		return dst[:start], left, nil
	}
	resealFrame(dst[start:], count)
	return dst, left, nil
}

// appendSpent appends what is left of a record that does not wait any more, and whose message id
// still counts: a record that is dropped, with the id and the time of its append.
func appendSpent(dst, raw []byte, d *Decision) ([]byte, error) {
	if d.Action == ActionDrop {
		return append(dst, raw...), nil // by an earlier pass
	}
	rec, _, err := batch.ParseRecord(raw)
	if err != nil {
		return dst, err
	}
	bare, id, err := spent(rec, d)
	if err != nil {
		return dst, err
	}
	return appendStaged(dst, bare, &id), nil
}

// spent returns a record that has nothing but the message id of another one: it is dropped.
func spent(rec batch.Record, d *Decision) (bare batch.Record, id Decision, err error) {
	terms, err := d.Terms()
	if err != nil {
		return bare, id, err
	}
	kept := noTerms
	kept.MessageID = terms.MessageID
	id = Decision{
		Action: ActionDrop, Codec: d.Codec, Appended: d.Appended, Due: d.Appended, Timestamp: d.Timestamp,
	}
	bare = batch.Record{TimestampDelta: rec.TimestampDelta, OffsetDelta: rec.OffsetDelta}
	return bare, id, id.setTerms(kept)
}
