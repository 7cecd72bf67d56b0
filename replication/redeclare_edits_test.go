package replication

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Each job is declared at midnight UTC, and edited 60 hours later.
func TestAnEditNeitherRepeatsNorSkipsARun(t *testing.T) {
	testenv.Slow(t)
	const ends = 0
	for _, c := range []struct {
		before, after string
		hour, left    int
	}{
		{"every=1d", "every=1d;until=$far", 72, 0},
		{"every=1d;ts=$T09:00Z;until=$far", "every=1d;ts=$T09:00Z", 81, 0},
		{"every=1d;count=5", "every=1d;count=5;until=$far", 72, 3},
		{"every=1d;count=5", "every=1d;count=9", 72, 7},
		{"every=1d;count=5", "every=1d", 72, 0},
		{"every=1d", "every=1d;count=2", 72, 2},
		{"every=1d;count=5", "every=1d;count=2", ends, 0},
		{"every=1d;ts=$T09:00Z", "every=1d;ts=$T09:00Z;until=$T10:00Z", ends, 0},
		{"every=1d", "every=1d;tz=Asia/Tokyo", 72, 0},
		{"every=1d;tz=Asia/Tokyo", "every=1d", 72, 0},
		{"every=7d;ts=$T09:00Z", "every=7d;ts=$T09:00Z;tz=Asia/Tokyo", 177, 0},
		{"every=7d;ts=$T10:00;tz=UTC", "every=7d;ts=$T10:00;tz=Asia/Tokyo", 169, 0},
		{"every=1d;ts=$T09:00Z", "every=2d;ts=$T09:00Z", 105, 0},
		{"every=1d;ts=$T09:00Z;count=5", "every=1d;ts=$T10:00Z;count=5", 82, 2},
		{"cron=0 9 * * *;count=5", "cron=0 10 * * *;count=5", 82, 2},
		{"every=720h", "every=696h", 720, 0},
		{"every=61h", "every=60h", 61, 0},
		{"every=1d", "every=7d;tz=Asia/Tokyo", 72, 0},
		{"every=1d;count=5", "every=2h;count=5", 62, 3},
		{"every=1d;count=5", "every=1d;count=5;delay=1h", 72, 3},
		{"every=1d;count=5", "every=2h;count=5;delay=0", 62, 3},
		{"every=1d;count=5", "every=7d;count=4;tz=Asia/Tokyo;delay=1h", 72, 2},
	} {
		for _, door := range []string{"same partition", "other partition", "transaction"} {
			t.Run(fmt.Sprint(c.before, " to ", c.after, " in ", door), func(t *testing.T) {
				n := startWide(t, 2)
				n.sendAcked(0, "", "chronos-schedule-cron=@daily", scheduleID)
				probe := n.job()
				n.sendAcked(0, "", cancel)
				n.advance(probe.Due.Sub(probe.Appended))
				midnight := time.UnixMilli(int64(probe.Due)).UTC()
				spell := strings.NewReplacer(";", ";chronos-schedule-", "$far", "2100-01-01T00:00Z",
					"$", midnight.Format(time.DateOnly))
				headers := func(rule string) string { return spell.Replace(scheduleID + ";" + rule) }
				n.sendAcked(0, "old", strings.Split(headers(c.before), ";")...)
				for range 5 {
					n.advance(12 * time.Hour)
				}
				runs := len(n.all())
				if door == "transaction" {
					n.stageInTxn(0, 0, strings.Split(strings.ReplaceAll(headers(c.after), "=", ";"), ";")...)
					n.commitIn(0)
				} else {
					n.sendAcked(map[string]int32{"other partition": 1}[door], "new", strings.Split(headers(c.after), ";")...)
				}
				n.idle()
				n.restart()
				n.idle()
				if len(n.all()) != runs {
					t.Errorf("the edit has delivered a run: %q", n.all())
				}
				if c.hour == ends {
					if n.Metrics().Pending != 0 {
						t.Errorf("%+v is pending", n.job())
					}
					return
				}
				want := clock.ToMs(midnight.Add(time.Duration(c.hour) * time.Hour))
				if job := n.job(); job.Due != want || int(job.Count) != c.left {
					t.Errorf("the next run is after %v, and %d are left", job.Due.Sub(probe.Due), job.Count)
				}
			})
		}
	}
}
