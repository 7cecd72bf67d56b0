package process

import "testing"

func TestSteadyGCPercent(t *testing.T) {
	const mb = 1 << 20
	for _, c := range []struct {
		live, allocated int64
		want            int
	}{
		{0, 5 * mb, 300},
		{8 * mb, 5 * mb, 300},
		{16 * mb, 5 * mb, 200},
		{32 * mb, 5 * mb, 100},
		{900 * mb, 5 * mb, 100},
		{8 * mb, mb / 10, 100},  // idle
		{8 * mb, 500 * mb, 100}, // a burst
	} {
		if got := steadyGCPercent(c.live, c.allocated); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
