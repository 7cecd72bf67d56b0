package metrics

import (
	"fmt"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronosdb/chronosdb/groups/dispatch"
)

// TestShareSeriesAreBoundedAndSummed checks that group IDs with the same label share one series.
// Duplicate series would fail the scrape.
func TestShareSeriesAreBoundedAndSummed(t *testing.T) {
	s, each := fullSnapshot(), dispatch.GroupMetrics{Acquired: 1}
	s.Shares.Groups = map[string]dispatch.GroupMetrics{"": each, "a,\xfe": each, "a,\xff": each}
	for i := range groupSeriesMax {
		s.Shares.Groups[fmt.Sprint("g", i)] = each
	}
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(New(func() Snapshot { return s }))
	if _, err := registry.Gather(); err != nil {
		t.Fatal(err)
	}
	if held := shareFamilies[0].read(s); len(held) != groupSeriesMax || held["a,\uFFFD"] != 2 || held[others] != 3 {
		t.Errorf("in flight: %v", held)
	}
}

func TestTheWorstQueueHasItsOwnSeries(t *testing.T) {
	all := map[string]float64{"z": 9}
	for i := range 1000 {
		all[fmt.Sprint("g", i)] = 1
	}
	got := worstShares(all, func(v float64) float64 { return v })
	if len(got) != groupSeriesMax+1 || got["z"] != 9 || got[others] != 1 {
		t.Errorf("the series are %v", got)
	}
}
