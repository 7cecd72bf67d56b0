package metrics

import "github.com/prometheus/client_golang/prometheus"

// conditionFamilies export the result of the latest health check.
var conditionFamilies = []family{
	{
		"chronos_condition", "Severity of each health condition: 0 is fine, 1 near a limit, 2 failing, " +
			"3 failing until a restart.", prometheus.GaugeValue, "condition",
		func(s Snapshot) map[string]float64 {
			out := make(map[string]float64, len(s.Levels))
			for name, level := range s.Levels {
				out[name] = float64(level)
			}
			return out
		},
	},
	{
		"chronos_disk_free_bytes", "Free space on the disk of the data directory.", prometheus.GaugeValue,
		"",
		scalar(func(s Snapshot) float64 { return float64(s.Disk.Free) }),
	},
	{
		"chronos_disk_level", "How short of space the disk is: 0 ample, 1 low, 2 full, 3 half of the " +
			"reserve spent, 4 exhausted.", prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Reserve.Level) }),
	},
	{
		"chronos_disk_reserve_bytes", "Disk space that the server holds for the time when the disk is " +
			"full.", prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Reserve.Held) }),
	},
	{
		"chronos_disk_stall_seconds", "How long the disk of the data directory has been hanging, or 0.",
		prometheus.GaugeValue, "", scalar(func(s Snapshot) float64 { return s.Stall.Seconds() }),
	},
	{
		"chronos_input_wait_seconds", "How long a topic's deliveries have been waiting for a relay. " +
			"Only topics that list a route have a sample.", prometheus.GaugeValue, "topic",
		func(s Snapshot) map[string]float64 {
			out := make(map[string]float64, len(s.Inputs))
			for topic, status := range s.Inputs {
				out[topic] = status.Wait.Seconds()
			}
			return out
		},
	},
	{
		"chronos_logger_dropped_lines_total", "Log lines that standard error did not take.",
		prometheus.CounterValue, "", scalar(func(s Snapshot) float64 { return float64(s.DroppedLines) }),
	},
	{
		"chronos_limit_used_ratio", "Fraction of each resource limit in use; 1 means exhausted. Limits " +
			"that are not set have no sample.", prometheus.GaugeValue, "limit",
		func(s Snapshot) map[string]float64 {
			out := make(map[string]float64, len(s.Limits))
			for _, l := range s.Limits {
				if l.Max > 0 {
					out[l.Name] = l.Ratio()
				}
			}
			return out
		},
	},
}
