package outbox

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// Transactions lock, take a number and end at random, also between the forwarder's two reads.
func TestNoRowAppearsBelowTheHorizon(t *testing.T) {
	rng := rand.New(rand.NewPCG(seeds.New(t), 0))
	var h horizon
	var open []int64
	numbers, next, transactions := map[int64]int64{}, int64(1), int64(0)
	work := func() {
		for range rng.IntN(6) {
			if len(open) == 0 || rng.IntN(4) == 0 {
				transactions++
				open = append(open, transactions)
			} else if i := rng.IntN(len(open)); numbers[open[i]] == 0 {
				numbers[open[i]] = next
				next++
			} else if numbers[open[i]] < h.settled {
				t.Fatalf("row %d appears below %d", numbers[open[i]], h.settled)
			} else {
				open = slices.Delete(open, i, i+1)
			}
		}
	}
	for range 10_000 {
		work()
		h.advance(numbering{next: next})
		work()
		h.observe(slices.Clone(open))
	}
	if h.settled < next/2 {
		t.Errorf("the horizon has stayed at %d of %d", h.settled, next)
	}
}

func TestTheHorizonStartsOverWhenNumbersCanRepeat(t *testing.T) {
	for n, want := range map[numbering]int64{{"a", 9}: 9, {"a", 12}: 9, {"a", 8}: 0, {"b", 12}: 0} {
		h := horizon{numbering: numbering{"a", 9}, settled: 9, listed: 9, candidate: 9}
		if isContinued := h.advance(n); isContinued != (want > 0) || h.settled != want || h.listed != want {
			t.Errorf("%v gives %+v", n, h)
		}
	}
}

func TestAFloorPassesNoWaitingRow(t *testing.T) {
	rows := rowsOf(0, "", "", "")
	for _, c := range []struct {
		stored, refused []int
		isEmptied       bool
		settled, want   int64
	}{
		{nil, nil, false, 9, 1},
		{[]int{0, 2}, nil, false, 9, 2},
		{[]int{0, 2}, []int{1}, false, 9, 4},
		{[]int{0, 1, 2}, nil, false, 2, 2},
		{[]int{0, 1, 2}, nil, true, 2, 2},
		{[]int{0, 1, 2}, nil, true, 9, 9},
	} {
		var done result
		for _, i := range c.stored {
			done.stored = append(done.stored, record{row: rows[i]})
		}
		for _, i := range c.refused {
			done.refused = append(done.refused, refusal{record: record{row: rows[i]}})
		}
		w := window{settled: c.settled}
		w.raise(rows, done, c.isEmptied)
		if w.floor != c.want {
			t.Errorf("%+v gives the floor %d", c, w.floor)
		}
	}
}
