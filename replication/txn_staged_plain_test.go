package replication

import (
	"context"

	"github.com/chronosdb/chronosdb/log/batch"
)

// This file checks the plain records in the histories of txn_staged_history_test.go. They must
// behave like any other plain record, whatever else their batch contains.

// pause pauses or resumes deliveries.
func (h *stagedTxnHistory) pause(on bool) {
	h.t.Helper()
	h.must(h.part().Pause(context.Background(), on))
	h.paused, h.shown = on, map[string]bool{}
	for _, value := range h.values() {
		h.shown[value] = true
	}
}

// checkPlain checks that acknowledged plain records are readable even during a pause, in their
// producer's order, and not as deliveries. It also checks that a pause holds back scheduled
// records.
func (h *stagedTxnHistory) checkPlain(seen map[string]bool) {
	h.t.Helper()
	for _, r := range h.records {
		if r.acked && r.dueMs == 0 && r.id == "" && !seen[r.value] {
			h.t.Fatalf("%s: the acknowledged plain record %.9s is missing", h.name, r.value)
		}
		// Due-now records are exempt, because a retry may append them in a plain part.
		if h.paused && r.dueMs > r.sentMs && seen[r.value] && !h.shown[r.value] {
			h.t.Fatalf("%s: the scheduled record %.9s was delivered during a pause", h.name, r.value)
		}
	}
	latest := map[*stagedProducer]int{}
	err := h.part().ReadAll(h.part().LogStart(), func(b batch.Batch) error {
		if b.IsControl() {
			return nil
		}
		for _, value := range valuesFrom(b, b.BaseOffset()) {
			r := h.records[value]
			switch {
			case r.dueMs != 0:
			case b.IsDelivery():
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
