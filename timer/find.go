package timer

import (
	"encoding/binary"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
)

// isAt says whether the bytes where an entry says that its record lies are that record, as far as
// can be seen without its checksum.
func isAt(e *Entry, rec []byte) bool {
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

// recordFinder takes the records of entries out of their staged batch, in the order of their
// offsets.
type recordFinder struct {
	b       batch.Batch
	spans   batch.Spans
	walking bool // from the first record on that was not where its entry says
}

// newRecordFinder returns a finder for the records of b.
func newRecordFinder(b batch.Batch) recordFinder { return recordFinder{b: b} }

// SearchRecord returns the bytes of an entry's record, or nil if b has not got it. It does not
// believe where the entry says that they lie.
func SearchRecord(b batch.Batch, e *Entry) []byte {
	f := recordFinder{b: b, spans: b.Spans(), walking: true}
	return f.record(e)
}

// record returns the bytes of an entry's record, or nil if the batch has not got it.
func (f *recordFinder) record(e *Entry) []byte {
	if f.b.Kind() != batch.KindStaged || f.b.BaseOffset() != e.base() || f.b.LeaderEpoch() != e.Epoch {
		return nil
	}
	from, to := int(e.At), int(e.At)+int(e.Length)
	if !f.walking && from >= batch.HeaderBytes && to <= len(f.b) {
		if rec := f.b[from:to]; isAt(e, rec) {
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
