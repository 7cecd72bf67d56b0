package staging

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

func TestAnotherTimetableKeepsAnOverdueRun(t *testing.T) {
	earlier, _ := declarationOf(batch.Record{}, &batch.Control{Cron: []byte("@daily")}, "")
	d, _ := declarationOf(batch.Record{}, &batch.Control{Cron: []byte("@weekly")}, "")
	for _, job := range []Running{
		{Due: testNow - 1, Cron: "@daily"},
		{Due: testNow + 1, Cron: "@daily", Jitter: Jitter{Window: time.Hour, Offset: time.Minute}},
	} {
		if got := d.Resume(earlier, job, testNow); got.HasOwnTime || got.Due != job.Due || got.Cron != "" {
			t.Errorf("%+v becomes %+v", job, got)
		}
		job.IsPaused = true
		if !d.Resume(earlier, job, testNow).HasOwnTime {
			t.Errorf("%+v keeps a run that its pause skips", job)
		}
	}
	if bare := (Declaration{Rule: d.Rule, First: d.First}); bare.Edits(d) || d.Edits(bare) {
		t.Error("a declaration without a timetable has no series")
	}
}

func TestTimetablesAreComparedByTheirMeaning(t *testing.T) {
	const hour = UnixMs(3600_000)
	cron := func(text, zone string, start UnixMs) batch.Control {
		return batch.Control{Cron: []byte(text), Tz: []byte(zone), Start: start}
	}
	hourly := func(first UnixMs) batch.Control { return batch.Control{Every: time.Hour, HasTs: true, Due: first} }
	for i, c := range []struct {
		before, after batch.Control
		isRetimed     bool
	}{
		{cron("0 9 * * 1-5", "", 0), cron("0  9 * * MON-FRI", "UTC", 0), false},
		{cron("0 0 * * *", "", 0), cron("@daily", "", 0), false},
		{cron("0 18 * * THU", "", 0), cron("cron(0 18 ? * 5 *)", "", 0), false},
		{cron("@daily", "", testNow-hour), cron("@daily", "", testNow), false},
		{hourly(testNow - 5*hour + 7), hourly(testNow + 7), false},
		{cron("0 9 * * *", "", 0), cron("0 10 * * *", "", 0), true},
		{cron("0 9 * * *", "", 0), cron("0 9 * * *", "Asia/Tokyo", 0), true},
		{cron("0 9 L * *", "", 0), cron("0 9 LW * *", "", 0), true},
		{cron("@daily", "", 0), cron("@daily", "", testNow+hour), true},
		{cron("@daily", "", 0), cron("nonsense", "", 0), true},
		{hourly(testNow + 7), hourly(testNow + 8), true},
		{hourly(testNow + 7), hourly(testNow + hour + 7), true},
	} {
		earlier, _ := declarationOf(batch.Record{}, &c.before, "")
		d, _ := declarationOf(batch.Record{}, &c.after, "")
		if got := d.Resume(earlier, Running{Due: testNow + 7}, testNow); got.IsRetimed != c.isRetimed {
			t.Errorf("edit %d gives %+v", i, got)
		}
	}
}

func TestTheMemoryOfAnEndedRecordIsStoredExactly(t *testing.T) {
	for _, want := range []Ended{
		{Times: Timetable{Every: time.Hour}, First: entry.Never, Until: entry.Never, Count: 3, Runs: 5, KeptUntil: testNow},
		{Times: Timetable{Cron: "@daily", Tz: "Asia/Tokyo", Start: testNow}, First: -1, Until: -2},
	} {
		p := want.Encode()
		b := WithAnnotations(WithHistory(BuildCommands(testNow, nil), []byte("events")),
			[]Annotation{{Kind: AnnotateEnded, ID: "a", Memory: string(p)}})
		all, err := ReadAnnotations(b)
		if _, commandsErr := ReadCommands(b); err != nil || commandsErr != nil || string(HistoryOf(b)) != "events" {
			t.Fatal(err, commandsErr)
		}
		if got, err := DecodeEnded([]byte(all[0].Memory)); err != nil || *got != want {
			t.Errorf("%+v becomes %+v (%v)", want, got, err)
		}
		if _, err := DecodeEnded(p[:len(p)-1]); err == nil {
			t.Error("a truncated memory is accepted")
		}
	}
}
