package timer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// errInterrupted stops a pass midway, as closing the partition does.
var errInterrupted = errors.New("interrupted")

// stageValues stages one batch with a separate delay for each value.
func (w *fixture) stageValues(values []string, waits []UnixMs) {
	w.t.Helper()
	p := plan()
	p.Now = w.s.wall()
	var records []clientRecord
	for i, v := range values {
		w.due[v] = p.Now + waits[i]
		records = append(records, clientRecord{Value: v, Headers: []batch.Header{tsHeader(w.due[v])}})
	}
	b, _, err := staging.Stage(nil, clientBatch(w.t, compression.None, records...), p)
	w.must(err)
	_, _, err = w.staging.Append(b, w.epoch)
	w.must(err)
}

// settleAll settles every delivery below an offset of the partition log.
func (w *fixture) settleAll(to Offset) {
	w.t.Helper()
	for w.s.SettledTo() < to {
		b, _, err := w.s.Settle(to, nil)
		w.must(err)
		if b == nil {
			return
		}
		_, _, err = w.staging.Append(b, w.epoch)
		w.must(err)
		w.idle()
	}
}

// A pass remembers the fully pending segments by end offset. An interrupted pass may have merged
// two of them into a segment with the second one's end offset. If the next pass used the stale
// count, it would keep delivered records but delete their settlements.
func TestInterruptedCleaningLeavesNoStaleCounts(t *testing.T) {
	const long = 100_000
	w := newFixture(t, Options{})
	segment := func(name string, waits ...UnixMs) {
		for i := range 100 {
			wait := UnixMs(1)
			if i < len(waits) {
				wait = waits[i]
			}
			w.stageValues([]string{fmt.Sprintf("%s%d %0400d", name, i, 0)}, []UnixMs{wait})
		}
		w.must(w.staging.Roll())
	}
	segment("a", 100, 200, 200, 200, long)
	segment("b", 100, long, long, long, long)
	segment("c", long, long)
	w.idle()
	w.advance(1)
	w.idle()
	w.clean()
	w.advance(100)
	w.idle()

	segment("d", long) // The pass is interrupted before this run of segments.
	segment("e", long)
	w.idle()
	r, merged := w.cleaning(func() {}), false
	r.Pace = func(int) error {
		for _, s := range w.staging.SealedSegments() {
			merged = merged || s.Base == 0 && s.End == 200
		}
		if merged {
			return errInterrupted
		}
		return nil
	}
	if _, err := w.tryClean(r); !errors.Is(err, errInterrupted) {
		t.Fatalf("the pass has not merged the first two segments: %v", err)
	}
	w.advance(100)
	w.idle()
	w.settleAll(w.partitionLog.End())
	w.clean()
	w.checkIndex()
}

// Between a segment swap and the correction of the index, the bytes at a record's old position may
// resemble the record. This must not be reported as corruption.
func TestStalePositionIsNotCorruption(t *testing.T) {
	w := newFixture(t, Options{})
	w.stageValues([]string{"here"}, []UnixMs{1000})
	w.idle()
	length := int64(w.dump()[0].Length)
	// Build the prefix of a record with that length and offset delta 1.
	lookalike := binary.AppendVarint(nil, length-1)
	lookalike = append(lookalike, 0, 0, 2)
	for shift := range len(lookalike) {
		w := newFixture(t, Options{})
		w.stageValues([]string{
			strings.Repeat("gone", 26), "here",
			strings.Repeat("x", shift) + strings.Repeat(string(lookalike), 60),
		}, []UnixMs{1, 1000, 1000})
		w.idle()
		w.advance(1)
		w.idle()
		w.must(errors.Join(w.staging.Roll(), w.staging.Checkpoint()))
		pending := roaring64.New()
		for _, e := range w.dump() {
			pending.Add(uint64(e.Offset))
		}
		filter := staging.CleanFilter{Pending: pending}
		_, err := w.staging.Rewrite(log.RewriteRequest{
			Choose: func(log.SealedSegment) bool { return true },
			Filter: func(dst []byte, b batch.Batch, floor compaction.MinKeep) ([]byte, error) {
				dst, _, err := filter.Append(dst, b, floor)
				return dst, err
			},
		})
		w.must(err)
		w.advance(1000)
		w.idle()
		w.check()
	}
}

// Each pass appends record states before it frees space. Passes that run out of space must back
// off, or they would fill the disk.
func TestCleaningWithoutSpaceWaits(t *testing.T) {
	w := newFixture(t, Options{})
	for range 50 {
		w.stage(1, 1_000_000_000, 1, 1_000_000_000)
	}
	w.idle()
	w.advance(1)
	w.idle()
	w.disk.Add(vfs.Fault{Op: vfs.OpWrite, Glob: "/p/staging/*.cleaned", Err: vfs.ErrNoSpace})
	tries := func(attempts int, every UnixMs) (n int) {
		for range attempts {
			w.advance(every)
			if _, err := w.tryClean(w.cleaning(func() {})); errors.Is(err, log.ErrNoSpace) {
				n++
			} else {
				w.must(err)
			}
		}
		return n
	}
	if n := tries(40, 15_000); n < 3 || n > 5 { // at 0, 1, 3 and 7 minutes
		t.Errorf("%d passes in ten minutes without space", n)
	}
	w.disk.Clear()
	w.advance(cleanBackoff.Max)
	if res := w.clean(); !res.Done {
		t.Errorf("the pass did not complete although there is space: %+v", res)
	}
	w.check()
	w.checkIndex()
}
