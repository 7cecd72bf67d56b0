package staging

import (
	"fmt"
	"strconv"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// isPlain says whether a record is only to be shown: it asks for no time, and cancels nothing.
func (d *Decision) isPlain() bool { return d.Action == ActionDeliver && d.Flags&FlagControl == 0 }

// isShowable says whether a record is due at its append, and asks for nothing else.
func (d *Decision) isShowable() bool {
	return d.Action == ActionDeliver && d.Flags&FlagDueNow != 0 && len(d.terms) == 0
}

// appendShown appends what a staged batch has of a record that its plain part shows: it gives the
// record its position.
func appendShown(dst []byte, rec batch.Record, d *Decision) []byte {
	shown := Decision{
		Action: ActionDrop, Flags: FlagControl | FlagDueNow, Codec: d.Codec,
		Appended: d.Appended, Due: d.Due, Timestamp: d.Timestamp,
	}
	bare := batch.Record{TimestampDelta: rec.TimestampDelta, OffsetDelta: rec.OffsetDelta}
	return appendStaged(dst, bare, &shown)
}

// isElsewhere says whether the plain part has the record of a decision.
func (d *Decision) isElsewhere(kind batch.Kind) bool {
	if d.Action != ActionDrop {
		return false
	}
	if kind == batch.KindTransaction {
		return d.hasMessageID() // which is txn-staged, and nothing else
	}
	return d.Flags&FlagDueNow != 0
}

// Plain returns the records of a batch that go to the partition log at once: those that staged, the
// batch that Stage has made of it, leaves there. It is src itself if they are all. Of those that
// were due then, it makes deliveries.
func Plain(src, staged batch.Batch, inflateLimit int) (batch.Batch, error) {
	goes, shown := make([]bool, src.Count()), map[int]shownRecord{}
	left := len(goes)
	w := Walk(staged)
	for {
		e, d, ok, err := w.Next()
		if err != nil {
			return nil, err
		}
		if !ok {
			break
		}
		if int(e.Delta) >= len(goes) {
			return nil, fmt.Errorf("%w: it has %d records, not those that were held", batch.ErrInvalid,
				len(goes))
		}
		switch {
		case !d.isElsewhere(staged.Kind()):
			goes[e.Delta] = true
			left--
		case staged.Kind() == batch.KindStaged:
			shown[int(e.Delta)] = shownRecord{e.Position, d}
		}
	}
	if left == len(goes) && len(shown) == 0 {
		return src, nil
	}
	return without(src, goes, shown, inflateLimit)
}

// shownRecord is a delivery in the plain part of a batch.
type shownRecord struct {
	entry.Position
	Decision
}

// deliver makes the delivery of a record. Its timestamp is the time at which it was accepted as
// due: the clock may have stepped back since.
func (r *shownRecord) deliver(f *batch.RecordFields) {
	number := func(n UnixMs) []byte { return strconv.AppendInt(nil, int64(n), 10) }
	f.TimestampMs = r.Appended
	f.Drop = func(name []byte) bool { return dropHeader(name, true) }
	f.Headers = []batch.Header{
		{Key: batch.HeaderScheduledFor, Value: number(r.Due)},
		{Key: batch.HeaderCreatedAt, Value: number(r.Timestamp)},
		{Key: batch.HeaderPosition, Value: r.AppendText(nil)},
	}
}

// without builds a batch of the records of src that do not go.
func without(
	src batch.Batch, goes []bool, shown map[int]shownRecord, inflateLimit int,
) (batch.Batch, error) {
	r, err := batch.NewReader(src, inflateLimit)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	b := batch.NewBuilder(batch.BuilderOptions{
		Codec: src.Codec(), Attributes: src.Attributes(), BaseTimestamp: src.BaseTimestamp(),
		ProducerID: src.ProducerID(), ProducerEpoch: src.ProducerEpoch(),
		BaseSequence: src.BaseSequence(),
	})
	for {
		rec, ok, err := r.Next()
		if err != nil {
			return nil, err
		}
		if !ok {
			return b.Build(nil)
		}
		if goes[r.Index()] {
			continue
		}
		f := batch.RecordFields{
			Attributes: rec.Attributes, TimestampMs: src.Timestamp(rec),
			Key: rec.Key, Value: rec.Value, RawHeaders: rec.Headers,
		}
		if one, ok := shown[r.Index()]; ok {
			one.deliver(&f)
		}
		if err = b.Append(f); err != nil {
			return nil, err
		}
	}
}
