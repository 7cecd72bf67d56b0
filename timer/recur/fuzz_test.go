package recur

import (
	"errors"
	"testing"
	"time"
)

// FuzzParse checks that rejected input gets a helpful error. For accepted input, the occurrences
// must ascend, match the local time, and be at most 8 years apart, or 40 with extensions.
func FuzzParse(f *testing.F) {
	for _, seed := range []string{
		"* * * * *", "0 30 9 * * MON-FRI", "*/15 0-6,22-2 1,15 JAN-MAR/2 ?", "0 0 29 2 *", "0 0 30 2 *",
		"@hourly", "@every 1s", "TZ=UTC * * * * *", "5/20 */3 31 */5 FRI-MON", "1,,2 * * * *", "*-5 * * * *",
		"0 9 L,L-3,LW,15W * ?", "0 9 * FEB SUN#5,5L", "0 15 10 ? * 6#3",
	} {
		f.Add(seed, "Europe/Berlin", int64(1_774_745_999_000))
	}
	f.Add("30 0 * * *", "America/Sao_Paulo", int64(1_541_300_399_999))
	f.Add("0 0 * * *", "../UTC", int64(-1))
	f.Add("0 0 * * *", "Pacific/Apia", int64(1<<63-1))
	f.Fuzz(func(t *testing.T, text, zone string, after int64) {
		c, err := Parse(text, zone)
		if err != nil {
			e := (*Error)(nil)
			if !errors.As(err, &e) {
				t.Fatalf("an error of another kind: %v", err)
			}
			checkMessage(t, e)
			return
		}
		at, years := UnixMs(after), UnixMs(8)
		isExtended := len(c.dayItems)+len(c.weekdayItems) > 0
		if isExtended {
			years = 40
		}
		if IsExtended(text) != isExtended {
			t.Errorf("%q: extended is %v", text, IsExtended(text))
		}
		if e, ok := errors.AsType[*Error](CheckNew(text)); ok {
			checkMessage(t, e)
		}
		for range 8 {
			next, ok := c.Next(at)
			if !ok {
				if at < lastMs-(years+2)*366*86_400_000 {
					t.Errorf("%q in %q: none after %d", text, zone, at)
				}
				return
			}
			if next <= at || next%1000 != 0 {
				t.Fatalf("%q in %q: %d after %d", text, zone, next, at)
			}
			if at > firstMs && next-at > years*366*86_400_000 {
				t.Errorf("%q in %q: %d after %d is too far", text, zone, next, at)
			}
			local := next.Time().In(c.zone)
			if _, isStart := spanStart(local); c.wildcardHours && !isStart && c.hours>>local.Hour()&1 == 0 {
				t.Errorf("%q in %q: %v", text, zone, local)
			}
			at = next
		}
	})
}

// spanStart returns when the zone's current offset took effect, and whether that instant equals at.
func spanStart(at time.Time) (start time.Time, isNow bool) {
	start, _ = at.ZoneBounds()
	return start, start.Equal(at)
}
