package progress

import (
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
)

func TestArrivingKeepsCount(t *testing.T) {
	var a Arriving
	for i := range 3 * arrivingMax {
		a.Add(batch.Offset(i+1), 2)
	}
	if len(a.batches) > arrivingMax || a.records != 6*arrivingMax {
		t.Fatalf("%d batches, %d records", len(a.batches), a.records)
	}
	a.Followed(10)
	if a.records != 6*arrivingMax-20 {
		t.Fatalf("%d records", a.records)
	}
	a.Followed(3*arrivingMax - 1)
	if a.records == 0 {
		t.Fatal("the last one is not followed")
	}
	a.Followed(3 * arrivingMax)
	if a.records != 0 {
		t.Fatalf("%d records", a.records)
	}
}
