package timer

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// busy returns a history in which every kind of record waits, and has been through things that only
// the staging log says.
func busy(t *testing.T) *tale {
	tl := newTale(t, 11)
	for i := range 60 {
		if i == 25 { // a crash may leave the index as it is now
			tl.must(tl.s.Checkpoint(true))
		}
		switch tl.rng.IntN(6) {
		case 0, 1:
			tl.write()
		case 2:
			tl.orderRecord()
		case 3:
			tl.settle()
		default:
			tl.advance(UnixMs(tl.rng.IntN(200)))
			tl.commit()
			tl.runOnce()
		}
		tl.hear()
	}
	tl.idle()
	return tl
}

// TestCleaningCrashedAtEveryOperation cuts the power at each file operation of a pass in turn. The
// index that a start comes to is the one that is made anew from the logs, and all goes on as if
// nothing had been.
func TestCleaningCrashedAtEveryOperation(t *testing.T) {
	keeps := []float64{0, 0.5, 1}
	n, shifting, missed := 0, 0, 0
	// The index works beside a pass, so that some have fewer operations than others.
	for try := 0; missed < 2*len(keeps); try++ {
		tl := busy(t)
		nth, keep := try/len(keeps)+1, keeps[try%len(keeps)]
		if !tl.cleanCut(nth, keep, rand.New(rand.NewPCG(uint64(try), 1))) {
			missed++
			tl.close()
			continue
		}
		n, missed = n+1, 0
		if !tl.found.Relocation.IsNone() {
			shifting++
		}
		tl.afterCrash()
		tl.idle()
		tl.checkIndex()
		if n%2 == 0 {
			tl.rebuild()
		} else {
			tl.clean()
		}
		tl.latestMs = tl.now() + 10_000
		tl.rest()
		tl.close()
		if t.Failed() {
			t.Fatalf("operation %d, %v kept", nth, keep)
		}
	}
	t.Logf("%d cuts, %d of them while the index was being corrected", n, shifting)
	if n < 150 || shifting < 10 {
		t.Error("too little was cut off")
	}
}

// TestCleaningAfterAnError lets each file operation of a pass fail once for want of a file handle or
// of space. The next pass does the rest.
func TestCleaningAfterAnError(t *testing.T) {
	failed := 0
	for nth := 1; ; nth++ {
		tl := busy(t)
		hit := false
		tl.disk.Add(vfs.Fault{
			Glob: "/p/staging/*", Nth: nth, Times: 1, Err: vfs.ErrNoSpace,
			Before: func(string) { hit = true },
		})
		_, err := tl.tryClean(tl.cleaning(func() {}))
		tl.disk.Clear()
		if !hit {
			break
		}
		if errors.Is(err, log.ErrFailed) {
			tl.close()
			continue // It is final.
		}
		if err != nil {
			failed++
		}
		tl.clean()
		tl.idle()
		tl.checkIndex()
		tl.close()
	}
	if t.Logf("%d passes were put off", failed); failed < 3 {
		t.Error("too few errors")
	}
}

// TestARelocationOutlivesAFailedSwap: the next start may finish a swap whose directory sync has failed. No
// pass before it, and no loss of the lead, takes the relocation for done because it still finds the records where
// they were.
func TestARelocationOutlivesAFailedSwap(t *testing.T) {
	shifting := 0
	for nth := 1; ; nth++ {
		tl := busy(t)
		tl.disk.Add(vfs.Fault{Op: vfs.OpSyncDir, Glob: "staging", Nth: nth, Times: 1, Err: vfs.ErrIO})
		if _, err := tl.tryClean(tl.cleaning(func() {})); err == nil {
			break
		}
		if relocation := tl.s.Applied().Relocation; !relocation.IsNone() {
			shifting++
			_, _ = tl.s.Clean(tl.cleaning(func() {})) // It fails, or finds nothing worth doing.
			if err := tl.s.Follow(tl.s.Applied().Staging, tl.s.Applied().Visible); err != nil {
				t.Fatal(err)
			}
			if now := tl.s.Applied().Relocation; now != relocation {
				t.Errorf("sync %d has failed: the relocation %v has become %v", nth, relocation, now)
			}
		}
		tl.close()
	}
	if shifting == 0 {
		t.Error("no swap has failed")
	}
}
