package harness

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"
)

// Two values of slots share only their files, as two processes do. With one slot, a parent that kept
// it would block its subtests forever.
func TestSlotsLimitTestsAndTheirSubtests(t *testing.T) {
	dir := t.TempDir()
	var running, ended atomic.Int32
	work := func(t *testing.T) {
		if n := running.Add(1); n > 1 {
			t.Errorf("%d tests run in one slot", n)
		}
		<-time.After(2 * slotPoll) // Another test has the time to start wrongly.
		running.Add(-1)
		ended.Add(1)
	}
	t.Cleanup(func() {
		if ended.Load() != 6 {
			t.Errorf("%d of 6 tests have run", ended.Load())
		}
	})
	for i := range 2 {
		s := &slots{dir: dir, count: 1}
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			s.runParallel(t)
			work(t)
			for _, name := range []string{"a", "b/c"} {
				t.Run(name, func(t *testing.T) {
					s.runParallel(t)
					work(t)
				})
			}
		})
	}
}
