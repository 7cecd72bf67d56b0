package progress

import (
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
)

func TestUnappliedKeepsCount(t *testing.T) {
	var a Unapplied
	for i := range 3 * unappliedMax {
		a.Add(batch.Offset(i+1), 2)
	}
	if len(a.batches) > unappliedMax || a.records != 6*unappliedMax {
		t.Fatalf("%d batches, %d records", len(a.batches), a.records)
	}
	a.Advance(10)
	if a.records != 6*unappliedMax-20 {
		t.Fatalf("%d records", a.records)
	}
	a.Advance(3*unappliedMax - 1)
	if a.records == 0 {
		t.Fatal("the last batch was dropped before it was applied")
	}
	a.Advance(3 * unappliedMax)
	if a.records != 0 {
		t.Fatalf("%d records", a.records)
	}
}
