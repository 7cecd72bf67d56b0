package batch

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch/timetext"
)

// javaSerialized is what ObjectOutputStream.writeObject makes of a String.
func javaSerialized(s string) string { return "\xac\xed\x00\x05t\x00" + string(rune(len(s))) + s }

// TestTimeFormats covers the default time formats of common languages.
func TestTimeFormats(t *testing.T) {
	const at = 1_767_290_400_000 // 2026-01-01T18:00:00Z
	for text, want := range map[string]UnixMs{
		"2026-01-01T18:00Z":                                                  at, // Java OffsetDateTime at a full minute
		"2026-01-01T19:00+01:00":                                             at,
		"2026-01-01T19:00+01:00[Europe/Berlin]":                              at, // Java ZonedDateTime
		"2026-01-01T18:00:00.000000001Z":                                     at + 1,
		"2026-01-01T18:00Z[UTC]":                                             at,
		"2026-01-01T18:00:00.5Z[America/Port-au-Prince]":                     at + 500,
		"2026-01-01T19:00:00+0100":                                           at, // strftime %z, PHP DATE_ISO8601
		"2026-01-01 19:00:00+01:00":                                          at, // Python str, .NET "u"
		"2026-01-01 18:00:00Z":                                               at,
		"2026-01-01 18:00:00+00":                                             at, // PostgreSQL
		"2026-01-01 23:30:00+05:30":                                          at,
		"2026-01-01 19:00:00 +0100":                                          at, // Ruby
		"2026-01-01 18:00:00 UTC":                                            at,
		"2026-01-01 19:00:00 +0100 CET":                                      at, // Go
		"2026-01-01 18:00:00.25 +0000 UTC m=+0.0123":                         at + 250,
		"2026-01-01 21:00:00 +0300 +03":                                      at,
		"2026-01-01T19:00:00.0000000+01:00":                                  at, // C# "o"
		"2026-01-01t18:00:00z":                                               at,
		"2026-01-01T18:00:00,5Z":                                             at + 500,
		"2026-01-01T3:00:00-15:00":                                           at,
		"2026/01/01 18:00:00 GMT":                                            at,
		"20260101T180000Z":                                                   at, // ISO 8601 without separators
		"20260101T1900+0100":                                                 at,
		"Thu, 01 Jan 2026 18:00:00 GMT":                                      at, // HTTP, JavaScript toUTCString
		"Thu, 1 Jan 2026 19:00:00 +0100":                                     at, // e-mail
		"Thu Jan 01 2026 19:00:00 GMT+0100 (Central European Standard Time)": at,
		"Thu Jan  1 18:00:00 UTC 2026":                                       at, // date -u, Java Date
		`"2026-01-01T18:00:00.000Z"`:                                         at, // JSON
		`"\"2026-01-01T18:00:00Z\""`:                                         at,
		`"1767290400000"`:                                                    at,
		" 1767290400000\n":                                                   at,
		"2026-01-01T18:00:00Z\r\n":                                           at,
		javaSerialized("1767290400000"):                                      at,
		javaSerialized("2026-01-01T18:00Z"):                                  at,
	} {
		for _, header := range []string{HeaderScheduleTs, "chronos_deliver_at"} {
			c, _, err := controlOf(t, ControlNames{}, Header{header, []byte(text)})
			if err != nil || c.Due != want {
				t.Errorf("%s: %q: %d, %v; want %d", header, text, c.Due, err, want)
			}
		}
		if got, err := timetext.ParseTime(text); err != nil || got != want {
			t.Errorf("%q as a text: %d, %v", text, got, err)
		}
	}
}

