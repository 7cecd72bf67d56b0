package timer

import (
	"testing"

	"github.com/chronosdb/chronosdb/timer/entry"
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
