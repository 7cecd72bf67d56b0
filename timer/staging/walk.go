package staging

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file iterates over staged batches. A decision is the header in which the leader stores a
// staged record's action, due time and options.

// Walker reads the decisions of a staged batch whose CRC was checked.
type Walker struct {
	b     batch.Batch
	spans batch.Spans
	base  Offset
	epoch batch.LeaderEpoch
	gaps  bool // cleaning has removed records from the batch
}

// Walk returns a Walker positioned before the first record of b.
func Walk(b batch.Batch) Walker {
	return Walker{
		b: b, spans: b.Spans(), base: b.BaseOffset(), epoch: b.LeaderEpoch(),
		gaps: b.Count() <= int(b.LastOffsetDelta()),
	}
}

// Next returns the index entry and decision of the next record. ok is false at the end of the
// batch.
func (w *Walker) Next() (e entry.Entry, d Decision, ok bool, err error) {
	span, more := w.spans.Next()
	if !more {
		if err := w.spans.Err(); err != nil {
			return e, d, false, fmt.Errorf("staged batch at offset %d: %w", w.base, err)
		}
		return e, d, false, nil
	}
	d, err = decisionOf(w.b[span.Pos:span.End()])
	if err != nil {
		return e, d, false, fmt.Errorf("record %d of the staged batch at offset %d: %w", span.Index,
			w.base, err)
	}
	delta := int32(span.Index)
	if w.gaps {
		if delta = offsetDeltaOf(w.b[span.Pos:span.End()]); delta < 0 {
			return e, d, false, fmt.Errorf("%w: record %d of the staged batch at offset %d has no offset",
				ErrBadDecision, span.Index, w.base)
		}
	}
	e = entry.Entry{
		Due:   d.DeliverFrom(),
		Epoch: w.epoch, Offset: w.base + Offset(delta),
		Delta:  delta,
		At:     int32(span.Pos),
		Length: int32(span.Len),
	}
	if d.Flags&FlagDueNow != 0 {
		e.Flags |= entry.DueNow
	}
	if d.Flags&FlagPaused != 0 {
		e.Flags |= entry.Paused
	}
	if len(d.options) > 0 && (d.options[0] != optMessageID || d.version == decisionVersionControls) {
		e.Flags |= entry.HasOptions
		if has := d.options[0]; has&optID != 0 {
			e.Flags |= entry.HasID
		}
		if has := d.options[0]; has&(optCron|optEvery) != 0 {
			e.Flags |= entry.Recurs
		}
	}
	return e, d, true, nil
}

// EachMessageID calls fn with the message ID and append time of every record in a staged batch that
// has an ID and is not a duplicate. The batch's CRC must have been checked.
func EachMessageID(b batch.Batch, fn func(id []byte, appended UnixMs) error) error {
	w := Walk(b)
	for {
		e, d, ok, err := w.Next()
		if err != nil || !ok {
			return err
		}
		if !d.hasMessageID() {
			continue
		}
		options, err := d.Options()
		if err == nil {
			err = fn(batch.WithoutQuotes(options.MessageID), d.Appended)
		}
		if err != nil {
			return fmt.Errorf("staging offset %d: %w", e.Offset, err)
		}
	}
}

// AppendEntries appends the entries of a staged batch whose CRC was checked. Facts have none.
func AppendEntries(dst []entry.Entry, b batch.Batch) ([]entry.Entry, error) {
	w := Walk(b)
	for {
		e, d, ok, err := w.Next()
		if err != nil || !ok {
			return dst, err
		}
		if d.Action != ActionKeep {
			dst = append(dst, e)
		}
	}
}
