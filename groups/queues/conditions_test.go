package queues

import (
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/clock"
)

func TestReachedLimitIsReportedUntilTheReportExpires(t *testing.T) {
	var full dispatch.GroupMetrics
	full.Full = 2
	found := limitFinding(map[string]dispatch.GroupMetrics{"fine": {}, "g": full})
	reports := map[int32]receivedReport{2: {report: report{Limits: found}}}
	if got := problemsOf(reports, 0); got != (Problems{Limits: `group "g" gets no new jobs from 2 of its partitions`}) {
		t.Errorf("the problems are %+v", got)
	}
	if got := problemsOf(reports, reportLifetime); got != (Problems{}) {
		t.Errorf("an expired report still gives %+v", got)
	}
}

func TestLatestDropsAreNamed(t *testing.T) {
	partitions := make([]measurement, 6)
	for i := range partitions {
		partitions[i].Topic, partitions[i].Index = "t", int32(i)
		partitions[i].Totals.AddDropped(1, share.Drop{At: clock.UnixMs(i), Offset: 7})
	}
	f := dropFinding(recentDrops("g", partitions, clock.UnixMs(dropsReportedFor.Milliseconds())))
	if got := f.text(); !strings.HasPrefix(got, `group "g" dropped offset 7 of t-5 (reason: rejected`) ||
		!strings.HasSuffix(got, "and 2 more") {
		t.Error(got)
	}
}

func TestFindingsOfOtherBrokersAreCutAndCleaned(t *testing.T) {
	var f finding
	for range 2 {
		f.merge(finding{Examples: slices.Repeat([]string{strings.Repeat("a\n\x1b", 1000)}, 100)})
	}
	if got := f.text(); len(got) > examplesMax*(exampleRunesMax+10) || strings.ContainsAny(got, "\n\x1b") {
		t.Errorf("the text has %d bytes: %.40q", len(got), got)
	}
}
