package groups

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// guarded wraps the clock in a clock guard, as the server does. The guard distrusts the clock after
// a forward jump of more than a minute.
func guarded(o *Options) {
	o.Clock = clock.NewGuard(o.Clock, clock.GuardOptions{Jump: time.Minute})
}

// Offsets are kept for their retention time, whether they were committed before or during a clock
// error.
func TestOffsetsOutliveAWrongClock(t *testing.T) {
	for _, by := range []time.Duration{30 * day, -30 * day} {
		t.Run(by.String(), func(t *testing.T) {
			withHarness(t, guarded, func(w *harness) {
				w.mustCommit(commitRequest("before", 1))
				set := func(by time.Duration) { w.Clock.Set(w.Clock.Now().Add(by)) }
				set(by)
				w.Advance(2*OffsetRetentionCheckDefault + time.Second)
				w.mustCommit(commitRequest("meanwhile", 1))
				w.Advance(2*OffsetRetentionCheckDefault + time.Second)
				set(-by)
				for d := time.Duration(0); d < 6*day; d += day {
					for _, g := range []string{"before", "meanwhile"} {
						if w.offset(g, "orders", 0) == -1 {
							t.Fatalf("the offset of group %s expired after only %v", g, d)
						}
					}
					w.Advance(day)
				}
				w.Advance(2 * day)
				for _, g := range []string{"before", "meanwhile"} {
					if w.offset(g, "orders", 0) != -1 {
						t.Errorf("the offset of group %s did not expire", g)
					}
				}
			})
		})
	}
}

// Sessions use monotonic time, so clock steps do not affect them.
func TestMembersOutliveAWrongClock(t *testing.T) {
	withHarness(t, guarded, func(w *harness) {
		members := w.stable("g", 2)
		for _, by := range []time.Duration{time.Hour, -time.Hour, -time.Hour, time.Hour} {
			w.Clock.Set(w.Clock.Now().Add(by))
			for range 3 {
				w.Advance(time.Second)
				for _, m := range members {
					if err := w.heartbeat("g", m); err != nil {
						t.Fatalf("the clock was set by %v: %v", by, err)
					}
				}
			}
		}
		w.Advance(day) // without heartbeats
		if err := w.heartbeat("g", members[0]); err == nil {
			t.Error("a member that was silent for a day is still there")
		}
	})
}