func TestAmbiguousTimes(t *testing.T) {
	for text, cause := range map[string]string{
		"01/02/2026 18:00:00Z":               "does not say which number is the month",
		"1.2.2026":                           "does not say which number is the month",
		"01-02-2026 18:00":                   "does not say which number is the month",
		"2026-01-01 18:00":                   "has no time zone",
		"2026-01-01T18:00:00":                "has no time zone",
		"2026-01-01T18:00:00[Europe/Berlin]": "names its zone",
		"2026-01-01 18:00:00 CET":            "names its zone",
		"2026-01-01 18:00:00 01:00":          "has no sign before its offset (in a URL, + is written %2B)",
		"2026-01-01T18:00:00Z and later":     "has extra text after its zone",
		"2026-01-01 06:00:00 +0100 PM":       "has extra text after its zone",
		"2026-01-01T18:00:00Z[UTC]x":         "has extra text after its zone",
		"2026-01-01":                         "is a date without a time and a zone",
		"2026-01-01T18:00.5Z":                "is not a time",
		"Fri, 01 Jan 2026 18:00:00 GMT":      "weekday that does not match",
		"Thu, 01 Jan 2026 18:00:00 EST":      "is not a time",
		"1767290400.123":                     "looks like Unix seconds with a fraction",
		"1767290400":                         "looks like Unix seconds; write milliseconds (1767290400000)",
		`"1767290400"`:                       "looks like Unix seconds",
		`""`:                                 "is not a time",
		`"`:                                  "is not a time",
		"   ":                                "has no value",
		"10m":                                "is a duration",
		"T":                                  "is not a time",
		"2026-01-01T":                        "is not a time",
		"2026-01-01T:Z":                      "is not a valid date and time",
		strings.Repeat("2026-01-01 ", 20):    "is not a time",
	} {
		checkRejected(t, HeaderScheduleTs, text, cause)
		if at, err := timetext.ParseTime(text); err == nil {
			t.Errorf("%q as a text: %d", text, at)
		}
	}
}

// TestDurationFormats covers handwritten durations and the default formats of common languages.
func TestDurationFormats(t *testing.T) {
	const now = 1_798_000_000_000
	for text, want := range map[string]time.Duration{
		"90 s":                  90 * time.Second,
		"90sec":                 90 * time.Second,
		"90S":                   90 * time.Second,
		"5 min":                 5 * time.Minute,
		"5 Minutes":             5 * time.Minute,
		"1d":                    day,
		"2 weeks":               14 * day,
		"1.5 days":              36 * time.Hour,
		"1d12h":                 36 * time.Hour,
		"1h 30m":                90 * time.Minute, // Kotlin
		"1m 30.5s":              90*time.Second + 500*time.Millisecond,
		"1 hour and 30 minutes": 90 * time.Minute, // Rails
		"2 hours, 5 minutes":    125 * time.Minute,
		"00:05:00":              5 * time.Minute, // .NET, SQL
		"0:05:00.000001":        5*time.Minute + time.Millisecond,
		"100:00:00":             100 * time.Hour,
		"1.02:03:04.5000000":    26*time.Hour + 3*time.Minute + 4500*time.Millisecond, // .NET
		"1 day, 2:03:04":        26*time.Hour + 3*time.Minute + 4*time.Second,         // Python
		"3 days 02:03:04":       74*time.Hour + 3*time.Minute + 4*time.Second,         // PostgreSQL
		"5m0s":                  5 * time.Minute,                                      // Go
		"500µs":                 time.Millisecond,
		"P0Y0M1DT0H5M0S":        day + 5*time.Minute, // XML Schema
		"PT1.5H":                90 * time.Minute,
		"P0.5D":                 12 * time.Hour,
		`"PT15M"`:               15 * time.Minute,
		" 90s\n":                90 * time.Second,
		bigEndian(1500):         1500 * time.Millisecond,
		bigEndian(0):            0,
		javaSerialized("1500"):  1500 * time.Millisecond,
		"1798000000ms":          1_798_000_000 * time.Millisecond,
	} {
		c, _, err := controlOf(t, ControlNames{}, Header{HeaderScheduleDelay, []byte(text)})
		if err == nil {
			err = c.Check(now)
		}
		if err != nil || c.Delay != want || !c.HasDelay {
			t.Errorf("%q: %v, %v; want %v", text, c.Delay, err, want)
		}
		if got, err := timetext.ParseDelay(text); (err != nil || got != want) && !lacksUnit(text, err) {
			t.Errorf("%q as a text: %v, %v", text, got, err)
		}
	}
}

