package timer

import (
	"testing"
	"time"
)

// The model has leaders whose producers send as fast as their delay allows, and learn of it 300 ms late.
func TestDelaysBoundTheLagOfASlowFollower(t *testing.T) {
	const width, tick = 131_072, 0.1
	for _, c := range []struct{ leaders, offered, indexed, backlog float64 }{
		{1, 100_000, 2500, 0}, {1, 100_000, 90_000, 0}, {3, 200_000, 7000, 0}, {1, 30_000, 100_000, 10e6},
	} {
		var r ramp
		lag, sent, delays := c.backlog, 0.0, make([]time.Duration, 3)
		for i := range 6000 {
			rate := c.leaders / (c.leaders/c.offered + delays[i].Seconds())
			if lag, sent = max(lag+(rate-c.indexed)*tick, 0), sent+rate*tick; lag > c.backlog+2*width {
				t.Fatalf("%+v: the lag has grown to %.0f", c, lag)
			}
			if delays = append(delays, r.delay(int64(lag), width)); lag <= width && delays[i+3] > 0 {
				t.Fatalf("%+v: a lag of %.0f delays the producers", c, lag)
			}
		}
		if possible := min(c.offered, c.indexed) * 6000 * tick; sent < 0.99*possible {
			t.Errorf("%+v: the producers have sent %.0f of %.0f records", c, sent, possible)
		}
	}
}
