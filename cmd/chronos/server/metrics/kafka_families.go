package metrics

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
)

// kafkaFamilies use the names and labels of kafka_exporter, so that existing Kafka dashboards work.
var kafkaFamilies = []family{
	{
		"kafka_topic_partitions", "Partitions by topic. Topics beyond the first 100 are summed as " +
			"(other).", prometheus.GaugeValue, "topic",
		func(s Snapshot) map[string]float64 { return s.Offsets.partitions },
	},
	{
		"kafka_topic_partition_current_offset", "High watermark of the partition. Beyond 5,000 series, " +
			"a topic's partitions are summed as (other).", prometheus.GaugeValue,
		"topic,partition", func(s Snapshot) map[string]float64 { return s.Offsets.newest },
	},
	{
		"kafka_topic_partition_oldest_offset", "Log start offset of the partition.",
		prometheus.GaugeValue, "topic,partition",
		func(s Snapshot) map[string]float64 { return s.Offsets.oldest },
	},
	{
		"kafka_topic_partition_leader",
		"Broker ID of the partition's leader; -1 if the partition is offline.",
		prometheus.GaugeValue, "topic,partition",
		eachPartition(func(s Snapshot, c replicaCounts) float64 {
			if c.inSync == 0 {
				return -1
			}
			return float64(s.Node)
		}),
	},
	{
		"kafka_topic_partition_leader_is_preferred",
		"1 if the partition's leader is its preferred (first) replica.",
		prometheus.GaugeValue, "topic,partition",
		eachPartition(func(_ Snapshot, c replicaCounts) float64 { return oneIf(c.isPreferred) }),
	},
	{
		"kafka_topic_partition_replicas", "Replicas of the partition.", prometheus.GaugeValue,
		"topic,partition", eachPartition(func(_ Snapshot, c replicaCounts) float64 {
			return float64(c.all)
		}),
	},
	{
		"kafka_topic_partition_in_sync_replica", "In-sync replicas (ISR) of the partition.",
		prometheus.GaugeValue,
		"topic,partition",
		eachPartition(func(_ Snapshot, c replicaCounts) float64 { return float64(c.inSync) }),
	},
	{
		"kafka_topic_partition_under_replicated_partition",
		"1 if a replica of the partition is outside the ISR.",
		prometheus.GaugeValue, "topic,partition",
		eachPartition(func(_ Snapshot, c replicaCounts) float64 { return oneIf(c.inSync < c.all) }),
	},
	{
		"kafka_brokers", "Brokers in the cluster that are up.", prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 {
			if s.Cluster == nil {
				return 1
			}
			return float64(len(s.Cluster.Brokers) - len(s.Cluster.Down()))
		}),
	},
	{
		"kafka_broker_info", "Always 1; the labels give this broker's ID and advertised address.",
		prometheus.GaugeValue, "id,address",
		func(s Snapshot) map[string]float64 {
			return map[string]float64{strconv.Itoa(int(s.Node)) + labelSeparator + s.Address: 1}
		},
	},
	{
		"kafka_consumergroup_members", "Members by group, including HTTP workers. Groups beyond the " +
			"first 100 by name are summed as (other).", prometheus.GaugeValue, "consumergroup",
		func(s Snapshot) map[string]float64 { return s.Offsets.members },
	},
	{
		"kafka_consumergroup_current_offset", "Committed offset of a group in a partition. Beyond " +
			"5,000 series, a group's partitions are summed per topic as (other).", prometheus.GaugeValue,
		"topic,partition,consumergroup",
		func(s Snapshot) map[string]float64 { return s.Offsets.committed },
	},
	{
		"kafka_consumergroup_current_offset_sum",
		"Committed offsets of a group, summed over a topic's partitions.",
		prometheus.GaugeValue, "topic,consumergroup",
		func(s Snapshot) map[string]float64 { return s.Offsets.committedSum },
	},
	{
		"kafka_consumergroup_lag", "Lag of a group in a partition, excluding scheduled records that " +
			"are still pending.", prometheus.GaugeValue, "topic,partition,consumergroup",
		func(s Snapshot) map[string]float64 { return s.Offsets.lag },
	},
	{
		"kafka_consumergroup_lag_sum", "Lag of a group, summed over the partitions of a topic in which " +
			"it has an offset.", prometheus.GaugeValue,
		"topic,consumergroup", func(s Snapshot) map[string]float64 { return s.Offsets.lagSum },
	},
	{
		"chronos_group_unknown_lag_partitions", "Partitions that are missing from a consumer group's " +
			"lag because its coordinator has no online replica of them. Absent if there are none.",
		prometheus.GaugeValue, "group",
		func(s Snapshot) map[string]float64 { return s.Offsets.unknownConsumerLags },
	},
}

// eachPartition builds the read function of a family with one sample for each partition that has
// its own series.
func eachPartition(
	read func(s Snapshot, c replicaCounts) float64,
) func(s Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 {
		out := make(map[string]float64, len(s.Offsets.replicas))
		for partition, c := range s.Offsets.replicas {
			out[partition] = read(s, c)
		}
		return out
	}
}

func oneIf(ok bool) float64 {
	if ok {
		return 1
	}
	return 0
}
