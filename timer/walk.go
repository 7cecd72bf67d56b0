package timer

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
)

// stagedWalk reads the decisions of a staged batch whose CRC was checked.
type stagedWalk struct {
	b     batch.Batch
	spans batch.Spans
	base  Offset
	epoch batch.LeaderEpoch
	gaps  bool // the log was cleaned of some of its records
}

// walkStaged starts a walk.
func walkStaged(b batch.Batch) stagedWalk {
	return stagedWalk{
		b: b, spans: b.Spans(), base: b.BaseOffset(), epoch: b.LeaderEpoch(),
		gaps: b.Count() <= int(b.LastOffsetDelta()),
	}
}

// next returns the entry of the next record; ok is false behind the last.
func (w *stagedWalk) next() (e Entry, d Decision, ok bool, err error) {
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
	e = Entry{
		Key: Key{Due: d.deliverFrom(), Position: Position{
			Epoch: w.epoch, Offset: w.base + Offset(delta),
		}},
		Delta:  delta,
		At:     int32(span.Pos),
		Length: int32(span.Len),
	}
	if d.Flags&FlagDueNow != 0 {
		e.Flags |= EntryDueNow
	}
	if len(d.terms) > 0 && d.terms[0] != termMessageID {
		e.Flags |= EntryTerms
		if has := d.terms[0]; has&termID != 0 {
			e.Flags |= EntryNamed
		}
		if has := d.terms[0]; has&(termCron|termEvery) != 0 {
			e.Flags |= EntryRecurs
		}
	}
	return e, d, true, nil
}

// EachMessageID calls fn for every record of a staged batch that has a message id and is no
// duplicate, with the time of its append. It trusts the batch's bytes: its CRC was checked.
func EachMessageID(b batch.Batch, fn func(id []byte, appended UnixMs) error) error {
	w := walkStaged(b)
	for {
		e, d, ok, err := w.next()
		if err != nil || !ok {
			return err
		}
		if !d.hasMessageID() {
			continue
		}
		terms, err := d.Terms()
		if err == nil {
			err = fn(batch.WithoutQuotes(terms.MessageID), d.Appended)
		}
		if err != nil {
			return fmt.Errorf("staging offset %d: %w", e.Offset, err)
		}
	}
}

// appendEntries appends the entries of a staged batch whose CRC was checked.
func appendEntries(dst []Entry, b batch.Batch) ([]Entry, error) {
	w := walkStaged(b)
	for {
		e, _, ok, err := w.next()
		if err != nil || !ok {
			return dst, err
		}
		dst = append(dst, e)
	}
}
