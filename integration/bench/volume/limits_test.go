package volume

import (
	"testing"
	"time"
)

func TestLimitsAfterAnIdleHour(t *testing.T) {
	for _, c := range []struct {
		requests, size int
		want           time.Duration
	}{
		{1, 4096, time.Millisecond},
		{30, 4096, time.Millisecond},
		{3000, 4096, 991 * time.Millisecond},
		{125, 1e6, 991 * time.Millisecond},
	} {
		var l limiter
		var took time.Duration
		for range c.requests {
			took = l.admit(time.Hour, c.size) - time.Hour
		}
		if took.Round(10*time.Microsecond) != c.want {
			t.Errorf("%d requests of %d bytes take %v, want %v", c.requests, c.size, took, c.want)
		}
	}
}
