package timer

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// busyHistory returns a history with every kind of pending record, including records whose state
// depends on commands.
func busyHistory(t *testing.T) *optionsHistory {
	h := newOptionsHistory(t, 11)
	for i := range 60 {
		if i == 25 { // A crash can roll the index back to this point.
			h.must(h.s.Checkpoint(true))
		}
		switch h.rng.IntN(6) {
		case 0, 1:
			h.write()
		case 2:
			h.cancelOrMove()
		case 3:
			h.settle()
		default:
			h.advance(UnixMs(h.rng.IntN(200)))
			h.commit()
			h.runOnce()
		}
		h.collectOutcomes()
	}
	h.idle()
	return h
}

// TestCleaningCrashedAtEveryOperation cuts the power at each file operation of a pass in turn. The
// recovered index must equal a rebuilt one, and deliveries must continue correctly.
func TestCleaningCrashedAtEveryOperation(t *testing.T) {
	seeds.Long(t)
	keeps := []float64{0, 0.5, 1}
	n, relocating, missed := 0, 0, 0
	// Background work of the index makes the number of operations vary between passes.
	for try := 0; missed < 2*len(keeps); try++ {
		h := busyHistory(t)
		nth, keep := try/len(keeps)+1, keeps[try%len(keeps)]
		if !h.cleanWithCrash(nth, keep, rand.New(rand.NewPCG(uint64(try), 1))) {
			missed++
			h.close()
			continue
		}
		n, missed = n+1, 0
		if !h.found.Relocation.IsNone() {
			relocating++
		}
		h.afterCrash()
		h.idle()
		h.checkIndex()
		if n%2 == 0 {
			h.rebuild()
		} else {
			h.clean()
		}
		h.latestMs = h.now() + 10_000
		h.quiesce()
		h.close()
		if t.Failed() {
			t.Fatalf("operation %d, %v kept", nth, keep)
		}
	}
	t.Logf("%d cuts, %d of them while the index was being corrected", n, relocating)
	if n < 150 || relocating < 10 {
		t.Error("too few crash points were tested")
	}
}

// TestCleaningAfterAnError fails each file operation of a pass once with a full disk. The next pass
// must finish the work.
func TestCleaningAfterAnError(t *testing.T) {
	testenv.Slow(t)
	failed := 0
	for nth := 1; ; nth++ {
		h := busyHistory(t)
		hit := false
		h.disk.Add(vfs.Fault{
			Glob: "/p/staging/*", Nth: nth, Times: 1, Err: vfs.ErrNoSpace,
			Before: func(string) { hit = true },
		})
		_, err := h.tryClean(h.cleaning(func() {}))
		h.disk.Clear()
		if !hit {
			break
		}
		if errors.Is(err, log.ErrFailed) {
			h.close()
			continue // The log has failed permanently.
		}
		if err != nil {
			failed++
		}
		h.clean()
		h.idle()
		h.checkIndex()
		h.close()
	}
	t.Logf("%d passes were postponed", failed)
	if failed < 3 {
		t.Error("too few errors")
	}
}

// A restart may complete a segment swap whose directory sync failed. Until then the records are at
// their old positions, and neither another pass nor a loss of leadership may clear the relocation.
func TestARelocationOutlivesAFailedSwap(t *testing.T) {
	relocating := 0
	for nth := 1; ; nth++ {
		h := busyHistory(t)
		h.disk.Add(vfs.Fault{Op: vfs.OpSyncDir, Glob: "staging", Nth: nth, Times: 1, Err: vfs.ErrIO})
		if _, err := h.tryClean(h.cleaning(func() {})); err == nil {
			break
		}
		if relocation := h.s.Applied().Relocation; !relocation.IsNone() {
			relocating++
			_, _ = h.s.Clean(h.cleaning(func() {})) // The pass fails or finds too little garbage.
			if err := h.s.Follow(h.s.Applied().Staging, h.s.Applied().PartitionLog); err != nil {
				t.Fatal(err)
			}
			if now := h.s.Applied().Relocation; now != relocation {
				t.Errorf("sync %d has failed: the relocation %v has become %v", nth, relocation, now)
			}
		}
		h.close()
	}
	if relocating == 0 {
		t.Error("no swap has failed")
	}
}
