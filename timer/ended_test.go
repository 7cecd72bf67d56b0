package timer

import (
	"runtime"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// stageCounted stages records with the IDs from an index on, each of which runs once, in a second.
func (w *fixture) stageCounted(from, n int) {
	records := make([]clientRecord, n)
	for i := range records {
		records[i].Headers = []batch.Header{
			header(batch.HeaderScheduleEvery, "1s"), header(batch.HeaderScheduleCount, "1"),
			header(batch.HeaderScheduleID, valueOf(from+i)),
		}
	}
	w.stageWith(w.s.wall(), records...)
	w.idle()
}

func (w *fixture) cancelID(id string) {
	w.stageWith(w.s.wall(), clientRecord{Headers: []batch.Header{header(batch.HeaderScheduleCancel, id)}})
}

func (w *fixture) wantEnded(id string, want bool) {
	w.t.Helper()
	ended, err := w.s.Ended(id)
	w.must(err)
	if (ended != nil) != want {
		w.t.Errorf("the memory of %s is %+v", id, ended)
	}
}

// The cancellation is appended after the schedule has decided to write the memory.
func TestNoMemoryFollowsItsCancellation(t *testing.T) {
	for _, isCleaning := range []bool{false, true} {
		w := newFixture(t, Options{})
		race := func() {
			w.beforeCommandIf = func() {
				w.beforeCommandIf = nil
				w.cancelID("1")
			}
		}
		w.stageCounted(0, 3)
		if !isCleaning {
			race()
		}
		w.advance(1000)
		w.idle()
		if isCleaning {
			race()
			r := w.cleaning(func() {})
			r.Await = func(Offset) (bool, error) { w.commit(); return true, nil }
			if res, err := w.tryClean(r); err != nil || !res.Done {
				t.Fatal(res, err)
			}
			w.idle()
		}
		for id, want := range map[string]bool{"0": true, "1": false, "2": true} {
			w.wantEnded(id, want)
		}
		w.checkIndex()
	}
}

// Version 0.5.0 rebuilds the index without the ended records, and so tells no cancellation of them.
func TestARebuildRestoresNoMemoryFromBeforeADowngrade(t *testing.T) {
	w := newFixture(t, Options{})
	reopen := func(change func()) {
		w.reopen(func(*Options) { change() })
		w.idle()
	}
	end := func(i int) {
		w.stageCounted(i, 1)
		w.advance(1000)
		w.idle()
	}
	end(0)
	reopen(func() {})
	w.wantEnded("0", true)
	applied := w.s.Applied()
	applied.Ended = 0
	reopen(func() {
		w.must(w.index.Apply(5, &index.Change{IDs: []index.IDMapping{{ID: "0", Deleted: true}}, Applied: &applied}))
	})
	end(1)
	for range 2 {
		reopen(func() { w.must(w.index.Drop(5)) })
		w.wantEnded("0", false)
		w.wantEnded("1", true)
	}
}

func TestTheNextLeaderKeepsAHoldUntilItIsReleased(t *testing.T) {
	w := newFixture(t, Options{})
	w.stageRecurring(1)
	ids, asked := []string{valueOf(0)}, 0
	elect := func() {
		o := w.s.o
		w.must(w.s.Close())
		o.Replicated, o.OnStaleHolds = true, func() { asked++ }
		var err error
		w.s, err = Open(o)
		w.must(err)
		w.must(w.s.Follow(w.staging.End(), w.partitionLog.End()))
		w.s.Lead(0)
	}
	elect()
	e, _, err := w.s.LookupID(ids[0])
	w.must(err)
	r, err := w.s.ReadPending(e)
	w.must(err)
	w.must(w.s.EachContinuedJob(t.Context(), ids, []uint64{staging.HashIDString(ids[0])},
		[]staging.Declaration{declarationOf(&r).Changed()}, func(int, staging.Running) {}))
	_, _, err = w.s.SecureHolds(t.Context(), ids)
	w.must(err)
	w.idle()
	w.clean()
	w.idle()
	w.must(w.s.Forget()) // The next leader rebuilds the index from the cleaned log.
	elect()
	w.advance(60_000)
	w.idle()
	if len(w.delivered()) != 0 || asked == 0 {
		t.Fatalf("the held record has had %d runs, and was checked %d times", len(w.delivered()), asked)
	}
	w.must(w.s.ReleaseHolds(t.Context(), ids, func() error { return nil }))
	w.idle()
	elect()
	w.advance(1000)
	w.idle()
	if len(w.delivered()) != 2 {
		t.Errorf("the released record has had %d runs, want 2", len(w.delivered()))
	}
}

// The fixture's disk is in memory too, so the test measures what a schedule frees when it closes.
func TestAMillionEndedRecordsTakeLittleMemory(t *testing.T) {
	seeds.Long(t)
	const count, perBatch, bytesMax = 1_000_000, 10_000, 16 << 20
	w := newFixture(t, Options{})
	for from := 0; from < count; from += perBatch {
		w.stageCounted(from, perBatch)
		w.advance(1000)
		w.idle()
	}
	w.wantEnded("0", true)
	if got := w.s.Applied(); got.Ended != count || got.Pending != 0 {
		t.Fatalf("the index has %+v", got)
	}
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	w.must(w.index.Flush())
	with, disk := heap(), w.index.DiskBytes()
	w.must(w.s.Close())
	w.s = nil
	w.must(w.index.Purge(5)) // This frees the filter of the IDs.
	used := with - heap()
	t.Logf("%d ended records take %d bytes of memory, and %d in the index", count, used, disk)
	if used > bytesMax {
		t.Errorf("the limit is %d bytes", bytesMax)
	}
	w.must(w.index.Close())
}
