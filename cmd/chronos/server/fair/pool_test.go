package fair

import (
	"context"
	"testing"
	"testing/synctest"
)

func TestAUserGetsHalfOfWhatTheOthersLeave(t *testing.T) {
	p := NewPool(16)
	for i, want := range []int{16, 8, 4, 2, 1, 1, 0} {
		user, got := string(rune('a'+i)), 0
		for p.TryTake(user, 1) {
			got++
		}
		if got != want {
			t.Errorf("user %s got %d, want %d", user, got, want)
		}
	}
	p.Release("a", 2)
	if p.TryTake("a", 1) || !p.TryTake("g", 1) {
		t.Error("what the largest holder releases must go to a smaller one")
	}
}

func TestALongLineDelaysOnlyItsUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		p, granted := NewPool(1), make(chan string, 9)
		for _, user := range []string{"a", "a", "a", "b", "c"} {
			go func() {
				if p.Take(ctx, user) {
					granted <- user
				}
			}()
			synctest.Wait()
		}
		p.Release("a", 1)
		if got := <-granted + <-granted + <-granted; got != "abc" {
			t.Errorf("the order is %s", got)
		}
		cancel()
		synctest.Wait()
		p.Release("b", 1)
		p.Release("c", 1)
		if p.free != 2 || len(p.held)+len(p.waiters)+len(granted) > 0 {
			t.Errorf("%d are free, and %v held", p.free, p.held)
		}
	})
}
