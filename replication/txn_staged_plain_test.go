package replication

import (
	"context"

	"github.com/chronosdb/chronosdb/log/batch"
)

// Plain records in the histories of txn_staged_history_test.go: whatever else is in their batch, they are
// as plain records everywhere.

// pause holds deliveries back, or lets them go on.
func (h *stagedTxnHistory) pause(on bool) {
	h.t.Helper()
	h.must(h.part().Pause(context.Background(), on))
	h.paused, h.shown = on, map[string]bool{}
	for _, value := range h.values() {
		h.shown[value] = true
	}
}

// checkPlain demands that answered plain records are there, whether there is a pause or not, in the
// order in which their producer has sent them, and not as deliveries; and that a pause holds back the
// others.
func (h *stagedTxnHistory) checkPlain(seen map[string]bool) {
	h.t.Helper()
	for _, r := range h.records {
		if r.answered && r.dueMs == 0 && r.id == "" && !seen[r.value] {
			h.t.Fatalf("%s: the plain record %.9s was answered, and is not there", h.name, r.value)
		}
		// What was due at once may be in a part that a retry brings now.
		if h.paused && r.dueMs > r.sentMs && seen[r.value] && !h.shown[r.value] {
			h.t.Fatalf("%s: %.9s was scheduled, and has come during a pause", h.name, r.value)
		}
	}
	latest := map[*heldProducer]int{}
	err := h.part().ReadAll(h.part().LogStart(), func(b batch.Batch) error {
		if b.IsControl() {
			return nil
		}
		for _, value := range valuesFrom(b, b.BaseOffset()) {
			r := h.records[value]
			switch {
			case r.dueMs != 0:
			case b.IsMarked():
				h.t.Fatalf("%s: the plain record %.9s came as a delivery", h.name, value)
			case r.number < latest[r.producer]:
				h.t.Fatalf("%s: the plain record %.9s came behind number %d", h.name, value, latest[r.producer])
			default:
				latest[r.producer] = r.number
			}
		}
		return nil
	})
	h.must(err)
}
