package metrics

import "github.com/prometheus/client_golang/prometheus"

// sharedFileFamilies describe the files that the logs of a busy node share.
var sharedFileFamilies = []family{
	{
		"chronos_shared_file_bytes",
		"Size of the finished shared files, in which a busy node stores records.",
		prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Commits.SharedFileBytes) }),
	},
	{
		"chronos_shared_live_bytes",
		"Bytes of the finished shared files that partitions still need.",
		prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Commits.SharedLiveBytes) }),
	},
	{
		"chronos_unshared_bytes_total",
		"Bytes copied from shared files to their log segments.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Commits.UnsharedBytes) }),
	},
}
