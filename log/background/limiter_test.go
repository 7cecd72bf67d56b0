package background

import (
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

func busyLimiter() (*Limiter, *clock.Manual) {
	c := clock.NewManual(time.UnixMilli(0))
	l := NewLimiter(c)
	l.NoteCommit(0)
	return l, c
}

func TestPiecesFollowTheDisk(t *testing.T) {
	l, c := busyLimiter()
	const w = widthMin
	for _, step := range []struct {
		took time.Duration
		want []int
	}{
		{time.Millisecond, []int{w, w, w, w, w, w, 1}},
		{0, []int{w, 2 * w, 3 * w, 1}},
		{2 * time.Millisecond, []int{4 * w, 2 * w, 1}},
		{idleAfter, []int{w, 5*w + 1}},
	} {
		var got []int
		err := l.Do(6*w+1, func(from, to int) error {
			got = append(got, to-from)
			c.Advance(step.took)
			return nil
		})
		if err != nil || !slices.Equal(got, step.want) {
			t.Errorf("at %v each, the pieces are %v, want %v: %v", step.took, got, step.want, err)
		}
	}
}

func TestAnErrorEndsTheTurn(t *testing.T) {
	l, _ := busyLimiter()
	calls := 0
	err := l.Do(widthMax, func(int, int) error { calls++; return io.EOF })
	if !errors.Is(err, io.EOF) || calls != 1 || l.mu.inFlight != 0 {
		t.Errorf("%d calls left %d bytes in flight: %v", calls, l.mu.inFlight, err)
	}
}

// TestWaitersProceed fills the limiter with small operations that hang. A large one then waits, and
// a small one must not overtake it.
func TestWaitersProceed(t *testing.T) {
	for name, free := range map[string]func(*Limiter, *clock.Manual){
		"hurry":   func(l *Limiter, _ *clock.Manual) { l.Hurry()() },
		"timeout": func(_ *Limiter, c *clock.Manual) { c.Advance(waitMax) },
	} {
		synctest.Test(t, func(t *testing.T) {
			l, c := busyLimiter()
			var started atomic.Int32
			hung := make(chan struct{})
			defer close(hung)
			for _, n := range []int{1, 1, 1, widthMin, 1} {
				go l.Do(n, func(int, int) error { started.Add(1); <-hung; return nil })
				synctest.Wait()
			}
			before := started.Load()
			free(l, c)
			synctest.Wait()
			if before != 3 || started.Load() != 5 || l.Width() != widthMin {
				t.Errorf("%s: %d and then %d operations ran; the width is %d", name, before, started.Load(), l.Width())
			}
		})
	}
}

func TestOnlySustainedLargeCommitsWiden(t *testing.T) {
	l, _ := busyLimiter()
	l.NoteCommit(64 << 20)
	afterOne := l.Width()
	for range commitsAveraged {
		l.NoteCommit(1 << 20)
	}
	if afterOne != widthMin || l.Width() <= widthMax || l.Width()%widthMin != 0 {
		t.Errorf("the width was %d after one large commit, and %d after many", afterOne, l.Width())
	}
}
