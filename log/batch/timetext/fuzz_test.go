package timetext

import (
	"testing"
	"time"
)

// FuzzPrintedTime checks that plausible RFC 3339 times are accepted, and that a parsed time
// survives a round trip through other formats and another zone.
func FuzzPrintedTime(f *testing.F) {
	for _, text := range []string{
		"2026-01-01T19:00+01:00[Europe/Berlin]", "2026-01-01 19:00:00.5 +0100 CET", "20260101T1800Z",
		"Thu, 01 Jan 2026 18:00:00 GMT", "Thu Jan  1 18:00:00 UTC 2026", "1767290400000", `"2026/1/1"`,
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		at, err := ParseTime(text)
		if old, ok := rfc3339([]byte(text)); ok && old.UnixMilli() >= minPlausibleMs && err != nil {
			t.Errorf("%q: %v", text, err)
		}
		if err != nil || at > 253_402_300_799_999-int64Day {
			return
		}
		berlin := time.FixedZone("CET", 3600)
		for _, layout := range []string{
			"2006-01-02T15:04:05.999Z07:00", "2006-01-02 15:04:05.999 -0700 MST", "2006-01-02T15:04:05.999-0700",
		} {
			again := time.UnixMilli(int64(at)).In(berlin).Format(layout)
			if got, err := ParseTime(again); err != nil || got != at {
				t.Errorf("%q is %d, and %q is %d, %v", text, at, again, got, err)
			}
		}
	})
}

const int64Day = 86_400_000

// FuzzPrintedDuration checks that ParseDelay agrees with time.ParseDuration, and that its result is
// in bounds and survives a round trip through Duration.String.
func FuzzPrintedDuration(f *testing.F) {
	for _, text := range []string{"1 day, 2:03:04", "1.02:03:04.5", "1h 30m", "P1DT2H", "5 min", "1d12h", "µs"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		d, err := ParseDelay(text)
		if old, oldErr := time.ParseDuration(text); oldErr == nil && old >= 0 && err == nil && text != "0" &&
			(d < old || d-old >= time.Millisecond) {
			t.Errorf("%q is %v, and was %v", text, d, old)
		}
		if err != nil {
			return
		}
		if again, err := ParseDelay(d.String()); err != nil || again != d || d < 0 || d%time.Millisecond != 0 {
			t.Errorf("%q is %v, which is %v, %v", text, d, again, err)
		}
	})
}
