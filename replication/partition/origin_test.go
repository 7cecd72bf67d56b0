package partition

import (
	"testing"

	"github.com/chronosdb/chronosdb/replication/progress"
)

// TestOriginEvictsClosedPartitions checks that a long-lived connection does not accumulate the
// gates of partitions that closed with a batch in flight.
func TestOriginEvictsClosedPartitions(t *testing.T) {
	o := NewOrigin()
	busy := &Partition{}
	busy.isLeader.Store(true)
	o.gate(busy, 0).Track(progress.PartitionLog, 9, false)
	for range originGatesMax + 10 {
		p := &Partition{}
		p.isLeader.Store(true)
		o.gate(p, 0).Track(progress.PartitionLog, 9, false)
		p.closed.Store(true)
	}
	if len(o.gates) > originGatesMax || o.gates[busy] == nil {
		t.Errorf("the origin has %d gates; it kept the gate of the open partition: %v", len(o.gates), o.gates[busy] != nil)
	}
}
