package timer

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/staging"
)

func TestLoadedRecordObeysLaterChanges(t *testing.T) {
	const due = testNow + laterMs
	command := func(op staging.Op, to UnixMs) func(w *fixture) {
		return func(w *fixture) { w.operate(staging.Command{Op: op, Key: w.dump()[0].Key, Due: to}) }
	}
	for name, c := range map[string]struct {
		change func(w *fixture)
		want   []string // each value, and its delivery time after due
	}{
		"none":    {func(*fixture) {}, []string{"0 at 0"}},
		"cancel":  {command(staging.OpCancel, 0), nil},
		"move":    {command(staging.OpMove, due+5000), []string{"0 at 5000"}},
		"replace": {func(w *fixture) { w.stageWith(due-1, w.named("a", due+7, 0)) }, []string{"1 at 7"}},
		"pause":   {func(w *fixture) { w.operate(staging.Command{Op: staging.OpPause}) }, nil},
		"expire":  {func(w *fixture) { w.advance(6001) }, nil},
	} {
		for _, isApplied := range []bool{false, true} {
			w := newSortFixture(t)
			w.stageWith(testNow, w.named("a", due, 0, header(batch.HeaderScheduleExpireTs, fmt.Sprint(int64(due+6000)))))
			w.runTo(laterMs - 1)
			if w.s.Stats().LoadedBytes == 0 {
				t.Fatal("the record is not loaded")
			}
			// A pause takes effect only when it is committed.
			c.change(w)
			if isApplied || name == "pause" {
				w.commit()
			}
			w.advance(1)
			w.runOnce()
			w.runTo(laterMs + spreadMs)
			var got []string
			for _, r := range w.delivered() {
				got = append(got, fmt.Sprintf("%s at %d", r.value, r.at-due))
			}
			if left := w.s.Stats().LoadedBytes; !slices.Equal(got, c.want) || left != 0 {
				t.Errorf("%s, applied %v: delivered %q, want %q; %d bytes stay loaded", name, isApplied, got, c.want, left)
			}
		}
	}
}

func TestDeliveryAndCommitReadNothing(t *testing.T) {
	w := newSortFixture(t)
	w.stageScattered(100)
	w.runTo(laterMs + spreadMs/2)
	w.stageWith(w.s.wall(), w.named("short delay", w.s.wall()+1, 0))
	w.idle()
	lookups := 0
	w.s.step.applier.index = &countingIndex{Index: w.index, onLookup: func() { lookups++ }}
	reads, before := w.countOps(vfs.OpRead, "/p/*/"), w.s.Pending()
	w.advance(sortLimits.LeadMs / 2)
	for range 2 {
		_, err := w.s.stepOnce(false) // Step would also load the next records.
		w.must(err)
		w.commit()
	}
	delivered := int(before - w.s.Pending())
	if invariant.Enabled {
		lookups -= delivered // An assertion verifies each ID.
	}
	if ids := len(w.idsAndOverrides(5)); delivered < 3 || *reads > 0 || lookups > 0 || int64(ids) != w.s.Pending() {
		t.Errorf("%d deliveries took %d reads and %d lookups, and left %d of %d IDs", delivered, *reads, lookups, ids, before)
	}
}

func TestRecordReplacedInFlightLeavesItsID(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		w := newSortFixture(t)
		w.stageWith(testNow, w.named("a", testNow+10, 0))
		w.idle()
		w.advance(10)
		w.runOnce()
		w.stageWith(testNow+10, w.named("a", testNow+laterMs, 0))
		end, err := w.staging.Flush()
		w.must(err)
		w.s.Advance(end, 0)
		w.runOnce()
		if restarts {
			w.restart()
		}
		w.idle()
		if k, ok, err := w.index.LookupID(5, "a"); !ok || k.Due != testNow+laterMs {
			t.Errorf("restart %v: the ID leads to %v, %v, %v", restarts, k, ok, err)
		}
		w.check()
		w.checkIndex()
	}
}
