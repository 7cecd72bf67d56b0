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
	if bare := (Declaration{Rule: d.Rule, First: d.First}); bare.Edits(earlier, testNow) || !bare.Edits(d, testNow) {
		t.Error("a declaration without a timetable must edit only its own rule")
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
