package background

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

type readerFunc func(p []byte) int

func (f readerFunc) ReadAt(p []byte, _ int64) (int, error) { return f(p), nil }

func TestOnlyColdReadsTakeTurns(t *testing.T) {
	l, c := busyLimiter()
	const w = widthMin
	var g Gate
	for i, step := range []struct {
		took time.Duration
		want []int // the bytes in flight during each read
	}{
		{2 * time.Millisecond, []int{w, w, w}},
		{0, []int{w, 0}},
		{0, []int{0}},
		{2 * time.Millisecond, []int{0}},
		{2 * time.Millisecond, []int{w, w, w}},
	} {
		var got []int
		n, err := g.ReadAt(l, readerFunc(func(p []byte) int {
			got = append(got, l.mu.inFlight)
			c.Advance(step.took)
			return len(p)
		}), make([]byte, 3*w), 0)
		if n != 3*w || err != nil || !slices.Equal(got, step.want) || l.Width() != w {
			t.Errorf("step %d: read %d bytes with %v in flight, want %v: %v", i, n, got, step.want, err)
		}
	}
}

func TestConsumersLetWritesGoFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, c := busyLimiter()
		var order []string
		held := l.acquire(widthMin, false)
		for _, name := range []string{"read 1", "write 1", "read 2", "write 2"} {
			go l.do(widthMin, name[0] == 'r', func(int, int) error { //nolint:errcheck // It cannot fail.
				order = append(order, name)
				c.Advance(time.Millisecond) // A faster piece would widen the limiter.
				return nil
			})
			synctest.Wait()
		}
		l.release(held, time.Millisecond)
		synctest.Wait()
		if !slices.Equal(order, []string{"write 1", "write 2", "read 1", "read 2"}) {
			t.Errorf("the order is %v", order)
		}
	})
}
