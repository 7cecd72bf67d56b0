package kafkaproto

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/seeds"
)

// within checks what always holds of a lane.
func within(t *testing.T, l *lane) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.held < 0 || l.mu.held > l.bytes || l.mu.passed < 0 || !l.mu.passing && l.mu.passed > 0 {
		t.Errorf("%d bytes of %d are held, %d beside them", l.mu.held, l.bytes, l.mu.passed)
	}
}

// TestLaneServesEverybody has many grow what they hold step by step, also far beyond the lane, and
// some give up. Nobody waits for ever, the bound holds, and all comes back.
func TestLaneServesEverybody(t *testing.T) {
	seed := seeds.New(t)
	synctest.Test(t, func(t *testing.T) {
		l := &lane{bytes: 1000, clock: clock.Real(), relieve: func(*lane, int) {}}
		var served, gaveUp atomic.Int64
		for i := range uint64(40) {
			// It ends when it has had what it needs, or given up.
			go func() {
				rng := rand.New(rand.NewPCG(seed, i))
				for range 10 {
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(rng.IntN(60_000))*time.Millisecond)
					var c charge
					for step := rng.Int64N(300); step > 0 && c.bytes < 3000; step *= 2 {
						if err := l.take(ctx, &c, step); err != nil {
							gaveUp.Add(1)
							break
						}
						within(t, l)
						<-time.After(time.Duration(rng.IntN(50)) * time.Millisecond)
						l.give(&c, rng.Int64N(c.bytes+1))
					}
					served.Add(1)
					c.release()
					cancel()
					within(t, l)
				}
			}()
		}
		<-time.After(24 * time.Hour)
		if served.Load() != 40*10 || gaveUp.Load() == 0 || l.inUse() != 0 || len(l.mu.line) != 0 {
			t.Errorf("seed %d: %d are served, %d gave up, %d bytes are in use, %d wait", seed,
				served.Load(), gaveUp.Load(), l.inUse(), len(l.mu.line))
		}
	})
}

// TestLaneInOrder: who waits is served in the order of asking, one of them beside the bound, and
// nobody overtakes them.
func TestLaneInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &lane{bytes: 100, clock: clock.Real(), relieve: func(*lane, int) {}}
		var first, passing charge
		if !l.try(&first, 100, 0) || l.try(&first, 1, 0) || l.take(t.Context(), &passing, 500) != nil {
			t.Fatal("one takes all, another passes")
		}
		order := make(chan int, 3)
		for i := range 3 {
			// It ends when the lane has room for it.
			go func() {
				var c charge
				if err := l.take(t.Context(), &c, 60); err != nil {
					t.Error(err)
				}
				order <- i
				<-time.After(time.Hour)
				c.release()
			}()
			synctest.Wait()
		}
		l.give(&first, 10)
		var late charge
		if l.try(&late, 5, 0) {
			t.Error("one that needs little overtakes those who wait")
		}
		passing.release()
		synctest.Wait()
		if n := len(order); n != 1 || <-order != 0 {
			t.Errorf("%d are served after the one beside the bound", n)
		}
		first.release() // The one that passes fits now, so another may.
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

// TestLaneGivenUp: who gives up waiting leaves nothing behind, and nobody stands behind it.
func TestLaneGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked atomic.Int64
		l := &lane{bytes: 100, clock: clock.Real(), relieve: func(*lane, int) { asked.Add(1) }}
		var all, passing, much, little charge
		if !l.try(&all, 100, 0) || l.take(t.Context(), &passing, 1) != nil {
			t.Fatal("one takes all, another passes")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		// It ends when it is served, after the other has given up.
		go func() {
			<-time.After(time.Millisecond)
			if err := l.take(t.Context(), &little, 10); err != nil {
				t.Error(err)
			}
		}()
		if err := l.take(ctx, &much, 90); !errors.Is(err, context.DeadlineExceeded) || much.bytes != 0 {
			t.Errorf("%d bytes, %v", much.bytes, err)
		}
		if n := asked.Load(); n < 2 || n > int64(time.Second/reliefPause)+1 {
			t.Errorf("relief was asked for %d times in a second, for two that wait", n)
		}
		l.give(&all, 10)
		synctest.Wait()
		if little.bytes != 10 {
			t.Error("the one behind is not served")
		}
	})
}
