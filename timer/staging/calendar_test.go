package staging

import (
	"errors"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/batch/timetext"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// stageOne stages one record and returns its decision and options.
func stageOne(t *testing.T, p Plan, headers ...batch.Header) (Decision, ScheduleOptions, error) {
	t.Helper()
	b, _, err := Stage(nil, clientBatch(t, compression.None, clientRecord{Value: "x", Headers: headers}), p)
	if err != nil {
		return Decision{}, ScheduleOptions{}, err
	}
	_, decisions := staged(t, b)
	options, err := decisions[0].Options()
	if err != nil {
		t.Fatal(err)
	}
	return decisions[0], options, nil
}

// A daily record with a time zone keeps its local time of 09:00 across a daylight saving change.
func TestCalendarDayInterval(t *testing.T) {
	at := func(text string) UnixMs {
		ms, err := timetext.ParseTime(text)
		if err != nil {
			t.Fatal(err)
		}
		return ms
	}
	every, berlin := header(batch.HeaderScheduleEvery, "P1D"), header(batch.HeaderScheduleTz, "Europe/Berlin")
	for _, c := range []struct {
		name, now string
		headers   []batch.Header
		cron      string
		want      []string
	}{
		{
			"with a first time", "2026-10-20T12:00:00Z",
			[]batch.Header{every, berlin, header(batch.HeaderScheduleTs, "2026-10-24T09:00+02:00")},
			"@every P1D from 2026-10-24T09:00:00",
			[]string{"2026-10-24T07:00:00Z", "2026-10-25T08:00:00Z", "2026-10-26T08:00:00Z"},
		},
		{
			"from now on", "2026-10-24T07:00:00Z",
			[]batch.Header{every, berlin},
			"@every P1D from 2026-10-24T09:00:00",
			[]string{"2026-10-25T08:00:00Z", "2026-10-26T08:00:00Z"},
		},
		{
			"without a zone", "2026-10-24T07:00:00Z",
			[]batch.Header{every},
			"",
			[]string{"2026-10-25T07:00:00Z", "2026-10-26T07:00:00Z"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := plan()
			p.Now = at(c.now)
			d, options, err := stageOne(t, p, c.headers...)
			if err != nil {
				t.Fatal(err)
			}
			if options.Recur.Cron != c.cron || (options.Recur.Every == 0) != (c.cron != "") {
				t.Errorf("the log has %+v", options.Recur)
			}
			due := d.Due
			for i, want := range c.want {
				if i > 0 {
					var ok bool
					if due, ok, err = options.Recur.Next(entry.Occurrence(i), due, due+3); !ok || err != nil {
						t.Fatal(ok, err)
					}
				}
				if due != at(want) {
					t.Errorf("occurrence %d is due at %s, want %s", i, due.Time().UTC(), want)
				}
			}
		})
	}
}

// The end time is validated against the first occurrence in the time zone, even on a 23-hour day.
func TestCalendarDayIntervalEndTime(t *testing.T) {
	p := plan()
	p.Now = 1_774_706_400_000 // 2026-03-28T15:00 in Berlin; the same time comes 23 hours later
	for until, ok := range map[UnixMs]bool{
		p.Now.Add(23 * time.Hour): true, p.Now.Add(23*time.Hour - time.Millisecond): false,
	} {
		_, _, err := stageOne(t, p, header(batch.HeaderScheduleEvery, "1 day"),
			header(batch.HeaderScheduleTz, "Europe/Berlin"),
			header(batch.HeaderScheduleUntil, time.UnixMilli(int64(until)).UTC().Format(time.RFC3339Nano)))
		var rejection *batch.ControlError
		if (err == nil) != ok ||
			err != nil && (!errors.As(err, &rejection) || rejection.Header != batch.HeaderScheduleUntil) {
			t.Errorf("until %d: %v", until, err)
		}
	}
	_, _, err := stageOne(t, p, header(batch.HeaderScheduleEvery, "P1D"),
		header(batch.HeaderScheduleTz, "Europe/Berlinn"))
	var rejection *batch.ControlError
	if !errors.As(err, &rejection) || rejection.Header != batch.HeaderScheduleTz {
		t.Errorf("an unknown zone: %v", err)
	}
}

// A repeated declaration is compared with the stored spelling.
func TestThursdayIsStoredWithoutACapitalH(t *testing.T) {
	_, options, err := stageOne(t, Plan{Now: 1_800_000_000_000}, header(batch.HeaderScheduleCron, "0 10 * * MON-THU"))
	if want := "0 10 * * MON-Thu"; err != nil || options.Recur.Cron != want {
		t.Errorf("the stored expression is %q, %v; want %q", options.Recur.Cron, err, want)
	}
}
