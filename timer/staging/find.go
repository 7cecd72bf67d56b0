package staging

import (
	"encoding/binary"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// IsAt says whether the bytes where an entry says that its record lies are that record, as far as
// can be seen without its checksum.
func IsAt(e *entry.Entry, rec []byte) bool {
	n, at := binary.Varint(rec)
	return at > 0 && n == int64(len(rec)-at) && offsetDeltaOf(rec) == e.Delta
}

// offsetDeltaOf returns the offset delta of a record that is given with its length, or -1.
func offsetDeltaOf(rec []byte) int32 {
	_, n := binary.Varint(rec)
	if n <= 0 || len(rec) <= n {
		return -1
	}
	rest := rec[n+1:] // behind the attributes
	if _, n = binary.Varint(rest); n <= 0 {
		return -1
	}
	delta, n := binary.Varint(rest[n:])
	if n <= 0 || delta < 0 || delta > math.MaxInt32 {
		return -1
	}
	return int32(delta)
}

// Finder takes the records of entries out of their staged batch, in the order of their
// offsets.
type Finder struct {
	b       batch.Batch
	spans   batch.Spans
	walking bool // from the first record on that was not where its entry says
}

// NewFinder returns a finder for the records of b.
func NewFinder(b batch.Batch) Finder { return Finder{b: b} }

// SearchRecord returns the bytes of an entry's record, or nil if b has not got it. It does not
// believe where the entry says that they lie.
func SearchRecord(b batch.Batch, e *entry.Entry) []byte {
	f := Finder{b: b, spans: b.Spans(), walking: true}
	return f.Record(e)
}

// Record returns the bytes of an entry's record, or nil if the batch has not got it.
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
