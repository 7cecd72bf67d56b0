package dispatch

import (
	"fmt"
	"iter"
	"math"
	"slices"
	"sync"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/batch"
)

const (
	// InflatedBytesMax limits the decompressed size of a stored batch.
	InflatedBytesMax = 256 << 20
	// thinBytesMin is the smallest batch that is worth rewriting with only the acquired records.
	thinBytesMin = 16 << 10
)

// Batches yields the complete batches in p, which is the result of a log read.
func Batches(p []byte) iter.Seq[batch.Batch] {
	return func(yield func(batch.Batch) bool) {
		for b, rest, err := batch.Next(p); err == nil && yield(b); {
			b, rest, err = batch.Next(rest)
		}
	}
}

// EachRecord calls f for each record of a stored batch. The record is valid only during the call.
func EachRecord(b batch.Batch, f func(offset batch.Offset, r batch.Record)) error {
	return eachRecordIn(b, b.BaseOffset(), math.MaxInt64, f)
}

// eachRecordIn is EachRecord for the offsets from first, which lies within b, up to end.
func eachRecordIn(
	b batch.Batch, first, end batch.Offset, f func(batch.Offset, batch.Record),
) error {
	var reader batch.Reader
	err := reader.Reset(b, InflatedBytesMax)
	defer reader.Close()
	if err == nil {
		reader.SkipBelow(int32(first - b.BaseOffset()))
	}
	for ok := err == nil; ok; {
		var r batch.Record
		r, ok, err = reader.Next()
		offset := b.BaseOffset() + batch.Offset(r.OffsetDelta)
		if ok = ok && offset < end; ok && offset >= first {
			f(offset, r)
		}
	}
	if err != nil {
		return fmt.Errorf("batch at offset %d: %w", b.BaseOffset(), err)
	}
	return nil
}

// batchEnd returns the offset after the last batch in p.
func batchEnd(p []byte) (end batch.Offset) {
	for b := range Batches(p) {
		end = b.LastOffset() + 1
	}
	return end
}

// offerOf lists the deliverable records in the batches p, which are the result of a read. It
// omits transaction markers, aborted records and offsets removed by compaction, so that members do
// not have to acknowledge them as gaps. It also omits records that were redriven from a dead-letter
// topic for another group. If p is empty, compaction has removed all records in the read's range.
func offerOf(p []byte, read readPlan, aborted []Aborted, group string) (ledger.Offer, error) {
	o := ledger.Offer{From: read.from, End: read.end, Inspection: read.inspection}
	tags := tagger{o: &o, read: read}
	for b := range Batches(p) {
		o.End = b.LastOffset() + 1
		in := slices.IndexFunc(aborted, func(t Aborted) bool {
			return b.IsTransactional() && t.ProducerID == b.ProducerID() && t.First < o.End
		})
		if in >= 0 && b.IsControl() {
			aborted = slices.Delete(aborted, in, in+1)
		}
		if in >= 0 || b.IsControl() || b.Count() == 0 {
			continue
		}
		run := ledger.Run{First: b.BaseOffset(), Last: b.LastOffset(), IsAnonymous: !b.MayHaveJobNames()}
		if b.Count() == int(b.LastOffsetDelta())+1 && !b.HasJobOptions() {
			o.Runs = append(o.Runs, run)
			if err := tags.addBatch(b); err != nil {
				return o, err
			}
		} else if err := EachRecord(b, func(offset batch.Offset, r batch.Record) {
			if deadletter.IsForOtherGroup(b, r, group) {
				return
			}
			if offset >= read.from {
				tags.add(b, offset, r)
			}
			if n := len(o.Runs) - 1; n >= 0 && !o.Runs[n].EndsBatch && o.Runs[n].Last+1 == offset {
				o.Runs[n].Last++
			} else {
				run.First, run.Last = offset, offset
				o.Runs = append(o.Runs, run)
			}
		}); err != nil {
			return o, err
		}
		if len(o.Runs) > 0 {
			o.Runs[len(o.Runs)-1].EndsBatch = true
		}
	}
	return o, tags.err
}

// JobRuns returns the offsets in the batches p that are jobs for a group. See offerOf.
func JobRuns(p []byte, aborted []Aborted, group string) ([]ledger.Run, error) {
	o, err := offerOf(p, readPlan{}, aborted, group)
	return o.Runs, err
}

// keepAcquired removes the batches without acquired records from buffer[start:]. Clients skip the
// unacquired records in the remaining batches. A large batch of which at most half is acquired is
// rewritten without the other records, so that a member that fetches one record at a time does not
// receive the whole batch each time.
func keepAcquired(buffer []byte, start int, acquired []ledger.Range) []byte {
	end := start
	for b := range Batches(buffer[start:]) {
		for len(acquired) > 0 && acquired[0].Last < b.BaseOffset() {
			acquired = acquired[1:]
		}
		records := 0
		for i := 0; i < len(acquired) && acquired[i].First <= b.LastOffset(); i++ {
			records += int(min(acquired[i].Last, b.LastOffset())-max(acquired[i].First, b.BaseOffset())) + 1
		}
		switch {
		case records == 0:
		case 2*records <= b.Count() && len(b) >= thinBytesMin:
			end += thin(buffer[end:], b, acquired)
		case &buffer[end] == &b[0]:
			end += len(b)
		default:
			end += copy(buffer[end:], b)
		}
	}
	return buffer[:end]
}

// Keep reduces the batches p to about the records at some ascending offsets. It overwrites p.
func Keep(p []byte, offsets []batch.Offset) []byte {
	ranges := make([]ledger.Range, len(offsets))
	for i, at := range offsets {
		ranges[i].First, ranges[i].Last = at, at
	}
	return keepAcquired(p, 0, ranges)
}

// thinScratch holds the reusable buffers of thin.
type thinScratch struct {
	batch.Pruner
	out []byte
}

var thinPool = sync.Pool{New: func() any { return new(thinScratch) }}

// thin copies the acquired records of b to dst as one batch, and returns its size. It copies b
// unchanged if the rewrite fails or saves no space. dst may overlap b.
func thin(dst []byte, b batch.Batch, acquired []ledger.Range) int {
	t := thinPool.Get().(*thinScratch)
	defer thinPool.Put(t)
	var reader batch.Reader
	err := reader.Reset(b, InflatedBytesMax)
	defer reader.Close()
	if err == nil {
		base, last := b.BaseOffset(), min(acquired[len(acquired)-1].Last, b.LastOffset())
		horizon, _ := b.DeleteHorizon()
		reader.SkipBelow(int32(max(acquired[0].First-base, 0)))
		t.out, err = t.AppendFunc(t.out[:0], &reader, int32(last-base), func(delta int32) bool {
			offset := base + batch.Offset(delta)
			for acquired[0].Last < offset {
				acquired = acquired[1:]
			}
			return acquired[0].First <= offset
		}, horizon)
	}
	if err != nil || len(t.out) >= len(b) {
		return copy(dst, b)
	}
	return copy(dst, t.out)
}
