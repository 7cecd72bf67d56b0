package log

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// visibleBytes returns the batches from the log's start on.
func visibleBytes(t *testing.T, l *Log) (all []byte) {
	t.Helper()
	err := l.Batches(l.Start(), l.End(), func(b batch.Batch) error { all = append(all, b...); return nil })
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// wantErased erases the head, and checks that the log then has only one header besides the visible batches.
func wantErased(t *testing.T, what string, l *Log, visible []byte) {
	t.Helper()
	if res, err := l.EraseHead(l.End(), nil); err != nil || res.Stale {
		t.Fatalf("%s: %+v, %v", what, res, err)
	}
	if !bytes.Equal(visibleBytes(t, l), visible) || l.Size() != int64(len(visible)+batch.HeaderBytes) {
		t.Fatalf("%s: the log has %d bytes, or other batches than the %d visible bytes", what, l.Size(), len(visible))
	}
	if hasHead, err := l.SealHead(l.End(), 0); hasHead || err != nil || l.GapsBelow() > l.Start() {
		t.Fatalf("%s: head %v, gaps below %d, %v", what, hasHead, l.GapsBelow(), err)
	}
}

func mustAdvanceStart(t *testing.T, l *Log, to Offset) {
	t.Helper()
	if err := l.AdvanceStart(to); err != nil {
		t.Fatal(err)
	}
}

func TestEraseHeadKeepsTheVisibleBytes(t *testing.T) {
	l, crash, _, o := swapLog(t, 1)
	for _, start := range []Offset{1, 2, 9, 14, 22} {
		mustAdvanceStart(t, l, start)
		visible := visibleBytes(t, l)
		wantErased(t, fmt.Sprint("start ", start), l, visible)
		mustClose(t, l)
		verifyClean(t, crash, o)
		l = mustOpen(t, o)
		wantErased(t, fmt.Sprint("opened at ", start), l, visible)
	}
	mustClose(t, l)
}

func TestEraseHeadCrashedAtEveryOperation(t *testing.T) {
	const start = 7
	l, _, faulty, _ := swapLog(t, 1)
	mustAdvanceStart(t, l, start)
	visible, before := visibleBytes(t, l), faulty.Ops(vfs.OpAny)
	if _, err := l.EraseHead(start, nil); err != nil {
		t.Fatal(err)
	}
	ops := int(faulty.Ops(vfs.OpAny) - before)
	for nth := 1; nth <= ops; nth += seeds.Stride() {
		for _, keep := range []float64{0, 0.5, 1} {
			l, crash, faulty, o := swapLog(t, 1)
			mustAdvanceStart(t, l, start)
			visibleBytes(t, l)
			faulty.Add(vfs.Fault{Nth: nth, Times: 1, Before: func(string) {
				o.FS = crash.Crash(keep, rand.New(rand.NewPCG(uint64(nth), 7)))
			}})
			what := fmt.Sprintf("operation %d of %d, %v kept", nth, ops, keep)
			if _, err := l.EraseHead(start, nil); err == nil && nth < ops {
				t.Fatalf("%s: the crash caused no error", what)
			}
			l = mustOpen(t, o)
			wantErased(t, what, l, visible)
			mustClose(t, l)
		}
	}
}

// A compacted batch is patched only if something of it is left. These batches are not compacted.
func TestAHoleBehindAnErasedHeadIsPatched(t *testing.T) {
	batches := inEpochs(t, 1, 1, 1, 1, 1)
	l := replicaOf(t, vfs.NewCrash(1), batches...)
	mustAdvanceStart(t, l, 2)
	if hasHead, err := l.SealHead(2, l.Size()); !hasHead || err != nil {
		t.Fatalf("head %v, %v", hasHead, err)
	}
	if res, err := l.EraseHead(2, nil); !res.Stale || err != nil {
		t.Fatalf("before a checkpoint: %+v, %v", res, err)
	}
	if err := l.CheckpointTo(l.End()); err != nil {
		t.Fatal(err)
	}
	overwriteFirstSegment(t, l.Stored(), len(batches[0])-1, 0xff) // Deleted bytes may be corrupt.
	wantErased(t, "erased", l, slices.Concat(batches[2:]...))
	intact := firstSegmentOf(t, l.Stored())
	overwriteFirstSegment(t, l.Stored(), batch.HeaderBytes, make([]byte, 2*len(batches[0]))...)
	err := repairFrom(t, l.Stored(), replicaOf(t, vfs.NewCrash(1), batches...))
	if err != nil || !bytes.Equal(firstSegmentOf(t, l.Stored()), intact) {
		t.Errorf("the repair is wrong: %v", err)
	}
}
