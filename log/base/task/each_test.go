package task

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestEachKeepsItsLimitAndMakesEveryCall(t *testing.T) {
	for _, c := range []struct{ n, limit, atOnce int }{{0, 3, 0}, {2, 3, 2}, {9, 3, 3}, {4, 0, 1}} {
		synctest.Test(t, func(t *testing.T) {
			var begun atomic.Int64
			calls, gate, done := make([]int, c.n), make(chan struct{}), make(chan struct{})
			go func() {
				defer close(done)
				Each(c.n, c.limit, func(i int) {
					begun.Add(1)
					<-gate
					calls[i]++
				})
			}()
			synctest.Wait()
			if got := int(begun.Load()); got != c.atOnce || IsClosed(done) != (c.n == 0) {
				t.Errorf("%+v: %d calls are running; Each has returned: %v", c, got, IsClosed(done))
			}
			close(gate)
			<-done
			if !slices.Equal(calls, slices.Repeat([]int{1}, c.n)) {
				t.Errorf("%+v: the calls by index are %v", c, calls)
			}
		})
	}
}

func TestEachCallsInOrderWithOneGoroutine(t *testing.T) {
	var order []int
	Each(4, 1, func(i int) { order = append(order, i) })
	if !slices.Equal(order, []int{0, 1, 2, 3}) {
		t.Errorf("the order is %v", order)
	}
}
