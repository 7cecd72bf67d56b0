package main

import (
	"slices"
	"time"
)

// median returns the middle value, or the mean of the two middle ones. There must be one.
func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	if n%2 == 1 {
		return sorted[n/2]
	}
	return (sorted[n/2-1] + sorted[n/2]) / 2
}

// quantile returns the value below which the part q of the sorted values lies.
func quantile(sorted []time.Duration, q float64) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[min(int(q*float64(len(sorted))), len(sorted)-1)]
}

// lates is how late the records of one run came.
type lates struct {
	records               int
	least, p50, p99, most time.Duration
	took                  time.Duration // from the first due time to the last arrival
	used                  usage
}

// latesOf sums up sorted durations.
func latesOf(sorted []time.Duration) lates {
	return lates{
		records: len(sorted), least: sorted[0], p50: quantile(sorted, 0.5),
		p99: quantile(sorted, 0.99), most: sorted[len(sorted)-1],
	}
}

// rate returns the number of records delivered per second.
func (l lates) rate() float64 { return float64(l.records) / l.took.Seconds() }
