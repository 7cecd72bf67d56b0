package recur

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

func TestExtensions(t *testing.T) {
	const from = "2026-01-01T00:00:00Z"
	for text, want := range map[string]string{
		"0 9 L * *":           "2026-01-31 2026-02-28 2026-03-31 2026-04-30",
		"0 0 9 l-3 * ?":       "2026-01-28 2026-02-25 2026-03-28",
		"0 9 L-30 * *":        "2026-01-01 2026-03-01 2026-05-01",
		"0 9 L-28 FEB *":      "2028-02-01 2032-02-01",
		"0 9 LW * *":          "2026-01-30 2026-02-27 2026-03-31 2026-04-30 2026-05-29",
		"0 9 15W * ?":         "2026-01-15 2026-02-16 2026-03-16 2026-04-15",
		"0 9 1w AUG *":        "2026-08-03 2027-08-02",
		"0 9 31W 4-7 *":       "2026-05-29 2026-07-31",
		"0 9 15,L * *":        "2026-01-15 2026-01-31 2026-02-15",
		"0 9 * * 5L":          "2026-01-30 2026-02-27 2026-03-27",
		"0 15 10 ? * fril":    "2026-01-30 2026-02-27 2026-03-27",
		"0 15 10 ? * FRI#3":   "2026-01-16 2026-02-20 2026-03-20",
		"0 9 * * 5#3":         "2026-01-16 2026-02-20 2026-03-20",
		"0 9 * * 7#1,0L":      "2026-01-04 2026-01-25 2026-02-01",
		"0 9 * * FRI#5":       "2026-01-30 2026-05-29",
		"0 9 * FEB SUN#5":     "2032-02-29 2060-02-29",
		"0 9 L * MON#1":       "2026-01-05 2026-01-31 2026-02-02",
		"0 9 * JUL WED,SAT#1": "2026-07-01 2026-07-04 2026-07-08",
	} {
		got := occurrences(t, parse(t, text, ""), ms(t, from), len(strings.Fields(want)))
		for i := range got {
			got[i], _, _ = strings.Cut(got[i], "T")
		}
		if strings.Join(got, " ") != want || !IsExtended(text) {
			t.Errorf("%q: %v, want %v; extended: %v", text, got, want, IsExtended(text))
		}
	}
	for _, text := range []string{"0 9 * JUL WED", "0 0 9 ? jul wed", "@weekly", "@every P7D from 2026-10-20T09:00:00"} {
		parse(t, text, "")
		if IsExtended(text) {
			t.Errorf("%q counts as extended", text)
		}
	}
}

