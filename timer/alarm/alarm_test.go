package alarm

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

func TestAlarms(t *testing.T) {
	for name, c := range map[string]struct {
		pass, set time.Duration
		want      int // alarms that ring, of one for each of the next 1,000 hours
	}{
		"time passes":         {pass: time.Hour - Lead - 2*Interval},
		"the first is near":   {pass: time.Hour - Lead - Interval, want: 1},
		"the clock jumps":     {set: 3 * time.Hour, want: 3},
		"the clock goes back": {pass: time.Minute, set: -2 * Interval, want: 1000},
	} {
		t.Run(name, func(t *testing.T) {
			manual := clock.NewManual(time.UnixMilli(1_700_000_000_000))
			s, now := NewSet(manual), clock.ToMs(manual.Now())
			rings := make([]chan struct{}, 1000)
			for i := range rings {
				rings[i] = make(chan struct{}, 1)
				s.Add(rings[i], now.Add(time.Duration(i+1)*time.Hour), now)
			}
			if manual.Armed() != 1 {
				t.Fatalf("%d timers run", manual.Armed())
			}
			manual.Advance(c.pass)
			manual.Set(manual.Now().Add(c.set))
			manual.Advance(Interval)
			for i, ring := range rings {
				if rang := len(ring) == 1; rang != (i < c.want) {
					t.Fatalf("alarm %d has rung: %v", i, rang)
				}
				s.Remove(ring)
			}
			manual.Advance(Interval)
			if manual.Armed() != 0 {
				t.Fatal("the timer runs without an alarm")
			}
			s.Add(rings[0], now.Add(time.Hour), now)
			if manual.Armed() != 1 {
				t.Fatal("a new alarm does not restart the timer")
			}
		})
	}
}
