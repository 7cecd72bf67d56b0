package metrics

import (
	"math"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/operations"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/throttle"
)

// clusterFamilies have no samples on a single node.
var clusterFamilies = []family{
	{
		"chronos_cluster_brokers",
		"Brokers by state, up or down, according to the heartbeats that this broker receives.",
		prometheus.GaugeValue, "state", clusterSamples(func(r *topology.Report) map[string]float64 {
			down := len(r.Down())
			return map[string]float64{"up": float64(len(r.Brokers) - down), "down": float64(down)}
		}),
	},
	{
		"chronos_cluster_offline_partitions", "Partitions in the whole cluster that have no leader, as " +
			"seen by this broker.", prometheus.GaugeValue, "",
		clusterValue(func(s Snapshot) int64 { return int64(s.Cluster.Stats().Leaderless) }),
	},
	{
		"chronos_cluster_unwritable_partitions", "Partitions in the whole cluster that cannot accept " +
			"writes, by cause. Ordinary elections are not counted.", prometheus.GaugeValue, "cause",
		clusterSamples(func(r *topology.Report) map[string]float64 {
			out := make(map[string]float64, len(topology.Causes))
			for _, cause := range topology.Causes {
				out[string(cause)] = 0
			}
			for _, g := range r.Problems() {
				out[string(g.Problem.Cause)] += float64(g.Problem.Partitions)
			}
			return out
		}),
	},
	{
		"chronos_cluster_one_rack_groups", "Replica groups, including the metadata group, that have no " +
			"quorum without one rack, by whether other brokers could avoid that.", prometheus.GaugeValue,
		"avoidable", clusterSamples(func(r *topology.Report) map[string]float64 {
			out := map[string]float64{"true": 0, "false": 0}
			for _, e := range r.Exposures {
				out[strconv.FormatBool(e.IsAvoidable)]++
			}
			return out
		}),
	},
	{
		"chronos_cluster_hung_disks", "Brokers that report a hung disk.", prometheus.GaugeValue, "",
		clusterValue(func(s Snapshot) int64 { return int64(len(s.Cluster.Hung())) }),
	},
	{
		"chronos_cluster_drained_brokers", "Brokers that are drained.", prometheus.GaugeValue, "",
		clusterValue(func(s Snapshot) (drained int64) {
			for _, b := range s.Cluster.Brokers {
				if b.IsDrained {
					drained++
				}
			}
			return drained
		}),
	},
	{
		"chronos_cluster_operations_running", "Removals, balances and moves of partitions that are " +
			"running in the whole cluster.", prometheus.GaugeValue, "",
		clusterValue(func(s Snapshot) int64 { return int64(len(operations.Running(s.Operations))) }),
	},
	{
		"chronos_cluster_operations_remaining_bytes", "Estimated bytes that the running operations " +
			"still have to copy.", prometheus.GaugeValue, "", clusterValue(func(s Snapshot) (left int64) {
			for _, o := range operations.Running(s.Operations) {
				left += o.Bytes - o.BytesDone
			}
			return left
		}),
	},
	{
		"chronos_cluster_clock_ahead_seconds", "How far another broker's clock is ahead of this " +
			"broker's clock, minus the network delay.", prometheus.GaugeValue, "broker",
		clusterSamples(func(r *topology.Report) map[string]float64 {
			out := map[string]float64{}
			for _, s := range r.Brokers {
				if s.IsAlive && s.Node != r.Self {
					out[strconv.Itoa(int(s.Node))] = s.Ahead.Seconds()
				}
			}
			return out
		}),
	},
	{
		"chronos_under_replicated_partitions",
		"Partitions led by this broker that have a replica outside the ISR.",
		prometheus.GaugeValue, "",
		clusterValue(func(s Snapshot) int64 { return int64(s.Cluster.Led().Stats().UnderReplicated) }),
	},
	{
		"chronos_under_min_insync_partitions", "Partitions led by this broker that reject acks=all " +
			"because the ISR is smaller than min.insync.replicas.", prometheus.GaugeValue, "",
		clusterValue(func(s Snapshot) int64 { return int64(s.Cluster.Led().Stats().UnderMinimum) }),
	},
	{
		"chronos_replica_groups_led",
		"Replica groups that this broker leads, including the metadata group.",
		prometheus.GaugeValue, "",
		clusterValue(func(s Snapshot) int64 { return int64(len(s.Cluster.Led().Groups)) }),
	},
	{
		"chronos_elections_won_total", "Leader elections that this broker has won in replica groups.",
		prometheus.CounterValue, "", clusterValue(func(s Snapshot) int64 { return s.Cluster.Elections }),
	},
	{
		"chronos_id_directory_lookups_total", "Batches that have asked the owners of their IDs, as they " +
			"do from six brokers on. After a miss, a batch also asks all replica groups of its topic.",
		prometheus.CounterValue, "result",
		clusterSamples(func(r *topology.Report) map[string]float64 {
			return map[string]float64{"hit": float64(r.DirectoryHits), "miss": float64(r.DirectoryMisses)}
		}),
	},
	{
		"chronos_replica_lag_marks", "Replication lag of another broker in Raft entries: the maximum " +
			"over the replica groups that this broker leads, or 0 if it is in sync.", prometheus.GaugeValue,
		"broker",
		clusterSamples(func(r *topology.Report) map[string]float64 {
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
		"chronos_replica_groups_copying",
		"Replica groups for which this broker is receiving a snapshot transfer.",
		prometheus.GaugeValue, "", clusterValue(func(s Snapshot) (replicaCounts int64) {
			for _, g := range s.Cluster.Groups {
				for _, m := range g.Members {
					if m.Node == s.Cluster.Self && m.Condition == raftgroup.Copying {
						replicaCounts++
					}
				}
			}
			return replicaCounts
		}),
	},
	{
		"chronos_replica_copy_bytes_total", "Bytes that snapshot transfers have sent or received.",
		prometheus.CounterValue, "direction",
		copySamples(func(s throttle.Stats) float64 { return float64(s.Bytes) }),
	},
	{
		"chronos_replica_copy_limit_bytes_per_second", "Current limit of snapshot transfers, whether " +
			"configured or automatic; +Inf if there is none.", prometheus.GaugeValue, "direction",
		copySamples(func(s throttle.Stats) float64 {
			if s.Rate == throttle.Unlimited {
				return math.Inf(1)
			}
			return float64(s.Rate)
		}),
	},
	{
		"chronos_replica_copies_waiting", "Snapshot transfers that wait for others to finish.",
		prometheus.GaugeValue, "direction",
		copySamples(func(s throttle.Stats) float64 { return float64(s.Waiting) }),
	},
	{
		"chronos_peer_sent_bytes_total", "Bytes sent to other brokers.", prometheus.CounterValue, "",
		clusterValue(func(s Snapshot) int64 { return s.Peers.SentBytes }),
	},
	{
		"chronos_peer_received_bytes_total", "Bytes received from other brokers.",
		prometheus.CounterValue, "", clusterValue(func(s Snapshot) int64 {
			return s.Peers.ReceivedBytes
		}),
	},
	{
		"chronos_peer_dropped_frames_total",
		"Messages dropped because the destination broker was down or slow.", prometheus.CounterValue, "",
		clusterValue(func(s Snapshot) int64 { return s.Peers.DroppedFrames }),
	},
	{
		"chronos_peer_refused_connections_total", "Connections to --peer-addr that were closed before " +
			"they completed the broker handshake.", prometheus.CounterValue, "",
		clusterValue(func(s Snapshot) int64 { return s.Peers.RefusedConnections }),
	},
	{
		"chronos_peer_certificate_expiry_timestamp_seconds", "Earliest expiry time in this broker's " +
			"certificate chain, including the CA certificate.", prometheus.GaugeValue, "",
		func(s Snapshot) map[string]float64 {
			if s.Certificates == nil {
				return nil
			}
			return map[string]float64{"": float64(s.Certificates.Expires.Unix())}
		},
	},
}

// clusterSamples builds the read function of a labeled family that exists only in a cluster.
func clusterSamples(
	read func(r *topology.Report) map[string]float64,
) func(Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 {
		if s.Cluster == nil {
			return nil
		}
		return read(s.Cluster)
	}
}

// clusterValue builds the read function of an unlabeled family that exists only in a cluster.
func clusterValue(read func(s Snapshot) int64) func(Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 {
		if s.Cluster == nil {
			return nil
		}
		return map[string]float64{"": float64(read(s))}
	}
}

// copySamples builds the read function of a family with a sample for each direction of copies.
func copySamples(read func(s throttle.Stats) float64) func(Snapshot) map[string]float64 {
	return clusterSamples(func(r *topology.Report) map[string]float64 {
		return map[string]float64{"sent": read(r.Sent), "received": read(r.Received)}
	})
}
