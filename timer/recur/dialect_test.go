package recur

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestDialectsAreStoredInOurOwn(t *testing.T) {
	for text, want := range map[string]string{
		"cron(0 10 * * ? *)":          "0 10 * * *",
		"CRON( 0/15 9-17 ? * 2-6 * )": "0/15 9-17 * * MON-FRI",
		"cron(0 12 ? * 1,7 *)":        "0 12 * * SUN,SAT",
		"cron(0 12 ? * L *)":          "0 12 * * SAT",
		"cron(0 12 ? * 5 *)":          "0 12 * * Thu",
		"cron(0 12 * * sat *)":        "0 12 * * SAT",
		"cron(30 2 ? * 2#1 *)":        "30 2 * * MON#1",
		"cron(0 8 ? * 2/2 *)":         "0 8 * * MON,WED,FRI",
		"cron(0 8 ? * 6-2/2 *)":       "0 8 * * FRI,SUN",
		"cron(0 8 LW * ? *)":          "0 8 LW * *",
		"cron(15 10 ? * 6L 2030)":     "0 15 10 * * FRIL 2030",
		"0 15 10 ? * 6#3 *":           "0 15 10 * * FRI#3",
		"0 15 10 * * ? *":             "0 15 10 * * *",
		"0 15 10 * * ?\t2030/2":       "0 15 10 * * * 2030/2",
		"0 10 * * ? *":                "0 10 * * ? *", // Earlier versions accepted these two.
		"0 15 10 ? * 6":               "0 15 10 ? * 6",
	} {
		got := Normalize(text)
		if _, err := Parse(got, ""); got != want || Normalize(got) != got || err != nil {
			t.Errorf("%s is stored as %q, want %q: %v", text, got, want, err)
		}
		if HasYears(got) != strings.Contains(text, "2030") || got != text && CheckNew(got) != nil {
			t.Errorf("%s: has years: %v; as a new one: %v", text, HasYears(got), CheckNew(got))
		}
	}
}

func TestInvalidDialects(t *testing.T) {
	for text, want := range map[string]string{
		"cron(0 10 * * *)":           "has 5 fields; write six fields",
		"cron(0 10 * * ? *":          "does not end with )",
		"cron()":                     "has 0 fields",
		"cron(0 10 ? * 0 *)":         "numbers from 1 for Sunday",
		"cron(0 10 ? * 2/0 *)":       "is not a list of days",
		"cron(0 10 13 * 6 *)":        "write ? for one of them",
		"cron(61 10 ? * * *)":        `"cron(61 10 ? * * *)" is not a cron`,
		"cron(0 10 * * ? 30)":        "from 1970 to 2199",
		"cron(0 10 * * ? 2200)":      "from 1970 to 2199",
		"cron(0 10 * * ? 2031-2030)": "is not a list of years",
		"0 0 10 * * 6 *":             "is ambiguous",
		"0 10 ? * MON-FRI *":         `write "cron(0 10 ? * MON-FRI *)" or "0 10 * * MON-FRI"`,
		"0 10 * * ? 2030":            `write "cron(0 10 * * ? 2030)"`,
		"rate(5 minutes)":            "write it as chronos-schedule-every",
	} {
		if _, err := Parse(Normalize(text), ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

func TestRunsOfDialects(t *testing.T) {
	for text, want := range map[string][]string{
		"cron(0 10 * * ? *)":            {"2030-01-01 10:00", "2030-01-02 10:00", "2030-01-03 10:00"},
		"0 10 * * ? *":                  {"2030-01-01 00:10", "2030-01-01 01:10", "2030-01-01 02:10"},
		"cron(0 9 ? * 7-1 *)":           {"2030-01-05 09:00", "2030-01-06 09:00", "2030-01-12 09:00"},
		"cron(15 10 ? 12 6L 2030-2031)": {"2030-12-27 10:15", "2031-12-26 10:15"},
		"cron(0 0 1 1 ? 2029,2199)":     {"2199-01-01 00:00"},
		"0 0 0 29 2 ? 2030/3":           {"2036-02-29 00:00", "2048-02-29 00:00", "2060-02-29 00:00"},
		"cron(0 * * * ? 2029)":          nil,
	} {
		c, err := Parse(Normalize(text), "")
		var got []string
		at, ok := c.Next(UnixMs(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()))
		for ; ok && len(got) < 3; at, ok = c.Next(at) {
			got = append(got, at.Time().UTC().Format("2006-01-02 15:04"))
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s runs at %q, want %q: %v", text, got, want, err)
		}
	}
}
