package schedulemodel

import (
	"testing"
	"time"
)

// TestNextCron compares NextCron with known times, including daylight saving transitions.
func TestNextCron(t *testing.T) {
	for _, c := range []struct{ text, zone, after, want string }{
		{"30 9 * * *", "", "2026-01-01T09:30:00Z", "2026-01-02T09:30:00Z"},
		{"30 9 * * *", "", "2026-01-01T09:29:59.999Z", "2026-01-01T09:30:00Z"},
		{"*/10 * * * * *", "", "2026-01-01T09:29:55Z", "2026-01-01T09:30:00Z"},
		{"30 2 * * *", "Europe/Berlin", "2026-03-28T12:00:00Z", "2026-03-29T01:00:00Z"},
		{"30 2 * * *", "Europe/Berlin", "2026-03-29T01:00:00Z", "2026-03-30T00:30:00Z"},
		{"30 2 * * *", "Europe/Berlin", "2026-10-24T12:00:00Z", "2026-10-25T00:30:00Z"},
		{"30 2 * * *", "Europe/Berlin", "2026-10-25T00:30:00Z", "2026-10-26T01:30:00Z"},
		{"30 * * * *", "Europe/Berlin", "2026-10-25T00:30:00Z", "2026-10-25T01:30:00Z"},
		{"*/30 1-3 * * *", "Europe/Berlin", "2026-03-29T00:30:00Z", "2026-03-29T01:00:00Z"},
		{"*/30 1-3 * * *", "Europe/Berlin", "2026-03-29T01:00:00Z", "2026-03-29T01:30:00Z"},
		{"0 0 * * 1", "America/New_York", "2026-11-24T20:00:00Z", "2026-11-30T05:00:00Z"},
		{"15 2 * * *", "Australia/Lord_Howe", "2026-10-03T12:00:00Z", "2026-10-03T15:30:00Z"},
	} {
		after, err := time.Parse(time.RFC3339Nano, c.after)
		if err != nil {
			t.Fatal(err)
		}
		got, err := NextCron(c.text, c.zone, after.UnixMilli())
		if local := time.UnixMilli(got).UTC().Format(time.RFC3339); err != nil || local != c.want {
			t.Errorf("%q in %q after %s: %s (%v), want %s", c.text, c.zone, c.after, local, err, c.want)
		}
	}
}

func TestNextEvery(t *testing.T) {
	for _, c := range [][3]int64{{5, 5, 105}, {105, 5, 205}, {104, 5, 105}, {4, 5, 5}, {-10, 5, 5}} {
		if got := NextEvery(c[1], 100, c[0]); got != c[2] {
			t.Errorf("next time after %d is %d, want %d", c[0], got, c[2])
		}
	}
}
