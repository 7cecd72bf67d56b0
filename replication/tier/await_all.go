package tier

import "context"

// AwaitAll is Await for n reads, whose downloads run in parallel. It calls read on the caller's
// goroutine, and never repeats a finished read, so the reads need not fit into the cache together.
// It gives up when ctx ends or quit, which may be nil, is closed.
func AwaitAll(ctx context.Context, quit <-chan struct{}, n int, read func(i int) error) {
	woken, stops := make(chan int, n), map[int]func() bool{}
	defer func() {
		for _, stop := range stops {
			stop()
		}
	}()
	try := func(i int) {
		delete(stops, i)
		if pending := AsPending(read(i)); pending != nil {
			stops[i] = pending.Notify(func() { woken <- i })
		}
	}
	for i := range n {
		try(i)
	}
	for len(stops) > 0 {
		select {
		case i := <-woken:
			try(i)
		case <-ctx.Done():
			return
		case <-quit:
			return
		}
	}
}
