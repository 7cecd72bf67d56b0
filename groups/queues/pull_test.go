package queues

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/queues/pull"
)

func TestAScrapeBeforeALateRoundKeepsTheWorkerOfALease(t *testing.T) {
	var w httpWorkers
	w.update("busy", []pull.WorkerID{1, 2}, time.Second)
	w.update("idle", []pull.WorkerID{3}, time.Second)
	late := time.Second + pull.ActiveFor
	if got := w.update("idle", nil, late); got != 0 {
		t.Errorf("%d silent workers are active", got)
	}
	w.update("busy", nil, late)
	w.keepLatest("busy", late)
	w.forgetInactive(late)
	if got := w.update("busy", nil, late); got != 1 {
		t.Errorf("a queue with a lease has %d workers, want 1", got)
	}
	if len(w.seenAt) != 1 || len(w.seenAt["busy"]) != 1 {
		t.Errorf("silent workers are still in memory: %v", w.seenAt)
	}
	if !w.forgetInactive(late) || w.forgetInactive(late+pull.ActiveFor) {
		t.Error("the monitor must stay awake exactly until it has forgotten the last worker")
	}
}
