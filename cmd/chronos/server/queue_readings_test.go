package server

import (
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/groups/queues"
)

func TestOnlyTheProblemOfAQueueIsReported(t *testing.T) {
	got := slices.DeleteFunc(queueReadings(queues.Problems{Limits: "group g"}),
		func(r condition.Reading) bool { return r.Level == condition.Fine })
	if len(got) != 1 || got[0].Level != condition.Failing || !strings.HasSuffix(got[0].Summary, ": group g") {
		t.Errorf("the conditions are %+v", got)
	}
}
