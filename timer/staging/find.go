package staging

import (
	"encoding/binary"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// IsAt reports whether rec, read at e's byte position, has the length and offset delta of e's
// record. It does not verify the checksum.
func IsAt(e *entry.Entry, rec []byte) bool {
	n, at := binary.Varint(rec)
	return at > 0 && n == int64(len(rec)-at) && offsetDeltaOf(rec) == e.Delta
}

// offsetDeltaOf returns the offset delta of a length-prefixed record, or -1 if it is malformed.
func offsetDeltaOf(rec []byte) int32 {
	_, n := binary.Varint(rec)
	if n <= 0 || len(rec) <= n {
		return -1
	}
	rest := rec[n+1:] // Skip the attributes.
	if _, n = binary.Varint(rest); n <= 0 {
		return -1
	}
	delta, n := binary.Varint(rest[n:])
	if n <= 0 || delta < 0 || delta > math.MaxInt32 {
		return -1
	}
	return int32(delta)
}

// Finder extracts the records of index entries from their staged batch, even if cleaning has
// relocated them. Entries must be requested in offset order.
type Finder struct {
	b       batch.Batch
	spans   batch.Spans
	walking bool // a byte position was stale, so the finder scans the batch
}

// NewFinder returns a finder for the records of b.
func NewFinder(b batch.Batch) Finder { return Finder{b: b} }

// SearchRecord scans b for e's record, ignoring e's byte position. It returns nil if the record is
// missing.
func SearchRecord(b batch.Batch, e *entry.Entry) []byte {
	f := Finder{b: b, spans: b.Spans(), walking: true}
	return f.Record(e)
}

// Record returns the bytes of e's record, or nil if it is not in the batch.
func (f *Finder) Record(e *entry.Entry) []byte {
	if f.b.Kind() != batch.KindStaged || f.b.BaseOffset() != e.Base() || f.b.LeaderEpoch() != e.Epoch {
		return nil
	}
	from, to := int(e.At), int(e.At)+int(e.Length)
	if !f.walking && from >= batch.HeaderBytes && to <= len(f.b) {
		if rec := f.b[from:to]; IsAt(e, rec) {
			return rec
		}
	}
	if !f.walking {
		f.spans, f.walking = f.b.Spans(), true
	}
	for {
		span, ok := f.spans.Next()
		if !ok {
			return nil
		}
		rec := f.b[span.Pos:span.End()]
		if delta := offsetDeltaOf(rec); delta == e.Delta {
			return rec
		} else if delta > e.Delta {
			return nil
		}
	}
}