func TestAmbiguousDurations(t *testing.T) {
	for text, cause := range map[string]string{
		"05:00":                      "could be hours and minutes, or minutes and seconds",
		"5M":                         "could be minutes (m) or months",
		"2 months":                   "has years or months",
		"1y":                         "has years or months",
		"5 m 5 m":                    "is not a duration",
		"5 m 1 h":                    "is not a duration",
		"5 minutes,":                 "is not a duration",
		"00:61:00":                   "is not a duration",
		"0:5:0":                      "is not a duration",
		"1h 00:05:00":                "is not a duration",
		"1.5":                        "has a fraction and no unit",
		"PT1.5H5M":                   "is not an ISO 8601 duration",
		"15251 weeks":                "is not a duration",
		"106751 days 99:00:00":       "is not a duration",
		bigEndian(1_767_225_600_000): "looks like a point in time",
		"2026-01-01T18:00+01:00":     "is a point in time, which belongs in chronos-schedule-ts",
		"µ":                          "is not a duration",
		"min":                        "is not a duration",
	} {
		checkRejected(t, HeaderScheduleDelay, text, cause)
	}
}

// TestUnixSecondsRejectedAsDelay covers Unix times that, read as milliseconds, are about 20 days.
func TestUnixSecondsRejectedAsDelay(t *testing.T) {
	const now = 1_798_000_123_456
	for text, refusal := range map[string]bool{
		"1798000123":             true,
		"1798003723":             true, // in an hour
		"1797996523":             true, // an hour ago: sent late
		"1798432123":             true,
		"1767225600":             false, // Not near now: 20.45 days may be meant.
		"1900000000":             false,
		"1798000":                false,
		"1798000123ms":           false,
		"499h26m40.123s":         false, // The same length, with units.
		bigEndian(1_798_000_123): true,
	} {
		c, _, err := controlOf(t, ControlNames{}, Header{HeaderScheduleDelay, []byte(text)})
		if err != nil {
			t.Fatal(err)
		}
		checkErr := c.Check(now)
		if (checkErr != nil) != refusal {
			t.Errorf("%q: %v; want a refusal: %v", text, checkErr, refusal)
		}
		if checkErr != nil {
			checkMessage(t, checkErr)
		}
	}
	// Three weeks are 1,814,400,000 ms, and the same number of seconds is the first of July 2027. A program
	// that subtracts two times is off by some milliseconds.
	for _, text := range []string{"1814400000", "1814399998", "1814400007"} {
		c, _, err := controlOf(t, ControlNames{}, Header{HeaderScheduleDelay, []byte(text)})
		if err != nil || c.Check(1_814_400_000_000) != nil {
			t.Errorf("three weeks, on that day: %v, %v", err, c.Check(1_814_400_000_000))
		}
	}
}

// lacksUnit reports whether a text is a number, and was refused for that.
func lacksUnit(text string, err error) bool {
	_, isNumber, _ := timetext.Delay(bytes.TrimPrefix(timetext.Unwrap([]byte(text)), []byte("-")))
	return isNumber && err != nil && strings.Contains(err.Error(), "has no unit")
}

func TestOnlyAHeaderHasDurationsWithoutAUnit(t *testing.T) {
	for text, want := range map[string]string{
		"30": "as in 30s or 30ms", " 030 ": "has no unit", `"30"`: "has no unit", "-1500": "has no unit",
		"1798000123": "may be a point in time", "1798000123456": "may be a point in time",
		bigEndian(1500): "has no unit", "0": "", "30ms": "", "-5s": "",
	} {
		_, err := timetext.ParseDueDelay(text)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestWithoutQuotes(t *testing.T) {
	for v, want := range map[string]string{
		`"21602f83"`: "21602f83", `"a b"`: "a b", `"é"`: "é", `"\u00e9\n"`: "é\n", `"a\"b"`: `a"b`,
		`"\"a\""`: "a", `"\"\""`: `""`, `""`: `""`, `"`: `"`, `"a`: `"a`, `a"`: `a"`, `"a"b"`: `"a"b"`,
		`"a\"`: `"a\"`, `"\q"`: `"\q"`, "\"a\nb\"": "\"a\nb\"", `""a""`: `""a""`, "\"\xff\"": "\xff",
		"\"\xff\\n\"": "\"\xff\\n\"", "": "", "a": "a", `'a'`: `'a'`,
	} {
		got := string(WithoutQuotes([]byte(v)))
		if got != want || string(WithoutQuotes([]byte(got))) != want {
			t.Errorf("%q: %q, want %q", v, got, want)
		}
	}
}
