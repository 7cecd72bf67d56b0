package task

import (
	"sync"
	"sync/atomic"
)

// Each calls do for 0 to n-1 on up to limit goroutines, and waits for all calls. With a limit of 1,
// the calls are in order. A goroutine makes many calls, because growing a new stack is expensive.
func Each(n, limit int, do func(i int)) {
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(n, max(limit, 1)) {
		workers.Go(func() {
			for i := next.Add(1); i <= int64(n); i = next.Add(1) {
				do(int(i - 1))
			}
		})
	}
	workers.Wait()
}
