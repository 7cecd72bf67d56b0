package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronosdb/chronosdb/replication"
)

// remoteFamilies describe tiered storage.
var remoteFamilies = []family{
	{
		"chronos_remote_bytes",
		"Size of the records in remote storage, for the partitions that this server leads.",
		prometheus.GaugeValue, "topic",
		byTieredTopic(func(t *replication.RemoteTotals) float64 { return float64(t.RemoteBytes) }),
	},
	{
		"chronos_remote_upload_lag_bytes",
		"Size of the records that are not uploaded yet, for the partitions that this server leads.",
		prometheus.GaugeValue, "topic",
		byTieredTopic(func(t *replication.RemoteTotals) float64 { return float64(t.LagBytes) }),
	},
	{
		"chronos_remote_upload_overdue_seconds",
		"Longest time for which an upload has been due without progress.",
		prometheus.GaugeValue, "topic",
		byTieredTopic(func(t *replication.RemoteTotals) float64 { return float64(t.OverdueMs) / 1000 }),
	},
	{
		"chronos_remote_uploaded_bytes_total", "Bytes uploaded to remote storage.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Remote.UploadedBytes) }),
	},
	{
		"chronos_remote_upload_errors_total", "Failed rounds of uploads to remote storage.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Remote.UploadErrors) }),
	},
	{
		"chronos_remote_downloaded_bytes_total", "Bytes downloaded from remote storage for readers.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Remote.DownloadedBytes) }),
	},
	{
		"chronos_remote_download_errors_total", "Failed downloads from remote storage.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Remote.DownloadErrors) }),
	},
	{
		"chronos_remote_deleted_objects_total", "Objects deleted from remote storage.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Remote.DeletedObjects) }),
	},
	{
		"chronos_remote_cache_bytes", "Memory that holds downloads from remote storage.",
		prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Remote.CacheBytes) }),
	},
}

func byTieredTopic(read func(*replication.RemoteTotals) float64) func(Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 {
		out := map[string]float64{}
		for _, t := range s.Replicas.Topics {
			if t.Remote != nil {
				out[t.Topic] = read(t.Remote)
			}
		}
		return out
	}
}
