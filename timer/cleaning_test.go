package timer

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// cleaning returns a CleanRequest whose callbacks all call during.
func (w *fixture) cleaning(during func()) CleanRequest {
	return CleanRequest{
		SlackBytes: -1 << 40, // Always run a pass.
		IDsFrom:    w.idsFrom,
		IDTTLMs:    1000,
		Append: func(b batch.Batch) (Offset, error) {
			_, end, err := w.staging.Append(b, w.epoch)
			during()
			return end, err
		},
		Await: func(Offset) (bool, error) {
			_, err := w.staging.Flush()
			during()
			return true, err
		},
		Pace: func(int) error { during(); return nil },
	}
}

// clean runs a pass over the whole staging log.
func (w *fixture) clean() CleanResult {
	w.t.Helper()
	res, err := w.tryClean(w.cleaning(func() {}))
	w.must(err)
	return res
}

func (w *fixture) tryClean(r CleanRequest) (CleanResult, error) {
	if err := errors.Join(w.staging.Roll(), w.staging.Checkpoint()); err != nil {
		return CleanResult{}, err
	}
	return w.s.Clean(r)
}

// cleanWithCrash cuts the power at the nth file operation of a pass and reopens the partition. It
// returns false if the pass had fewer operations.
func (w *fixture) cleanWithCrash(nth int, keep float64, rng *rand.Rand) bool {
	w.t.Helper()
	var after *vfs.Crash
	w.disk.Add(vfs.Fault{Nth: nth, Times: 1, Before: func(string) { after = w.fs.CrashClone(keep, rng) }})
	// A pass repeats ended records as commands, so it may be the one that meets commandErr.
	if _, err := w.tryClean(w.cleaning(func() {})); !errors.Is(err, errDiskFull) {
		w.must(err)
	}
	w.disk.Clear()
	if after == nil {
		return false
	}
	w.close()
	w.fs = after
	w.open()
	return true
}

// stagedOffsets returns the offsets of the records that remain in the staging log.
func (w *fixture) stagedOffsets() (all []Offset) {
	w.t.Helper()
	w.must(w.staging.Batches(w.staging.Start(), w.staging.End(), func(b batch.Batch) error {
		if b.Kind() != batch.KindStaged {
			return nil
		}
		entries, err := staging.AppendEntries(nil, b)
		for _, e := range entries {
			all = append(all, e.Offset)
		}
		return err
	}))
	return all
}

func TestCleaningKeepsPendingRecords(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(10, 20)
	w.stage(10, 5000, 10, 6000, 10)
	w.stage(10, 10)
	w.stage(5000)
	w.idle()
	w.advance(100)
	w.idle()
	if res := w.clean(); !res.Done || res.Bytes <= 0 {
		t.Fatalf("%+v", res)
	}
	if got, want := w.stagedOffsets(), []Offset{3, 5, 9}; !slices.Equal(got, want) {
		t.Fatalf("the staging log has %v, want %v", got, want)
	}
	if w.staging.Start() != 2 {
		t.Errorf("the staging log starts at %d, want 2", w.staging.Start())
	}
	w.check()
	w.checkIndex()
	w.advance(5000)
	w.idle()
	w.check()
	w.advance(5000)
	w.idle()
	w.check()
	w.clean()
	if got := w.stagedOffsets(); len(got) > 0 {
		t.Errorf("with nothing pending the staging log has %v", got)
	}
	w.checkIndex()
}

// Cleaning bounds both the garbage in the staging log and the write amplification.
func TestCleaningBoundsGarbageAndRewrites(t *testing.T) {
	w := newFixture(t, Options{})
	rng := rand.New(rand.NewPCG(1, 1))
	var written int64
	const slack = 64 << 10
	for range 300 {
		waits := make([]UnixMs, 100)
		for i := range waits {
			waits[i] = UnixMs(rng.IntN(1000))
			if rng.IntN(10) == 0 {
				waits[i] = UnixMs(rng.IntN(100_000))
			}
		}
		w.stage(waits...)
		w.idle()
		w.advance(100)
		w.idle()
		w.must(w.staging.Checkpoint())
		r := w.cleaning(func() {})
		r.SlackBytes = slack
		res, err := w.s.Clean(r)
		w.must(err)
		written += res.BytesWritten
		pending := w.s.Applied().PendingBytes
		if size := w.staging.Size(); size > 2*pending+2*slack+slack {
			t.Fatalf("the staging log has %d bytes with %d pending", size, pending)
		}
	}
	w.check()
	w.checkIndex()
	all := int64(w.nextValue) * 80
	t.Logf("%d bytes staged, %d rewritten, %d left", all, written, w.staging.Size())
	if written > 2*all {
		t.Errorf("%d bytes were rewritten for %d staged", written, all)
	}
}

// Steps run between all phases of a pass, so they read relocated records whose entries are not
// corrected yet.
func TestDeliveriesDuringCleaning(t *testing.T) {
	w := newFixture(t, Options{})
	for range 50 {
		w.stage(10, 10, 200, 10, 10, 200, 10, 10, 205, 10, 300, 400, 10, 500, 10, 10)
	}
	w.idle()
	w.advance(50)
	w.idle()
	w.advance(150) // The first remaining records become due.
	steps := 0
	res, err := w.tryClean(w.cleaning(func() {
		steps++
		if steps%3 == 0 {
			w.advance(1)
		}
		w.commit()
		w.runOnce()
	}))
	w.must(err)
	if !res.Done || steps < 10 {
		t.Fatalf("%d steps, %+v", steps, res)
	}
	w.idle()
	w.check()
	w.checkIndex()
	w.advance(1000)
	w.idle()
	w.check()
}
