package groups

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// guarded makes the coordinator go by a clock that is doubted when it jumps ahead by more than a
// minute, as in a server.
func guarded(o *Options) {
	o.Clock = clock.NewGuard(o.Clock, clock.GuardOptions{Limits: clock.Limits{Jump: time.Minute}})
}

// TestOffsetsOutliveAWrongClock: what was committed stays for its time, whatever the clock has said
// meanwhile, and before.
func TestOffsetsOutliveAWrongClock(t *testing.T) {
	for _, by := range []time.Duration{30 * day, -30 * day} {
		t.Run(by.String(), func(t *testing.T) {
			inWorld(t, guarded, func(w *world) {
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
							t.Fatalf("%s is gone after %v: the group begins anew", g, d)
						}
					}
					w.Advance(day)
				}
				w.Advance(2 * day)
				for _, g := range []string{"before", "meanwhile"} {
					if w.offset(g, "orders", 0) != -1 {
						t.Errorf("%s is there after its time", g)
					}
				}
			})
		})
	}
}

// TestMembersOutliveAWrongClock: a session is counted by the time that passes.
func TestMembersOutliveAWrongClock(t *testing.T) {
	inWorld(t, guarded, func(w *world) {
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
		w.Advance(day) // nobody sends heartbeats any more
		if err := w.heartbeat("g", members[0]); err == nil {
			t.Error("a member that was silent for a day is still there")
		}
	})
}
