package timer

import (
	"slices"
	"strconv"
	"testing"

	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// The propagations of two cancellations may arrive in either order.
func TestACutoffOnlyRises(t *testing.T) {
	w, id := newFixture(t, Options{}), []byte("order-1")
	for _, c := range []struct{ sent, want Offset }{{7, 7}, {3, 7}, {9, 9}} {
		before := entry.Position{Epoch: w.epoch, Offset: c.sent}
		w.operate(staging.Command{Op: staging.OpCancelJobs, ID: id, Key: entry.Key{Position: before}})
		w.commit()
		w.idle()
		cutoffs, err := w.s.Cutoffs(id)
		w.must(err)
		if got := cutoffs.Cancelled.Offset; got != c.want {
			t.Errorf("after a cancellation at %d, the cutoff is %d, want %d", c.sent, got, c.want)
		}
	}
}

func TestPinsTakeNoMemoryForEachDeadJob(t *testing.T) {
	w := newFixture(t, Options{})
	pin := func(id string) {
		w.operate(staging.Command{Op: staging.OpPin, ID: []byte(id), Key: entry.Key{Due: 1}})
		w.commit()
		w.idle()
	}
	pin("dead")
	w.s.BeginFloor()(Floor{Offset: NoFloor, Replays: Replays{LogStart: NoFloor}})
	// Only the summary gets these pins, because storing them would take seconds.
	summary, sizes := w.s.rows.mu.ready, []int64{}
	for i := range 1_200_000 {
		summary.add(&index.Row{ID: strconv.Itoa(i), PinnedAt: 1})
		if i%300_000 == 300_000-1 {
			sizes = append(sizes, summary.pins.Bytes()+summary.cutoffs.Bytes())
		}
	}
	if slices.Max(sizes) != sizes[0] || sizes[0] > pinFilterBytesMax {
		t.Errorf("each 300,000 pins lead to %v bytes, want a constant of at most %d", sizes, pinFilterBytesMax)
	}

	ids := []string{"dead"}
	for i := range 100 {
		ids = append(ids, "new-"+strconv.Itoa(i))
	}
	var hashes []uint64
	since, unpinned := w.s.PinVersion(), w.s.FindUnpinned(ids)
	for _, id := range ids {
		hash := staging.HashIDString(id)
		hashes = append(hashes, hash)
		read, known := w.s.MayHaveJob([]byte(id), hash), w.s.MayHaveJobBy(unpinned, []byte(id), hash)
		if read != (id == "dead") || known != read {
			t.Errorf("%s may have a job: %v, and without a read %v", id, read, known)
		}
	}
	if got := w.s.MayHaveJobs(ids, hashes); !slices.Equal(got, []int{0}) || w.s.MayHaveGotJob(hashes[1:], since) {
		t.Errorf("the IDs %v may have a job, want only the first", got)
	}
	pin("new-7")
	if !w.s.MayHaveGotJob(hashes[8:9], since) || !w.s.MayHaveJobBy(unpinned, []byte("new-7"), hashes[8]) {
		t.Error("a pin after the check is missed")
	}
}
