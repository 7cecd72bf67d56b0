package kafkaproto

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/clock"
)

// checkPool checks the invariants of a pool.
func checkPool(t *testing.T, l *memoryPool) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.held < 0 || l.mu.held > l.bytes || l.mu.overdraft < 0 || !l.mu.overdrawn && l.mu.overdraft > 0 {
		t.Errorf("%d of %d bytes are held, with an overdraft of %d", l.mu.held, l.bytes, l.mu.overdraft)
	}
}

// Many goroutines grow their reservations, some far beyond the limit, and some time out. No
// goroutine may wait forever, the limit must hold, and all memory must be released.
func TestMemoryPoolMakesProgress(t *testing.T) {
	seed := seeds.New(t)
	synctest.Test(t, func(t *testing.T) {
		l := &memoryPool{bytes: 1000, clock: clock.Real(), evictSlow: func(*memoryPool, int) {}}
		var served, gaveUp atomic.Int64
		for i := range uint64(40) {
			// The goroutine exits after ten rounds.
			go func() {
				rng := rand.New(rand.NewPCG(seed, i))
				for range 10 {
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(rng.IntN(60_000))*time.Millisecond)
					var c reservation
					for step := rng.Int64N(300); step > 0 && c.bytes < 3000; step *= 2 {
						if err := l.acquire(ctx, &c, step); err != nil {
							gaveUp.Add(1)
							break
						}
						checkPool(t, l)
						<-time.After(time.Duration(rng.IntN(50)) * time.Millisecond)
						l.release(&c, rng.Int64N(c.bytes+1))
					}
					served.Add(1)
					c.release()
					cancel()
					checkPool(t, l)
				}
			}()
		}
		<-time.After(24 * time.Hour)
		if served.Load() != 40*10 || gaveUp.Load() == 0 || l.inUse() != 0 || len(l.mu.waiters) != 0 {
			t.Errorf("seed %d: %d are served, %d gave up, %d bytes are in use, %d wait", seed,
				served.Load(), gaveUp.Load(), l.inUse(), len(l.mu.waiters))
		}
	})
}

// Waiters are served in FIFO order, one of them as an overdraft. A later caller cannot overtake
// them.
func TestMemoryPoolIsFIFO(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &memoryPool{bytes: 100, clock: clock.Real(), evictSlow: func(*memoryPool, int) {}}
		var first, overdrawn reservation
		if !l.tryAcquire(&first, 100, 0) || l.tryAcquire(&first, 1, 0) || l.acquire(t.Context(), &overdrawn, 500) != nil {
			t.Fatal("cannot fill and then overdraw the pool")
		}
		order := make(chan int, 3)
		for i := range 3 {
			// The goroutine exits an hour after it is served.
			go func() {
				var c reservation
				if err := l.acquire(t.Context(), &c, 60); err != nil {
					t.Error(err)
				}
				order <- i
				<-time.After(time.Hour)
				c.release()
			}()
			synctest.Wait()
		}
		l.release(&first, 10)
		var late reservation
		if l.tryAcquire(&late, 5, 0) {
			t.Error("a small request overtook the waiters")
		}
		overdrawn.release()
		synctest.Wait()
		if n := len(order); n != 1 || <-order != 0 {
			t.Errorf("%d waiters were served after the overdraft ended, want the first", n)
		}
		first.release() // The overdraft fits within the limit, so the next waiter may overdraw.
		synctest.Wait()
		if n := len(order); n != 1 || <-order != 1 {
			t.Errorf("%d more are served with room for 100", n)
		}
		<-time.After(3 * time.Hour)
		if n := len(order); n != 1 || l.inUse() != 0 {
			t.Errorf("%d more are served in the end; %d bytes are in use", n, l.inUse())
		}
	})
}

// A cancelled waiter holds no memory and does not block later waiters.
func TestMemoryPoolCancelledWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var evictions atomic.Int64
		l := &memoryPool{bytes: 100, clock: clock.Real(), evictSlow: func(*memoryPool, int) { evictions.Add(1) }}
		var all, overdrawn, much, little reservation
		if !l.tryAcquire(&all, 100, 0) || l.acquire(t.Context(), &overdrawn, 1) != nil {
			t.Fatal("cannot fill and then overdraw the pool")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		// The goroutine exits when it is served, after the first waiter has timed out.
		go func() {
			<-time.After(time.Millisecond)
			if err := l.acquire(t.Context(), &little, 10); err != nil {
				t.Error(err)
			}
		}()
		if err := l.acquire(ctx, &much, 90); !errors.Is(err, context.DeadlineExceeded) || much.bytes != 0 {
			t.Errorf("%d bytes, %v", much.bytes, err)
		}
		if n := evictions.Load(); n < 2 || n > int64(time.Second/evictInterval)+1 {
			t.Errorf("eviction ran %d times in a second for two waiters", n)
		}
		l.release(&all, 10)
		synctest.Wait()
		if little.bytes != 10 {
			t.Error("the second waiter was not served")
		}
	})
}
