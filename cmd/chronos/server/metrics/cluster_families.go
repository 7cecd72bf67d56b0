package metrics

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/group"
)

// clusterFamilies have no samples on a single node.
var clusterFamilies = []family{
	{
		"chronos_cluster_brokers", "Brokers by whether this one hears them: up or down.",
		prometheus.GaugeValue, "state", inCluster(func(r *cluster.Report) map[string]float64 {
			down := len(r.Down())
			return map[string]float64{"up": float64(len(r.Brokers) - down), "down": float64(down)}
		}),
	},
	{
		"chronos_cluster_offline_partitions", "Partitions of the whole cluster of which this broker" +
			" knows no leader.", prometheus.GaugeValue, "",
		ofBroker(func(s Snapshot) int64 { return int64(s.Cluster.Tally().Leaderless) }),
	},
	{
		"chronos_cluster_unwritable_partitions", "Partitions of the whole cluster that cannot take" +
			" writes, by cause. Ordinary elections are not counted.", prometheus.GaugeValue, "cause",
		inCluster(func(r *cluster.Report) map[string]float64 {
			out := make(map[string]float64, len(cluster.Causes))
			for _, cause := range cluster.Causes {
				out[string(cause)] = 0
			}
			for _, g := range r.Problems() {
				out[string(g.Problem.Cause)] += float64(g.Problem.Partitions)
			}
			return out
		}),
	},
	{
		"chronos_cluster_hung_disks", "Brokers that report a disk that hangs.", prometheus.GaugeValue, "",
		ofBroker(func(s Snapshot) int64 { return int64(len(s.Cluster.Hung())) }),
	},
	{
		"chronos_cluster_clock_ahead_seconds", "By how much another broker's clock is ahead of this" +
			" one's, less the time that a message takes.", prometheus.GaugeValue, "broker",
		inCluster(func(r *cluster.Report) map[string]float64 {
			out := map[string]float64{}
			for _, s := range r.Brokers {
				if s.IsHeard && s.Node != r.Self {
					out[strconv.Itoa(int(s.Node))] = s.Ahead.Seconds()
				}
			}
			return out
		}),
	},
	{
		"chronos_under_replicated_partitions", "Partitions led here of which a replica is not in sync.",
		prometheus.GaugeValue, "",
		ofBroker(func(s Snapshot) int64 { return int64(s.Cluster.Led().Tally().UnderReplicated) }),
	},
	{
		"chronos_under_min_insync_partitions", "Partitions led here that refuse acks=all for their" +
			" min.insync.replicas.", prometheus.GaugeValue, "",
		ofBroker(func(s Snapshot) int64 { return int64(s.Cluster.Led().Tally().UnderMinimum) }),
	},
	{
		"chronos_replica_groups_led", "Replica groups that this broker leads, the metadata's included.",
		prometheus.GaugeValue, "",
		ofBroker(func(s Snapshot) int64 { return int64(len(s.Cluster.Led().Groups)) }),
	},
	{
		"chronos_elections_won_total", "Times that this broker has begun to lead a replica group.",
		prometheus.CounterValue, "", ofBroker(func(s Snapshot) int64 { return s.Cluster.Elections }),
	},
	{
		"chronos_replica_lag_marks", "Entries of a group's log that another broker lacks: the most in" +
			" any group led here, 0 while it is in sync.", prometheus.GaugeValue, "broker",
		inCluster(func(r *cluster.Report) map[string]float64 {
			out := map[string]float64{}
			for _, g := range r.Led().Groups {
				for _, m := range g.Members {
					if label := strconv.Itoa(int(m.Node)); m.Node != r.Self {
						out[label] = max(out[label], float64(m.Behind))
					}
				}
			}
			return out
		}),
	},
	{
		"chronos_replica_groups_copying", "Replica groups of which this broker is fetching a copy.",
		prometheus.GaugeValue, "", ofBroker(func(s Snapshot) (copies int64) {
			for _, g := range s.Cluster.Groups {
				for _, m := range g.Members {
					if m.Node == s.Cluster.Self && m.Condition == group.Copying {
						copies++
					}
				}
			}
			return copies
		}),
	},
	{
		"chronos_peer_sent_bytes_total", "Bytes sent to other brokers.", prometheus.CounterValue, "",
		ofBroker(func(s Snapshot) int64 { return s.Peers.SentBytes }),
	},
	{
		"chronos_peer_received_bytes_total", "Bytes received from other brokers.",
		prometheus.CounterValue, "", ofBroker(func(s Snapshot) int64 { return s.Peers.ReceivedBytes }),
	},
	{
		"chronos_peer_dropped_frames_total", "Messages for other brokers that were given up, as those" +
			" were down or slow.", prometheus.CounterValue, "",
		ofBroker(func(s Snapshot) int64 { return s.Peers.DroppedFrames }),
	},
	{
		"chronos_peer_refused_connections_total", "Connections to --peer-addr that were closed before" +
			" they had shown to be a broker's.", prometheus.CounterValue, "",
		ofBroker(func(s Snapshot) int64 { return s.Peers.RefusedConnections }),
	},
	{
		"chronos_peer_certificate_expiry_timestamp_seconds", "When the first certificate in this" +
			" broker's chain expires, the authority's included.", prometheus.GaugeValue, "",
		func(s Snapshot) map[string]float64 {
			if s.Certificates == nil {
				return nil
			}
			return map[string]float64{"": float64(s.Certificates.Expires.Unix())}
		},
	},
}

// inCluster is the read function of such a family with a label.
func inCluster(read func(r *cluster.Report) map[string]float64) func(Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 {
		if s.Cluster == nil {
			return nil
		}
		return read(s.Cluster)
	}
}

// ofBroker is that of one without.
func ofBroker(read func(s Snapshot) int64) func(Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 {
		if s.Cluster == nil {
			return nil
		}
		return map[string]float64{"": float64(read(s))}
	}
}