func TestInvalidExtensions(t *testing.T) {
	for text, want := range map[string]string{
		"0 15 10 ? * 6#3":      "is ambiguous, because day 6 is SAT in cron, but FRI in Quartz; write the name",
		"0 15 10 ? * 6L":       "day 6 is SAT in cron, but FRI in Quartz",
		"15 10 ? * 7l":         "day 7 is SUN in cron, but SAT in Quartz",
		"0 15 10 ? * FRIL,1-2": "day 1 is MON in cron, but SUN in Quartz",
		"0 15 10 ? * L":        "is not a day of the week; write SAT",
		"0 9 * * FRI#0":        "must be 1-5",
		"0 9 * * FRI#6":        "must be 1-5",
		"0 9 * * 8L":           "out of range",
		"0 9 ? * 8L":           "out of range",
		"0 9 * * FOO#1":        "invalid weekday",
		"0 9 L-31 * *":         "must be 1-30",
		"0 9 0W * *":           "must be 1-31",
		"0 9 32W * *":          "must be 1-31",
		"0 9 30W,L-29 FEB *":   "never matches",
	} {
		_, err := Parse(text, "")
		if e := (*Error)(nil); errors.As(err, &e) && strings.Contains(e.Reason, want) {
			checkMessage(t, e)
		} else {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
	for _, text := range []string{
		"L * * * *", "* L * * *", "* * * L *", "* * W * *", "* * L/2 * *", "* * 1-15W * *", "* * L-3W * *", "* * L- * *",
		"* * L-+3 * *", "* * 5L * *", "* * 5#3 * *", "* * * * 5W", "* * * * #3", "* * * * FRI#", "* * * * FRI#L",
		"* * * * FRILL", "* * * * FRI#1#2", "* * * * MON-FRI#1", "* * * * MON-FRIL", "* * * * *L", "* * * * FRI#1/2",
	} {
		if _, err := Parse(text, ""); err == nil || !strings.Contains(err.Error(), "is not a list") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// dayRule is an item of a day field, with the oracle's reading of it. The oracle looks at all days
// of the month instead of computing one.
type dayRule struct {
	text    string
	matches func(date time.Time) bool
}

// daysOfMonth returns the days in date's month for which keep is true.
func daysOfMonth(date time.Time, keep func(time.Time) bool) (days []int) {
	for d := date.AddDate(0, 0, 1-date.Day()); d.Month() == date.Month(); d = d.AddDate(0, 0, 1) {
		if keep(d) {
			days = append(days, d.Day())
		}
	}
	return days
}

func randomDayRule(rng *rand.Rand) dayRule {
	anyDay := func(time.Time) bool { return true }
	isWorkday := func(d time.Time) bool { return d.Weekday() != time.Saturday && d.Weekday() != time.Sunday }
	n := []int{1, 2, 28, 29, 30, 31, 1 + rng.IntN(31), 1 + rng.IntN(31)}[rng.IntN(8)]
	switch rng.IntN(5) {
	case 0:
		return dayRule{"L", func(d time.Time) bool { return d.AddDate(0, 0, 1).Day() == 1 }}
	case 1:
		n = min(n, 30)
		return dayRule{fmt.Sprint("L-", n), func(d time.Time) bool { return d.Day()+n == len(daysOfMonth(d, anyDay)) }}
	case 2:
		return dayRule{"LW", func(d time.Time) bool { return d.Day() == slices.Max(daysOfMonth(d, isWorkday)) }}
	case 3:
		return dayRule{fmt.Sprint(n, "W"), func(d time.Time) bool {
			nearest := slices.MinFunc(daysOfMonth(d, isWorkday), func(a, b int) int { return (a-n)*(a-n) - (b-n)*(b-n) })
			return d.Day() == nearest && n <= len(daysOfMonth(d, anyDay))
		}}
	default:
		return dayRule{fmt.Sprint(n), func(d time.Time) bool { return d.Day() == n }}
	}
}

func randomWeekdayRule(rng *rand.Rand) dayRule {
	number, nth := rng.IntN(8), 1+rng.IntN(5)
	weekday, text := time.Weekday(number%7), fmt.Sprint(number)
	if rng.IntN(2) == 0 {
		text = weekday.String()[:3]
	}
	isWeekday := func(d time.Time) bool { return d.Weekday() == weekday }
	switch rng.IntN(5) {
	case 0:
		return dayRule{text, isWeekday}
	case 1, 2:
		return dayRule{text + "L", func(d time.Time) bool { return d.Day() == slices.Max(daysOfMonth(d, isWeekday)) }}
	default:
		return dayRule{fmt.Sprint(text, "#", nth), func(d time.Time) bool {
			return slices.Index(daysOfMonth(d, isWeekday), d.Day())+1 == nth
		}}
	}
}

// newExtendedCron returns an expression with extensions, whose times are in the hours in which
// zones change their offset. Only isDate knows its days.
func newExtendedCron(rng *rand.Rand) (c randomCron, isDate func(date time.Time) bool) {
	c = randomCron{
		second: field{has: map[int]bool{0: true}}, minute: field{text: "0,30", has: map[int]bool{0: true, 30: true}},
		hour: field{text: "0-3,23", has: map[int]bool{0: true, 1: true, 2: true, 3: true, 23: true}},
		day:  everyValue(1, 31), month: everyValue(1, 12), weekday: everyValue(0, 6),
	}
	if rng.IntN(3) == 0 {
		c.hour = everyValue(0, 23)
	}
	var rules []dayRule
	list := func(random func(*rand.Rand) dayRule) string {
		var items []string
		for range 1 + rng.IntN(2) {
			rule := random(rng)
			rules, items = append(rules, rule), append(items, rule.text)
		}
		return strings.Join(items, ",")
	}
	days, weekdays := "*", "?"
	fields := rng.IntN(3)
	if fields != 0 {
		days = list(randomDayRule)
	}
	if fields != 1 {
		weekdays = list(randomWeekdayRule)
	}
	c.text = strings.Join([]string{c.minute.text, c.hour.text, days, "*", weekdays}, " ")
	return c, func(date time.Time) bool {
		return slices.ContainsFunc(rules, func(r dayRule) bool { return r.matches(date) })
	}
}

const quarterHour = 15 * time.Minute

// randomYears returns three years between 1987 and 2110 in which the zone changes its offset only at
// quarter hours, which are the oracle's steps.
func randomYears(rng *rand.Rand, zone *time.Location) (from, to time.Time) {
	start := time.Date(1987+rng.IntN(120), time.January, 20, 0, 0, 0, 0, time.UTC)
	from, to = farFromChanges(zone, start, -48*time.Hour), farFromChanges(zone, start.AddDate(3, 0, 0), 48*time.Hour)
	for at := from; at.Before(to); at = at.AddDate(0, 0, 1) {
		if since, _ := at.In(zone).ZoneBounds(); since.After(from) && !since.Truncate(quarterHour).Equal(since) {
			return randomYears(rng, zone)
		}
	}
	return from, to
}

func TestExtensionsAgainstTheOracle(t *testing.T) {
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 2))
	for i := 0; i < len(oracleZones); i += seeds.Stride() {
		name := oracleZones[i]
		zone, err := time.LoadLocation(name)
		if err != nil {
			t.Fatal(err)
		}
		c, isDate := newExtendedCron(rng)
		dates := map[time.Time]bool{}
		c.isDate = func(local time.Time) bool {
			date := time.Date(local.Year(), local.Month(), local.Day(), 0, 0, 0, 0, time.UTC)
			matches, ok := dates[date]
			if !ok {
				matches = isDate(date)
				dates[date] = matches
			}
			return matches
		}
		from, to := randomYears(rng, zone)
		want := c.naive(zone, from, to, quarterHour)
		checkRun(t, parse(t, c.text, name), want, UnixMs(from.UnixMilli()), UnixMs(to.UnixMilli()))
		if t.Failed() || len(want) == 0 {
			t.Fatalf("seed %d: %q in %s from %v has %d occurrences", seed, c.text, name, from, len(want))
		}
	}
}
