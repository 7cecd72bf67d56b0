package metrics

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
)

// kafkaFamilies have the names and labels of kafka_exporter, which dashboards for Kafka read.
var kafkaFamilies = []family{
	{
		"kafka_topic_partitions", "Partitions by topic. Of more than 100 topics the first have a series" +
			" of their own, the rest is (other).", prometheus.GaugeValue, "topic",
		func(s Snapshot) map[string]float64 { return s.Offsets.partitions },
	},
	{
		"kafka_topic_partition_current_offset", "The offset that the next record gets. Beyond 5,000" +
			" partitions those of a topic are summed up as (other).", prometheus.GaugeValue,
		"topic,partition", func(s Snapshot) map[string]float64 { return s.Offsets.newest },
	},
	{
		"kafka_topic_partition_oldest_offset", "The first offset that still exists.",
		prometheus.GaugeValue, "topic,partition",
		func(s Snapshot) map[string]float64 { return s.Offsets.oldest },
	},
	{
		"kafka_topic_partition_leader", "The broker that serves the partition; -1 if it is offline.",
		prometheus.GaugeValue, "topic,partition", eachPartition(func(s Snapshot, c copies) float64 {
			if c.inSync == 0 {
				return -1
			}
			return float64(s.Node)
		}),
	},
	{
		"kafka_topic_partition_leader_is_preferred", "1 if that is the first of its replicas.",
		prometheus.GaugeValue, "topic,partition",
		eachPartition(func(_ Snapshot, c copies) float64 { return oneIf(c.isPreferred) }),
	},
	{
		"kafka_topic_partition_replicas", "Replicas of the partition.", prometheus.GaugeValue,
		"topic,partition", eachPartition(func(_ Snapshot, c copies) float64 { return float64(c.all) }),
	},
	{
		"kafka_topic_partition_in_sync_replica", "Those that have all of it.", prometheus.GaugeValue,
		"topic,partition",
		eachPartition(func(_ Snapshot, c copies) float64 { return float64(c.inSync) }),
	},
	{
		"kafka_topic_partition_under_replicated_partition", "1 if those are not all.",
		prometheus.GaugeValue, "topic,partition",
		eachPartition(func(_ Snapshot, c copies) float64 { return oneIf(c.inSync < c.all) }),
	},
	{
		"kafka_brokers", "Brokers of the cluster.", prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 {
			if s.Cluster == nil {
				return 1
			}
			return float64(len(s.Cluster.Brokers) - len(s.Cluster.Down()))
		}),
	},
	{
		"kafka_broker_info", "1 for each broker.", prometheus.GaugeValue, "id,address",
		func(s Snapshot) map[string]float64 {
			return map[string]float64{strconv.Itoa(int(s.Node)) + labelSeparator + s.Address: 1}
		},
	},
	{
		"kafka_consumergroup_members", "Members by group. The first 100 groups by name have a series of" +
			" their own, the rest is (other).", prometheus.GaugeValue, "consumergroup",
		func(s Snapshot) map[string]float64 { return s.Offsets.members },
	},
	{
		"kafka_consumergroup_current_offset", "Committed offsets. Beyond 5,000 of them those of a group" +
			" are summed up by topic as (other).", prometheus.GaugeValue, "topic,partition,consumergroup",
		func(s Snapshot) map[string]float64 { return s.Offsets.committed },
	},
	{
		"kafka_consumergroup_current_offset_sum", "Committed offsets, summed over partitions.",
		prometheus.GaugeValue, "topic,consumergroup",
		func(s Snapshot) map[string]float64 { return s.Offsets.committedSum },
	},
	{
		"kafka_consumergroup_lag", "Records that the group has not committed yet; without those that" +
			" wait for their time.", prometheus.GaugeValue, "topic,partition,consumergroup",
		func(s Snapshot) map[string]float64 { return s.Offsets.lag },
	},
	{
		"kafka_consumergroup_lag_sum", "That lag, summed over partitions.", prometheus.GaugeValue,
		"topic,consumergroup", func(s Snapshot) map[string]float64 { return s.Offsets.lagSum },
	},
}

// eachPartition is the read function of a family that says something of each partition that has
// series of its own.
func eachPartition(read func(s Snapshot, c copies) float64) func(s Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 {
		out := make(map[string]float64, len(s.Offsets.copies))
		for partition, c := range s.Offsets.copies {
			out[partition] = read(s, c)
		}
		return out
	}
}

func oneIf(isSo bool) float64 {
	if isSo {
		return 1
	}
	return 0
}
