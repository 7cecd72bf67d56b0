package resetplan

import (
	"math"
	"testing"
)

func TestTargetStaysInThePartition(t *testing.T) {
	to := func(n int64) Target { return Target{Offset: &n} }
	by := func(n int64) Target { return Target{Shift: &n} }
	for _, test := range []struct {
		name            string
		target          Target
		committed, want int64
	}{
		{"timestamp", Target{}, 15, 12},
		{"offset", to(17), 15, 17},
		{"offset before the start", to(-1), 15, 10},
		{"offset after the end", to(21), 15, 20},
		{"no shift", by(0), 15, 15},
		{"shift back", by(-2), 15, 13},
		{"shift from a deleted record", by(8), 3, 11},
		{"shift from after the end", by(-12), 30, 18},
		{"largest shift", by(math.MaxInt64), 15, 20},
		{"smallest shift", by(math.MinInt64), 15, 10},
	} {
		p := Partition{Start: 10, End: 20, Listed: 12, Committed: test.committed}
		if got := test.target.In(p); got != test.want {
			t.Errorf("%s: offset %d, want %d", test.name, got, test.want)
		}
	}
}
