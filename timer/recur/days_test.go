package recur

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

func TestDaysKeepTheirTimeOfDay(t *testing.T) {
	for _, c := range []struct {
		n           int
		first, zone string
		text        string
		next        []string
	}{
		{
			1, "2026-10-23T09:00:00+02:00", "Europe/Berlin", "@every P1D from 2026-10-23T09:00:00",
			[]string{"2026-10-24T07:00:00Z", "2026-10-25T08:00:00Z", "2026-10-26T08:00:00Z"},
		},
		{ // 02:30 does not exist on 29 March, so the run is at the end of the gap.
			1, "2026-03-28T02:30:00.125+01:00", "Europe/Berlin", "@every P1D from 2026-03-28T02:30:00.125",
			[]string{"2026-03-29T01:00:00.125Z", "2026-03-30T00:30:00.125Z"},
		},
		{ // 02:30 occurs twice on 25 October, and the interval starts at the second.
			1, "2026-10-25T02:30:00+01:00", "Europe/Berlin", "@every P1D from 2026-10-25T02:30:00",
			[]string{"2026-10-26T01:30:00Z"},
		},
		{ // Only the first of two equal local times is an occurrence.
			1, "2026-10-24T02:30:00+02:00", "Europe/Berlin", "@every P1D from 2026-10-24T02:30:00",
			[]string{"2026-10-25T00:30:00Z", "2026-10-26T01:30:00Z"},
		},
		{
			14, "2026-03-20T09:00:00-04:00", "America/New_York", "@every P14D from 2026-03-20T09:00:00",
			[]string{"2026-04-03T13:00:00Z", "2026-04-17T13:00:00Z"},
		},
		{
			1, "2026-03-28T23:59:59.999Z", "", "@every P1D from 2026-03-28T23:59:59.999",
			[]string{"2026-03-29T23:59:59.999Z"},
		},
	} {
		first := ms(t, c.first)
		text, err := EveryDays(c.n, first, c.zone)
		if err != nil || text != c.text {
			t.Errorf("%d days from %s: %q, %v; want %q", c.n, c.first, text, err, c.text)
			continue
		}
		rule := parse(t, text, c.zone)
		prev := first
		for _, want := range c.next {
			next, ok := rule.NextAfterDelivery(prev, prev+5)
			if !ok || next != ms(t, want) {
				t.Errorf("%s after %d: %s, %v; want %s", text, prev, next.Time().UTC(), ok, want)
			}
			prev = next
		}
	}
}

// The test compares intervals of a day or a week with the equivalent cron expressions, in zones
// with unusual transitions.
func TestDayIntervalsMatchEquivalentCron(t *testing.T) {
	seed := seeds.New(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	zones := []string{
		"Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Pacific/Apia", "Africa/Casablanca",
		"America/Sao_Paulo", "Asia/Kathmandu", "UTC",
	}
	for range 100 {
		zone := zones[rng.IntN(len(zones))]
		first := UnixMs(1_262_304_000_000 + rng.Int64N(20*365*86_400)*1000) // from 2010 on
		location, err := zoneOf(zone)
		if err != nil {
			t.Fatal(err)
		}
		at := time.UnixMilli(int64(first)).In(location)
		n, weekday := 1, "*"
		if rng.IntN(3) == 0 {
			n, weekday = 7, fmt.Sprint(int(at.Weekday()))
		}
		text, err := EveryDays(n, first, zone)
		if err != nil {
			t.Fatal(err)
		}
		cron := fmt.Sprintf("%d %d %d * * %s", at.Second(), at.Minute(), at.Hour(), weekday)
		rule, same := parse(t, text, zone), parse(t, cron, zone)
		for range 100 {
			next, ok := rule.Next(first)
			want, wantOK := same.Next(first)
			if next != want || ok != wantOK {
				t.Fatalf("%s in %s after %d: %d, %v; the cron %s says %d", text, zone, first, next, ok, cron, want)
			}
			first = next
		}
	}
}

func TestInvalidDayIntervals(t *testing.T) {
	for _, n := range []int{0, -1, maxDays + 1} {
		if text, err := EveryDays(n, 0, ""); err == nil {
			t.Errorf("%d days: %q", n, text)
		}
	}
	if text, err := EveryDays(1, lastMs, "Europe/Berlin"); err == nil {
		t.Errorf("in the year 10000: %q", text)
	}
	if text, err := EveryDays(1, 0, "Europe/Berlinn"); err == nil {
		t.Errorf("in no zone: %q", text)
	}
	for _, text := range []string{
		"@every P1D", "@every P0D from 2026-10-23T09:00:00", "@every P01D from 2026-10-23T09:00:00",
		"@every P1D from 2026-10-23", "@every P1D from 2026-10-23T09:00:00.10", "@every P1D from 2026-02-30T09:00:00",
		"@every P1D from 2026-10-23T09:00:00Z", "@every PT1H from 2026-10-23T09:00:00",
	} {
		if _, err := Parse(text, ""); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}
