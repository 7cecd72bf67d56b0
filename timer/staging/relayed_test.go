package staging

import (
	"testing"
	"time"
)

func TestASlowSourceClockMakesNothingEarly(t *testing.T) {
	const acknowledged = 100_000
	for _, c := range []struct {
		name                            string
		timestamp, notBefore, now, want UnixMs
	}{
		{"the relay keeps up", acknowledged, 0, acknowledged + 20, acknowledged + 20},
		{"after an outage", acknowledged, 0, 900_000, acknowledged + 1000},
		{"slow within the margin", acknowledged - 999, 0, 900_000, acknowledged + 1},
		{"far too slow", 0, acknowledged - 200, acknowledged + 20, acknowledged - 200},
		{"fast", 500_000, 0, acknowledged + 20, acknowledged + 20},
	} {
		r := Relayed{HasAppendTimes: true, Margin: time.Second, NotBefore: c.notBefore}
		if got := r.acceptedAt(c.timestamp, c.now); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
	if got := new(Relayed).acceptedAt(1, 500); got != 500 {
		t.Errorf("a producer's timestamp gives %d", got)
	}
}
