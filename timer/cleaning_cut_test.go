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

// errCutOff ends a pass in its midst, as a partition does that is closed.
var errCutOff = errors.New("cut off")

// stageValues stages one batch in which each value has a wait of its own.
func (w *world) stageValues(values []string, waits []UnixMs) {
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
func (w *world) settleAll(to Offset) {
	w.t.Helper()
	for w.s.SettledTo() < to {
		b, _, err := w.s.Settle(to)
		w.must(err)
		if b == nil {
			return
		}
		_, _, err = w.staging.Append(b, w.epoch)
		w.must(err)
		w.idle()
	}
}

// A pass notes which segments have pending records only, by where they end. One that is cut off has
// perhaps merged two of them into one that ends where the second did: the next pass must not take
// the old note for it, or it would leave settled records and take away what says that they are.
func TestACutOffPassLeavesNoNotes(t *testing.T) {
	const long = 100_000
	w := newWorld(t, Options{})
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

	segment("d", long) // another group, before which the pass is cut off
	segment("e", long)
	w.idle()
	r, merged := w.cleaning(func() {}), false
	r.Pace = func(int) error {
		for _, s := range w.staging.SealedSegments() {
			merged = merged || s.Base == 0 && s.End == 200
		}
		if merged {
			return errCutOff
		}
		return nil
	}
	if _, err := w.tryClean(r); !errors.Is(err, errCutOff) {
		t.Fatalf("the pass has not merged the first two segments: %v", err)
	}
	w.advance(100)
	w.idle()
	w.settleAll(w.visible.End())
	w.clean()
	w.checkIndex()
}

// Between the swap of a segment and the correction of the index, other bytes may lie where a record
// was, and look like it at first sight. That is no damage.
func TestOtherBytesLookLikeTheRecord(t *testing.T) {
	w := newWorld(t, Options{})
	w.stageValues([]string{"here"}, []UnixMs{1000})
	w.idle()
	length := int64(w.dump()[0].Length)
	// What a record of that length begins with, whose offset delta is 1.
	likeness := binary.AppendVarint(nil, length-1)
	likeness = append(likeness, 0, 0, 2)
	for shift := range len(likeness) {
		w := newWorld(t, Options{})
		w.stageValues([]string{
			strings.Repeat("gone", 26), "here",
			strings.Repeat("x", shift) + strings.Repeat(string(likeness), 60),
		}, []UnixMs{1, 1000, 1000})
		w.idle()
		w.advance(1)
		w.idle()
		w.must(errors.Join(w.staging.Roll(), w.staging.Checkpoint()))
		pending := roaring64.New()
		for _, e := range w.dump() {
			pending.Add(uint64(e.Offset))
		}
		thin := staging.CleanFilter{Pending: pending}
		_, err := w.staging.Rewrite(log.RewriteRequest{
			Choose: func(log.SealedSegment) bool { return true },
			Filter: func(dst []byte, b batch.Batch, floor compaction.Floor) ([]byte, error) {
				dst, _, err := thin.Append(dst, b, floor)
				return dst, err
			},
		})
		w.must(err)
		w.advance(1000)
		w.idle()
		w.check()
	}
}

// Each pass says again what it is about to take away. Where it then finds no space, the next one must
// not come at once, or they would fill the disk.
func TestCleaningWithoutSpaceWaits(t *testing.T) {
	w := newWorld(t, Options{})
	for range 50 {
		w.stage(1, 1_000_000_000, 1, 1_000_000_000)
	}
	w.idle()
	w.advance(1)
	w.idle()
	w.disk.Add(vfs.Fault{Op: vfs.OpWrite, Glob: "/p/staging/*.cleaned", Err: vfs.ErrNoSpace})
	tries := func(looks int, every UnixMs) (n int) {
		for range looks {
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
	w.advance(cleanRetryMaxMs)
	if res := w.clean(); !res.Done {
		t.Errorf("with space there is no pass: %+v", res)
	}
	w.check()
	w.checkIndex()
}
