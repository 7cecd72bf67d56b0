package lent

import "testing"

func TestMemoryIsNotLentWhileSomebodyUsesIt(t *testing.T) {
	for _, n := range []int{0, 1, 1<<classMin - 1, 1 << classMin, 100_000, 1 << classMax, 1<<classMax + 1} {
		p := Take(n)
		ref := Of(p)
		ref.Share()
		ref.Return()
		if other := Take(n); len(p) != n || len(other) != n || n > 0 && &other[0] == &p[0] {
			t.Errorf("Get(%d) returned %d and %d bytes, or the same buffer twice", n, len(p), len(other))
		}
		ref.Return()
		if again := Take(n); len(again) != n {
			t.Errorf("Get(%d) returned %d bytes after a release", n, len(again))
		}
	}
}
