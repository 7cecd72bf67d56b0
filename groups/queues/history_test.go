package queues

import (
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
)

func measuredJobs(ready, completed int64) []measurement {
	return []measurement{
		{Undelivered: ready, Totals: share.Totals{Accepted: completed}},
		{Undelivered: -1, Blocked: 2},
	}
}

func TestHistoryHasOnePointForEachStep(t *testing.T) {
	h := history{}.next(measuredJobs(9, 1000), 0)
	h = h.next(measuredJobs(8, 1001), time.Second)
	h = h.next(measuredJobs(5, 1010), HistoryStep)
	before := h
	h = h.next(measuredJobs(5, 1040), 3*HistoryStep) // The monitor has missed a step.
	h = h.next(measuredJobs(0, 0), 4*HistoryStep)    // The topic was deleted.
	want := []Point{
		{Ready: 9, Blocked: 2},
		{Ready: 5, Blocked: 2, CompletedRate: 2},
		{Ready: 5, Blocked: 2, CompletedRate: 2},
		{Ready: 5, Blocked: 2, CompletedRate: 3},
		{Blocked: 2},
	}
	if got := h.points(); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := before.points(); !slices.Equal(got, want[:2]) {
		t.Errorf("an earlier history has changed to %+v", got)
	}
}

func TestHistoryIsBounded(t *testing.T) {
	var busy, idle history
	for i := range int64(3 * historySteps) {
		now := time.Duration(i) * HistoryStep
		busy, idle = busy.next(measuredJobs(i, 0), now), idle.next(measuredJobs(7, 0), now)
	}
	if p := busy.points(); len(busy.changes) != historySteps || len(p) != historySteps || p[0].Ready != 2*historySteps {
		t.Errorf("a busy group stores %d points, and shows %d from %+v on", len(busy.changes), len(p), p[0])
	}
	if p := idle.points(); len(idle.changes) != 1 || len(p) != historySteps {
		t.Errorf("an idle group stores %d points, and shows %d", len(idle.changes), len(p))
	}
}
