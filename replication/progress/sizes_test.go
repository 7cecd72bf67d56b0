package progress

import (
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
)

func TestSizesPop(t *testing.T) {
	var q Sizes
	for i := range 10 {
		q.Push(batch.Offset(10*(i+1)), 1)
	}
	from := batch.Offset(0)
	for _, c := range []struct {
		highWatermark, lastStable batch.Offset
		want                      [Isolations]int64
	}{
		{0, 0, [Isolations]int64{0, 0}},
		{10, 10, [Isolations]int64{1, 1}},
		{30, 20, [Isolations]int64{2, 1}},
		{30, 20, [Isolations]int64{0, 0}},
		{50, 20, [Isolations]int64{2, 0}},
		{60, 40, [Isolations]int64{1, 2}},
		{70, 70, [Isolations]int64{1, 3}},
		{1000, 1000, [Isolations]int64{3, 3}},
	} {
		if got := q.Pop(from, c.highWatermark, c.lastStable); got != c.want {
			t.Errorf("up to %d and %d: %d bytes, want %d", c.highWatermark, c.lastStable, got, c.want)
		}
		from = c.highWatermark
	}
	if len(q.items)+len(q.held) != 0 {
		t.Errorf("%d and %d are left", len(q.items), len(q.held))
	}
}
