package staging

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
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
	if old := (Declaration{Rule: d.Rule, First: d.First}); old.Edits(earlier, testNow) || !old.Edits(d, testNow) {
		t.Error("a broker of version 0.4.0 gets a response that it does not expect")
	}
}
