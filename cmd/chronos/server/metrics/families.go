package metrics

import (
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/replication"
)

// labelSeparator stands between the labels of a family that has several, and between their values.
// Only the last value may have it: a group's id can, a topic's name cannot.
const labelSeparator = ","

// family is one metric: its name, what it means, and where its samples come from. read gives the
// samples by the value of the family's label, under "" when it has none.
type family struct {
	name  string
	help  string
	kind  prometheus.ValueType
	label string
	read  func(s Snapshot) map[string]float64
}

// labels takes the family's labels, or a sample's values of them, apart.
func (f *family) labels(joined string) []string {
	if f.label == "" {
		return nil
	}
	return strings.SplitN(joined, labelSeparator, 1+strings.Count(f.label, labelSeparator))
}

// one is the read function of a family without a label.
func one(read func(s Snapshot) float64) func(s Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 { return map[string]float64{"": read(s)} }
}

// families lists every metric but the histograms and those of the Go runtime and the process.
var families = slices.Concat(chronosFamilies, clusterFamilies, conditionFamilies, shareFamilies,
	kafkaFamilies)

// chronosFamilies have names of their own.
var chronosFamilies = []family{
	{
		"chronos_requests_total", "Kafka requests by API.", prometheus.CounterValue, "api",
		func(s Snapshot) map[string]float64 { return toFloats(s.Kafka.Requests) },
	},
	{
		"chronos_request_bytes_total", "Bytes of Kafka requests.", prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Kafka.BytesIn) }),
	},
	{
		"chronos_response_bytes_total", "Bytes of Kafka responses.", prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Kafka.BytesOut) }),
	},
	{
		"chronos_requests_refused_total", "Connections closed for a frame or request not served.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Kafka.RequestsRefused) }),
	},
	{
		"chronos_throttled_requests_total",
		"Requests after which a client had to keep silent, being beyond a quota.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Kafka.Throttled) }),
	},
	{
		"chronos_throttle_seconds_total", "How long clients had to.", prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return s.Kafka.ThrottledTime.Seconds() }),
	},
	{
		"chronos_handler_panics_total", "Connections closed because handling a request panicked.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Kafka.Panics) }),
	},
	{
		"chronos_connections", "Open Kafka connections.", prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return float64(s.Kafka.Connections) }),
	},
	{
		"chronos_connections_limit", "How many of them may be open.", prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return float64(s.Kafka.ConnectionsMax) }),
	},
	{
		"chronos_connections_evicted_total", "Idle Kafka connections closed for new ones at the limit.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Kafka.ConnectionsEvicted) }),
	},
	{
		"chronos_slow_peers_closed_total", "Connections closed because others waited for the memory" +
			" that a stalled request or unread answers held.", prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Kafka.PeersTooSlow) }),
	},
	{
		"chronos_connections_total", "Kafka connections accepted.", prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Kafka.ConnectionsTotal) }),
	},
	{
		"chronos_connections_refused_total", "Kafka connections closed because too many were open.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Kafka.ConnectionsRefused) }),
	},
	{
		"chronos_inflight_bytes", "Memory of requests and of answers in work.",
		prometheus.GaugeValue, "kind",
		func(s Snapshot) map[string]float64 {
			return map[string]float64{
				"request": float64(s.Kafka.RequestMemoryBytes),
				"answer":  float64(s.Kafka.AnswerMemoryBytes),
			}
		},
	},
	{
		"chronos_log_bytes", "Bytes of the logs on disk; staging logs hold what waits for its time.",
		prometheus.GaugeValue, "log",
		func(s Snapshot) map[string]float64 {
			return map[string]float64{
				"partition": float64(s.Replicas.LogBytes),
				"staging":   float64(s.Replicas.StagingBytes),
			}
		},
	},
	{
		"chronos_commits_total", "Group commits; one covers every log that was written meanwhile.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Commits.Commits) }),
	},
	{
		"chronos_commit_rate_limit", "Commits a second to which the server holds itself because the" +
			" disk rations its operations; 0 if there is no need.", prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Commits.CommitBound) }),
	},
	{
		"chronos_fsyncs_total", "Calls of fdatasync on log segments.", prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Commits.Fsyncs) }),
	},
	{
		"chronos_flushed_bytes_total", "Bytes of logs that were made durable.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Commits.FlushedBytes) }),
	},
	{
		"chronos_commit_way_bytes_total", "Bytes made durable by way: inline in the commit journal, or" +
			" direct to the segment.", prometheus.CounterValue, "way",
		func(s Snapshot) map[string]float64 {
			c := s.Replicas.Commits
			return map[string]float64{
				"inline": float64(c.InlineBytes), "direct": float64(c.DirectBytes),
			}
		},
	},
	{
		"chronos_drains_total", "Drains of logs: their bytes in the commit journal written to segments.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Commits.Drains) }),
	},
	{
		"chronos_drained_bytes_total", "Bytes that drains wrote to segments.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Commits.DrainedBytes) }),
	},
	{
		"chronos_buffer_bytes", "Memory of the logs' write buffers: dirty bytes are durable in the" +
			" commit journal and not in their segments yet, recent ones are kept for readers.",
		prometheus.GaugeValue, "state",
		func(s Snapshot) map[string]float64 {
			return map[string]float64{
				"dirty":    float64(s.Replicas.Buffers.UndrainedBytes),
				"recent":   float64(s.Replicas.Buffers.RecentBytes),
				"reserved": float64(s.Replicas.Buffers.ReservedBytes),
			}
		},
	},
	{
		"chronos_buffer_waiting_appends", "Appends that wait for room in the write buffers.",
		prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Buffers.Waiting) }),
	},
	{
		"chronos_journal_records_total", "Records written to the commit journal.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Journal.Commits) }),
	},
	{
		"chronos_journal_written_bytes_total", "Bytes written to the commit journal, with what fills" +
			" blocks.", prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Journal.WrittenBytes) }),
	},
	{
		"chronos_journal_waits_total", "Commits that found no file of the commit journal ready.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Journal.Waits) }),
	},
	{
		"chronos_journal_recycled_files_total", "New uses of files of the commit journal.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Journal.Recycled) }),
	},
	{
		"chronos_journal_files", "Files of the commit journal; full ones wait for drains.",
		prometheus.GaugeValue, "state",
		func(s Snapshot) map[string]float64 {
			j := s.Replicas.Journal
			return map[string]float64{
				"full": float64(j.FullFiles), "usable": float64(j.Files - j.FullFiles),
			}
		},
	},
	{
		"chronos_journal_bytes", "Size of the files of the commit journal.", prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Journal.FileBytes) }),
	},
	{
		"chronos_journal_unreleased_records", "Records of the commit journal that a start would replay.",
		prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Journal.Unreleased) }),
	},
	{
		"chronos_compactions_total", "Compactions of logs.", prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Compaction.Passes) }),
	},
	{
		"chronos_compaction_read_bytes_total", "Bytes that compactions have read.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Compaction.ReadBytes) }),
	},
	{
		"chronos_compaction_written_bytes_total", "Bytes that compactions have written.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Compaction.WrittenBytes) }),
	},
	{
		"chronos_compaction_removed_records_total", "Records that compactions have removed.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Compaction.RemovedRecords) }),
	},
	{
		"chronos_compaction_seconds_total", "Time that compactions took, with waits for their speed" +
			" limit.", prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return s.Replicas.Compaction.Took.Seconds() }),
	},
	{
		"chronos_partitions", "Partitions on this server.", prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Partitions) }),
	},
	{
		"chronos_partitions_limit", "Partitions that this server takes (--max-partitions).",
		prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.PartitionsMax) }),
	},
	{
		"chronos_offline_partitions", "Partitions that are not served because of damaged data.",
		prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.OfflinePartitions) }),
	},
	{
		"chronos_disk_read_errors_total", "Reads for which the disk returned an error.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Scrub.ReadErrors) }),
	},
	{
		"chronos_scrub_bytes_total", "Bytes that the scrub has read and found intact.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Scrub.Bytes) }),
	},
	{
		"chronos_scrub_corrupt_segments", "Segments in which the scrub has found corruption that is" +
			" still there.", prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return float64(len(s.Replicas.Scrub.Corrupt)) }),
	},
	{
		"chronos_scrub_finished_timestamp_seconds", "When the scrub last finished reading all logs;" +
			" 0 if it never has.", prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Scrub.Finished) / 1000 }),
	},
	{
		"chronos_repairs_total", "Corrupt or unreadable ranges of segments that were repaired from" +
			" another replica.", prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Repairs) }),
	},
	{
		"chronos_partition_offline", "1 for each partition that is offline, of the first " +
			"100 by name.", prometheus.GaugeValue, "partition",
		func(s Snapshot) map[string]float64 {
			out := make(map[string]float64, len(s.Replicas.Offline))
			for _, name := range s.Replicas.Offline {
				out[name] = 1
			}
			return out
		},
	},
	{
		"chronos_log_segments", "Segments of the logs.", prometheus.GaugeValue, "log",
		func(s Snapshot) map[string]float64 {
			return map[string]float64{
				"partition": float64(s.Replicas.LogSegments),
				"staging":   float64(s.Replicas.StagingSegments),
			}
		},
	},
	{
		"chronos_index_rebuilds_total", "Segments whose index was missing or damaged and made anew.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.IndexRebuilds) }),
	},
	{
		"chronos_cut_bytes_total", "Torn tails, never acknowledged, that the start has cut.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.CutBytes) }),
	},
	{
		"chronos_topic_in_bytes_total", "Batches accepted by topic. Of more than 100 topics the first" +
			" have a series of their own, the rest is (other).", prometheus.CounterValue, "topic",
		byTopic(func(t replication.TopicMetrics) int64 { return t.BytesIn }),
	},
	{
		"chronos_topic_in_records_total", "Records accepted by topic.", prometheus.CounterValue, "topic",
		byTopic(func(t replication.TopicMetrics) int64 { return t.RecordsIn }),
	},
	{
		"chronos_topic_duplicate_records_total",
		"Records by topic that were dropped, as their message id came before.",
		prometheus.CounterValue, "topic",
		byTopic(func(t replication.TopicMetrics) int64 { return t.Duplicates }),
	},
	{
		"chronos_topic_out_bytes_total", "Batches in answers to consumers by topic.",
		prometheus.CounterValue, "topic",
		byTopic(func(t replication.TopicMetrics) int64 { return t.BytesOut }),
	},
	{
		"chronos_topic_out_records_total", "Records in answers to consumers by topic.",
		prometheus.CounterValue, "topic",
		byTopic(func(t replication.TopicMetrics) int64 { return t.RecordsOut }),
	},
	{
		"chronos_topic_log_bytes", "Bytes of the partition logs by topic.", prometheus.GaugeValue,
		"topic", byTopic(func(t replication.TopicMetrics) int64 { return t.LogBytes }),
	},
	{
		"chronos_topic_log_segments", "Segments of the partition logs by topic.",
		prometheus.GaugeValue, "topic",
		byTopic(func(t replication.TopicMetrics) int64 { return int64(t.Segments) }),
	},
	{
		"chronos_topic_deleted_bytes_total", "Bytes deleted by retention and DeleteRecords by topic.",
		prometheus.CounterValue, "topic",
		byTopic(func(t replication.TopicMetrics) int64 { return t.DeletedBytes }),
	},
	{
		"chronos_topic_deleted_segments_total",
		"Segments deleted by retention and DeleteRecords by topic.", prometheus.CounterValue, "topic",
		byTopic(func(t replication.TopicMetrics) int64 { return t.DeletedSegments }),
	},
	{
		"chronos_pending_records", "Scheduled records that wait for their time.",
		prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Pending) }),
	},
	{
		"chronos_topic_pending_records", "Scheduled records that wait for their time, by topic.",
		prometheus.GaugeValue, "topic",
		byTopic(func(t replication.TopicMetrics) int64 { return t.Due.Pending }),
	},
	{
		"chronos_next_due_seconds", "Time until the next record is due, negative when it is late; " +
			"absent when nothing is pending.", prometheus.GaugeValue, "",
		func(s Snapshot) map[string]float64 {
			if !s.Replicas.HasNextDue {
				return nil
			}
			return map[string]float64{"": s.Replicas.NextDue.Sub(s.Now).Seconds()}
		},
	},
	{
		"chronos_overdue_seconds", "How long the record waits that was due first, its delivery not" +
			" being on its way; 0 when none is overdue.", prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 {
			if !s.Replicas.HasNextDue {
				return 0
			}
			return max(0, s.Now.Sub(s.Replicas.NextDue).Seconds())
		}),
	},
	{
		"chronos_pending_due_records", "Scheduled records by topic and by how soon they are due, each" +
			" in one bucket: 0s is overdue. The soonest 50,000 are counted, the others estimated.",
		prometheus.GaugeValue, "topic,within", pendingDue,
	},
	{
		"chronos_pending_estimated_records", "Scheduled records whose bucket is an estimate, by topic.",
		prometheus.GaugeValue, "topic",
		byTopic(func(t replication.TopicMetrics) int64 { return t.Due.Estimated }),
	},
	{
		"chronos_schedule_index_rebuilds_total", "Partitions whose index of scheduled records the start" +
			" has made anew.", prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.Rebuilds) }),
	},
	{
		"chronos_schedule_index_rebuilt_records_total", "Records read for that.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.Rebuilt) }),
	},
	{
		"chronos_schedule_index_rebuild_seconds_total", "Time that it took, summed over partitions.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return s.Replicas.Schedules.RebuildTime.Seconds() }),
	},
	{
		"chronos_schedule_index_bytes", "Disk space of the index of all scheduled records.",
		prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.IndexBytes) }),
	},
	{
		"chronos_scheduled_ended_total", "Scheduled records that went without a delivery.",
		prometheus.CounterValue, "by",
		func(s Snapshot) map[string]float64 {
			c := s.Replicas.Schedules
			return map[string]float64{
				"cancelled": float64(c.Cancelled), "replaced": float64(c.Replaced),
				"expired": float64(c.Expired),
			}
		},
	},
	{
		"chronos_scheduled_moved_total", "Scheduled records that an operator gave another time.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.Moved) }),
	},
	{
		"chronos_idle_cancels_total", "Cancels and moves of records that did not wait any more.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.IdleCancel) }),
	},
	{
		"chronos_scheduled_refused_total", "Batches of scheduled records that were refused.",
		prometheus.CounterValue, "reason",
		func(s Snapshot) map[string]float64 {
			return map[string]float64{
				"invalid": float64(s.Replicas.RefusedInvalid), "limit": float64(s.Replicas.RefusedLimit),
			}
		},
	},
	{
		"chronos_paused_partitions", "Partitions whose deliveries an operator has paused.",
		prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.PausedPartitions) }),
	},
	{
		"chronos_clock_jump_seconds", "By how much the clock has jumped ahead; while it is not 0 all" +
			" deliveries wait.", prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return s.Replicas.Clock.Jump.Seconds() }),
	},
	{
		"chronos_clock_offset_seconds", "By how much the clock is ahead of what it would be by the time" +
			" that has passed; negative after it was set back.", prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return s.Replicas.Clock.Offset.Seconds() }),
	},
	{
		"chronos_delivered_records_total", "Scheduled records delivered.", prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.Delivered) }),
	},
	{
		"chronos_settled_records_total", "Deliveries noted as done in a staging log.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.Settled) }),
	},
	{
		"chronos_delivery_retries_total", "Deliveries put back because the disk was full.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.Retries) }),
	},
	{
		"chronos_message_ids", "Message ids that are remembered: on disk, exact after each removal of" +
			" old ones, and in memory, on their way there.", prometheus.GaugeValue, "where",
		func(s Snapshot) map[string]float64 {
			return map[string]float64{
				"disk": float64(s.Replicas.MessageIDs.IDs), "memory": float64(s.Replicas.MessageIDs.Held),
			}
		},
	},
	{
		"chronos_message_id_bytes", "What message ids take: on disk, before it is compressed, and in" +
			" memory, to tell new ones.", prometheus.GaugeValue, "where",
		func(s Snapshot) map[string]float64 {
			ids := s.Replicas.MessageIDs
			return map[string]float64{"disk": float64(ids.Bytes), "memory": float64(ids.FilterBytes)}
		},
	},
	{
		"chronos_near_bytes", "Memory that holds the near future of the schedules.",
		prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.WindowBytes) }),
	},
	{
		"chronos_groups", "Consumer groups by state.", prometheus.GaugeValue, "state",
		func(s Snapshot) map[string]float64 { return toFloats(s.Groups.Groups) },
	},
	{
		"chronos_group_members", "Members of all consumer groups.", prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return float64(s.Groups.Members) }),
	},
	{
		"chronos_group_rebalances_total", "Completed rebalances.", prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Groups.Rebalances) }),
	},
	{
		"chronos_offset_commits_total", "Durable offset commits.", prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Groups.Commits) }),
	},
	{
		"chronos_offset_commit_failures_total", "Offset commits that the log refused or lost.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Groups.CommitFailures) }),
	},
	{
		"chronos_coordinator_memory_bytes", "Memory for groups, their members and offsets, and for" +
			" transactional ids.", prometheus.GaugeValue, "of",
		func(s Snapshot) map[string]float64 {
			return map[string]float64{
				"groups":            float64(s.Groups.MemoryBytes),
				"transactional ids": float64(s.Transactions.MemoryBytes),
			}
		},
	},
	{
		"chronos_coordinator_memory_limit_bytes", "What that may be together.",
		prometheus.GaugeValue, "", one(func(s Snapshot) float64 { return float64(s.Memory.Limit) }),
	},
	{
		"chronos_coordinator_memory_refusals_total", "New groups, members, offsets and transactional" +
			" ids that were refused at that limit.", prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Memory.Refused) }),
	},
	{
		"chronos_transactional_ids", "Transactional ids by the state of their last transaction.",
		prometheus.GaugeValue, "state",
		func(s Snapshot) map[string]float64 { return toFloats(s.Transactions.Transactions) },
	},
	{
		"chronos_transactions_total", "Transactions that have ended in all their partitions.",
		prometheus.CounterValue, "end",
		func(s Snapshot) map[string]float64 {
			return map[string]float64{
				"commit": float64(s.Transactions.Commits), "abort": float64(s.Transactions.Aborts),
			}
		},
	},
	{
		"chronos_transaction_timeouts_total", "Transactions aborted because they took too long.",
		prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Transactions.Timeouts) }),
	},
	{
		"chronos_transaction_marker_retries_total",
		"Times that the markers of a transaction had to be repeated.", prometheus.CounterValue, "",
		one(func(s Snapshot) float64 { return float64(s.Transactions.MarkerRetries) }),
	},
}

// pendingDue is the read function of the histogram of what is pending.
func pendingDue(s Snapshot) map[string]float64 {
	out := map[string]float64{}
	for _, t := range s.Replicas.Topics {
		for i, b := range t.Due.Buckets {
			within := "rest"
			if i < len(t.Due.Buckets)-1 {
				within = flagvalue.SpanText(b.Within)
			}
			out[t.Topic+labelSeparator+within] = float64(b.Pending)
		}
	}
	return out
}

// byTopic is the read function of a family with a sample for each topic.
func byTopic(read func(t replication.TopicMetrics) int64) func(s Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 {
		out := make(map[string]float64, len(s.Replicas.Topics))
		for _, t := range s.Replicas.Topics {
			out[t.Topic] = float64(read(t))
		}
		return out
	}
}

func toFloats(counts map[string]int64) map[string]float64 {
	out := make(map[string]float64, len(counts))
	for label, n := range counts {
		out[label] = float64(n)
	}
	return out
}
