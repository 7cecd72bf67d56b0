package server

import (
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/timer/run"
)

func TestOnlyTheFirstQueuesWithStalledRunsAreNamed(t *testing.T) {
	twoRuns := func(state run.State) (s queues.RunStats) {
		s.Counts[slices.Index(run.States[:], state)] = 2
		return s
	}
	all := map[string]queues.RunStats{"failing": twoRuns(run.Failed)}
	if r := stalledRunsReading(all); r.Level != condition.Fine {
		t.Errorf("without stalled runs, the condition is %+v", r)
	}
	for name := range strings.FieldsSeq("a b c d e f g") {
		all[name] = twoRuns(run.Stalled)
	}
	r := stalledRunsReading(all)
	if r.Level != condition.Near || !strings.HasSuffix(r.Summary, `2 in queue "e", and others in 2 more`) ||
		!strings.HasSuffix(r.Remedy, "chronos run retry QUEUE --stalled") {
		t.Errorf("the condition is %+v", r)
	}
}
