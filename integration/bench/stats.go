package main

import (
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
)

// median returns the middle value, or the mean of the two middle values. The slice must not be
// empty.
func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	if n%2 == 1 {
		return sorted[n/2]
	}
	return (sorted[n/2-1] + sorted[n/2]) / 2
}

// latencyStats summarizes the latency or lateness of the records of one run.
type latencyStats struct {
	records            int
	min, p50, p99, max time.Duration
	took               time.Duration // from the first due time to the last arrival
	used               usage
}

// summarize computes the statistics of a sorted, non-empty slice.
func summarize(sorted []time.Duration) latencyStats {
	return latencyStats{
		records: len(sorted), min: sorted[0], p50: load.Quantile(sorted, 0.5),
		p99: load.Quantile(sorted, 0.99), max: sorted[len(sorted)-1],
	}
}

// rate returns the number of records delivered per second.
func (l latencyStats) rate() float64 { return float64(l.records) / l.took.Seconds() }
