package replication

import (
	"context"
	"testing"

	"github.com/chronosdb/chronosdb/replication/partition"
)

// TestAppendAllocatesNothingPerRecord checks that a plain batch is validated in place.
func TestAppendAllocatesNothingPerRecord(t *testing.T) {
	const many = 2000
	allocs := func(records int) float64 {
		n := startNode(t)
		recs := make([]rec, records)
		for i := range recs {
			recs[i].value = "value"
		}
		b, p := n.batch(-1, -1, recs...), n.part()
		return testing.AllocsPerRun(10, func() {
			b.SetBaseOffset(0) // Undo the offset that the last append assigned.
			if _, err := p.Append(context.Background(), b, partition.AppendOptions{}); err != nil {
				t.Fatal(err)
			}
		})
	}
	// The in-memory file system and segment rolls allocate per batch and per byte.
	if one, all := allocs(1), allocs(many); all-one > many/10 {
		t.Errorf("a batch of one record takes %v allocations, one of %d takes %v", one, many, all)
	} else {
		t.Logf("one record: %v, %d records: %v", one, many, all)
	}
}
