package metrics

import "github.com/prometheus/client_golang/prometheus"

// preparationFamilies describes what the schedules hold ready for deliveries.
var preparationFamilies = []family{
	{
		"chronos_near_bytes", "Memory used to track scheduled records that are due soon.",
		prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 {
			return float64(s.Replicas.Schedules.WindowBytes + s.Replicas.Schedules.LoadedBytes)
		}),
	},
	{
		"chronos_sorted_bytes", "Disk space of the copies of scheduled records in due order.",
		prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.SortedBytes) }),
	},
	{
		"chronos_unsorted_bytes", "Estimated size of the scheduled records that wait to be sorted.",
		prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.UnsortedBytes) }),
	},
	{
		"chronos_schedule_index_lag_records",
		"Estimated committed records that the schedule index has yet to apply, also on followers.",
		prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.IndexLag) }),
	},
	{
		"chronos_schedule_index_reads_total", "Searches for a single key in the schedule index.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.IndexReads) }),
	},
}
