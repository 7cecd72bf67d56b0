package timer

import (
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/timer/staging"
)

// A record that is repeatedly moved away from its due time and back is delivered once.
func TestMoveBackAndForthDeliversOnce(t *testing.T) {
	for _, moves := range [][]UnixMs{
		{2000, 1000}, {2000, 1000, 2000}, {2000, 1000, 2000, 1000}, {2000, 1000, 2000, 1000, 3000},
	} {
		w := newFixture(t, Options{})
		w.onDeliver = func(staging.Delivered, string) {}
		w.stageUnchecked(1000)
		w.idle()
		for _, to := range moves {
			key := w.dump()[0].Key
			if got := w.runCommands(staging.Command{Op: staging.OpMove, Key: key, Due: testNow + to}); got != OutcomeDone {
				t.Fatalf("%v: move to %d: %v", moves, to, got)
			}
		}
		last := moves[len(moves)-1]
		w.advance(last - 1)
		w.idle()
		if got := w.values(); len(got) > 0 {
			t.Errorf("%v: delivered %v before its time", moves, got)
		}
		for range 4 {
			w.advance(1000)
			w.idle()
		}
		if got := w.values(); !slices.Equal(got, []string{"0"}) {
			t.Errorf("%v: delivered %v", moves, got)
		}
		w.checkIndex()
		if n := len(w.idsAndOverrides(5)); n != 0 || w.s.Pending() != 0 {
			t.Errorf("%v: %d overrides left, %d pending", moves, n, w.s.Pending())
		}
		w.close()
	}
}
