package partition

import (
	"testing"

	"github.com/chronosdb/chronosdb/replication/progress"
)

// TestOriginForgetsPartitionsThatHaveGone: a partition that closed before a batch reached its mark
// has nobody wait for it; a connection that outlives many topics does not keep them all.
func TestOriginForgetsPartitionsThatHaveGone(t *testing.T) {
	o := NewOrigin()
	busy := &Partition{}
	busy.leads.Store(true)
	o.gate(busy, 0).Note(progress.Visible, 9, false)
	for range originGatesMax + 10 {
		p := &Partition{}
		p.leads.Store(true)
		o.gate(p, 0).Note(progress.Visible, 9, false)
		p.closed.Store(true)
	}
	if len(o.gates) > originGatesMax || o.gates[busy] == nil {
		t.Errorf("%d are remembered; the busy one: %v", len(o.gates), o.gates[busy] != nil)
	}
}
