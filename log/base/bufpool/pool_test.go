package bufpool

import "testing"

func TestReferencedBufferIsNotReused(t *testing.T) {
	for _, n := range []int{0, 1, 1<<classMin - 1, 1 << classMin, 100_000, 1 << classMax, 1<<classMax + 1} {
		p := Get(n)
		ref := NewRef(p)
		ref.Retain()
		ref.Release()
		if other := Get(n); len(p) != n || len(other) != n || n > 0 && &other[0] == &p[0] {
			t.Errorf("Get(%d) returned %d and %d bytes, or the same buffer twice", n, len(p), len(other))
		}
		ref.Release()
		if again := Get(n); len(again) != n {
			t.Errorf("Get(%d) returned %d bytes after a release", n, len(again))
		}
	}
}
