package lent

import "testing"

func TestMemoryIsNotLentWhileSomebodyUsesIt(t *testing.T) {
	for _, n := range []int{0, 1, 1<<classMin - 1, 1 << classMin, 100_000, 1 << classMax, 1<<classMax + 1} {
		p := Take(n)
		loan := Of(p)
		loan.Share()
		loan.Return()
		if other := Take(n); len(p) != n || len(other) != n || n > 0 && &other[0] == &p[0] {
			t.Errorf("%d bytes are asked for: %d and %d come, or the same twice", n, len(p), len(other))
		}
		loan.Return()
		if again := Take(n); len(again) != n {
			t.Errorf("%d bytes are asked for again, and %d come", n, len(again))
		}
	}
}
