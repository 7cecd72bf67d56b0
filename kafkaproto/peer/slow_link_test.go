package peer

import (
	"testing"
	"time"
)

func TestOnlyTheNetworkMakesALinkSlow(t *testing.T) {
	const second = time.Second
	for name, c := range map[string]struct {
		hadBacklog bool
		now        traffic
		want       bool
	}{
		"2 Mbit/s":                 {true, traffic{second, 250_000, second, true}, true},
		"a saturated fast link":    {true, traffic{second, 100 << 20, second, true}, false},
		"a peer that reads slowly": {true, traffic{second, 250_000, second / 100, true}, false},
		"a distant peer":           {true, traffic{second, 250_000, second, false}, false},
		"a burst that has begun":   {false, traffic{second, 250_000, second, true}, false},
		"a dead link":              {true, traffic{second, 0, second, true}, false},
		"a paused process":         {true, traffic{time.Minute, 4 << 20, second, true}, false},
	} {
		if got := c.now.isSlowSince(traffic{hasBacklog: c.hadBacklog}); got != c.want {
			t.Errorf("%s: slow is %v", name, got)
		}
	}
}
