package metrics

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/replication"
)

// families lists all metrics except the histograms and the Go runtime and process metrics.
var families = slices.Concat(chronosFamilies, clusterFamilies, conditionFamilies, shareFamilies,
	runFamilies, preparationFamilies, userFamilies, sharedFileFamilies, remoteFamilies,
	securityFamilies, certificateFamilies, kafkaFamilies)

// chronosFamilies covers requests, storage, scheduling and the coordinators.
var chronosFamilies = []family{
	{
		"chronos_requests_total", "Kafka requests by API.", prometheus.CounterValue, "api",
		func(s Snapshot) map[string]float64 { return toFloats(s.Kafka.Requests) },
	},
	{
		"chronos_request_bytes_total", "Bytes of Kafka requests.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Kafka.BytesIn) }),
	},
	{
		"chronos_response_bytes_total", "Bytes of Kafka responses.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Kafka.BytesOut) }),
	},
	{
		"chronos_requests_refused_total",
		"Kafka connections closed because of an invalid frame, an unsupported request or isolation.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Kafka.RequestsRefused) }),
	},
	{
		"chronos_throttled_requests_total",
		"Requests after which the client was throttled for exceeding a quota.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Kafka.Throttled) }),
	},
	{
		"chronos_throttle_seconds_total", "Time for which clients were throttled for exceeding a quota.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return s.Kafka.ThrottledTime.Seconds() }),
	},
	{
		"chronos_handler_panics_total", "Connections closed because handling a request panicked.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Kafka.Panics) }),
	},
	{
		"chronos_connections", "Open Kafka connections.", prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Kafka.Connections) }),
	},
	{
		"chronos_connections_limit", "Maximum number of open Kafka connections.", prometheus.GaugeValue,
		"",
		scalar(func(s Snapshot) float64 { return float64(s.Kafka.ConnectionsMax) }),
	},
	{
		"chronos_connections_evicted_total",
		"Idle Kafka connections evicted to admit new ones at the connection limit.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Kafka.ConnectionsEvicted) }),
	},
	{
		"chronos_slow_peers_closed_total", "Slow Kafka connections closed because a stalled request or " +
			"unread responses held memory that other clients were waiting for.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Kafka.PeersTooSlow) }),
	},
	{
		"chronos_connections_total", "Kafka connections accepted.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Kafka.ConnectionsTotal) }),
	},
	{
		"chronos_connections_refused_total", "Kafka connections closed because too many were open.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Kafka.ConnectionsRefused) }),
	},
	{
		"chronos_inflight_bytes",
		"Memory held by Kafka requests (request) and responses (answer) in flight.",
		prometheus.GaugeValue, "kind",
		func(s Snapshot) map[string]float64 {
			return map[string]float64{
				"request": float64(s.Kafka.RequestMemoryBytes),
				"answer":  float64(s.Kafka.ResponseMemoryBytes),
			}
		},
	},
	{
		"chronos_log_bytes",
		"Size of the logs on disk. Staging logs store scheduled records until they are due.",
		prometheus.GaugeValue, "log",
		func(s Snapshot) map[string]float64 {
			return map[string]float64{
				"partition": float64(s.Replicas.LogBytes),
				"staging":   float64(s.Replicas.StagingBytes),
			}
		},
	},
	{
		"chronos_commits_total", "Group commits. Each covers all logs written since the previous commit.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Commits.Commits) }),
	},
	{
		"chronos_commit_rate_limit", "Group commits per second to which the server limits itself " +
			"because the disk's IOPS are throttled; 0 if there is no limit.", prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Commits.CommitBound) }),
	},
	{
		"chronos_fsyncs_total", "Calls of fdatasync on log segments.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Commits.Fsyncs) }),
	},
	{
		"chronos_flushed_bytes_total", "Bytes of logs that were made durable.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Commits.FlushedBytes) }),
	},
	{
		"chronos_commit_way_bytes_total", "Bytes made durable, by write path: inline in the commit " +
			"journal, direct to the segment, or to a shared file.", prometheus.CounterValue, "way",
		func(s Snapshot) map[string]float64 {
			c := s.Replicas.Commits
			return map[string]float64{
				"inline": float64(c.InlineBytes), "direct": float64(c.DirectBytes),
				"shared": float64(c.SharedBytes),
			}
		},
	},
	{
		"chronos_drains_total",
		"Write-backs, which write data that is durable in the commit journal to its log segment.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Commits.WriteBacks) }),
	},
	{
		"chronos_drained_bytes_total",
		"Bytes written back to log segments after becoming durable in the commit journal.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Commits.WrittenBackBytes) }),
	},
	{
		"chronos_buffer_bytes", "Memory of the log write buffers. Dirty bytes are durable in the " +
			"commit journal but not yet in their segments; recent bytes are cached for readers.",
		prometheus.GaugeValue, "state",
		func(s Snapshot) map[string]float64 {
			return map[string]float64{
				"dirty":    float64(s.Replicas.Buffers.DirtyBytes),
				"recent":   float64(s.Replicas.Buffers.RecentBytes),
				"reserved": float64(s.Replicas.Buffers.ReservedBytes),
			}
		},
	},
	{
		"chronos_cache_limit_bytes", "Current limit of the memory that keeps the newest records for " +
			"consumers: --cache-memory, or less while the server needs the memory.",
		prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.CacheLimit) }),
	},
	{
		"chronos_buffer_waiting_appends", "Appends waiting for free space in the write buffers.",
		prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Buffers.Waiting) }),
	},
	{
		"chronos_journal_records_total", "Records written to the commit journal.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Journal.Commits) }),
	},
	{
		"chronos_journal_written_bytes_total",
		"Bytes written to the commit journal, including block padding.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Journal.WrittenBytes) }),
	},
	{
		"chronos_journal_waits_total", "Commits that had to wait for a commit journal file.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Journal.Waits) }),
	},
	{
		"chronos_journal_recycled_files_total", "Times that a commit journal file was reused.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Journal.Recycled) }),
	},
	{
		"chronos_journal_files", "Commit journal files by state. Full files are waiting for write-back.",
		prometheus.GaugeValue, "state",
		func(s Snapshot) map[string]float64 {
			j := s.Replicas.Journal
			return map[string]float64{
				"full": float64(j.FullFiles), "usable": float64(j.Files - j.FullFiles),
			}
		},
	},
	{
		"chronos_journal_bytes", "Total size of the commit journal files.", prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Journal.FileBytes) }),
	},
	{
		"chronos_journal_unreleased_records", "Commit journal records that crash recovery would replay.",
		prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Journal.Unreleased) }),
	},
	{
		"chronos_compactions_total", "Log compaction passes.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Compaction.Passes) }),
	},
	{
		"chronos_compaction_read_bytes_total", "Bytes that compactions have read.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Compaction.ReadBytes) }),
	},
	{
		"chronos_compaction_written_bytes_total", "Bytes that compactions have written.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Compaction.WrittenBytes) }),
	},
	{
		"chronos_compaction_removed_records_total", "Records that compactions have removed.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Compaction.RemovedRecords) }),
	},
	{
		"chronos_compaction_seconds_total", "Time spent on log compaction, including time throttled by " +
			"the rate limit.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return s.Replicas.Compaction.Took.Seconds() }),
	},
	{
		"chronos_partitions", "Partitions on this server.", prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Partitions) }),
	},
	{
		"chronos_partitions_limit", "Maximum number of partitions (--max-partitions).",
		prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.PartitionsMax) }),
	},
	{
		"chronos_offline_partitions",
		"Partitions that are offline on this server, for example because of corrupt data.",
		prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.OfflinePartitions) }),
	},
	{
		"chronos_disk_read_errors_total", "Reads for which the disk returned an error.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Scrub.ReadErrors) }),
	},
	{
		"chronos_scrub_bytes_total", "Bytes that the scrub has read and found intact.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Scrub.Bytes) }),
	},
	{
		"chronos_scrub_corrupt_segments", "Segments with unrepaired corruption that the scrub has found.",
		prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(len(s.Replicas.Scrub.Corrupt)) }),
	},
	{
		"chronos_scrub_finished_timestamp_seconds", "When the scrub last finished reading all logs;" +
			" 0 if it never has.", prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Scrub.Finished) / 1000 }),
	},
	{
		"chronos_backup_last_success_timestamp_seconds", "Time of the data in the newest complete" +
			" backup that this server knows of; 0 if it knows of none.", prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.LastBackup) / 1000 }),
	},
	{
		"chronos_repairs_total", "Corrupt or unreadable ranges of segments that were repaired from" +
			" another replica.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Repairs) }),
	},
	{
		"chronos_partition_offline", "1 for each offline partition, limited to the first 100 by name.",
		prometheus.GaugeValue, "partition",
		func(s Snapshot) map[string]float64 {
			out := make(map[string]float64, len(s.Replicas.Offline))
			for _, name := range s.Replicas.Offline {
				out[name] = 1
			}
			return out
		},
	},
	{
		"chronos_log_segments", "Log segments, by kind of log.", prometheus.GaugeValue, "log",
		func(s Snapshot) map[string]float64 {
			return map[string]float64{
				"partition": float64(s.Replicas.LogSegments),
				"staging":   float64(s.Replicas.StagingSegments),
			}
		},
	},
	{
		"chronos_index_rebuilds_total", "Segment indexes rebuilt because they were missing or corrupt.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.IndexRebuilds) }),
	},
	{
		"chronos_cut_bytes_total", "Bytes of torn, unacknowledged writes truncated from logs at startup.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.TruncatedBytes) }),
	},
	{
		"chronos_topic_in_bytes_total", "Bytes of record batches accepted, by topic. Topics beyond the " +
			"first 100 are summed as (other).", prometheus.CounterValue, "topic",
		byTopic(func(t replication.TopicMetrics) int64 { return t.BytesIn }),
	},
	{
		"chronos_topic_in_records_total", "Records accepted, by topic.", prometheus.CounterValue, "topic",
		byTopic(func(t replication.TopicMetrics) int64 { return t.RecordsIn }),
	},
	{
		"chronos_topic_duplicate_records_total",
		"Records dropped because of a duplicate message ID, by topic.",
		prometheus.CounterValue, "topic",
		byTopic(func(t replication.TopicMetrics) int64 { return t.Duplicates }),
	},
	{
		"chronos_topic_out_bytes_total", "Bytes of record batches sent to consumers, by topic.",
		prometheus.CounterValue, "topic",
		byTopic(func(t replication.TopicMetrics) int64 { return t.BytesOut }),
	},
	{
		"chronos_topic_out_records_total", "Records sent to consumers, by topic.",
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
		"chronos_pending_records", "Scheduled records awaiting delivery.",
		prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Pending) }),
	},
	{
		"chronos_topic_pending_records", "Scheduled records awaiting delivery, by topic.",
		prometheus.GaugeValue, "topic",
		byTopic(func(t replication.TopicMetrics) int64 { return t.Due.Pending }),
	},
	{
		"chronos_next_due_seconds", "Time until the next scheduled record is due; negative if it is " +
			"overdue, absent if no record is pending.", prometheus.GaugeValue, "",
		func(s Snapshot) map[string]float64 {
			if !s.Replicas.HasNextDue {
				return nil
			}
			return map[string]float64{"": s.Replicas.NextDue.Sub(s.Now).Seconds()}
		},
	},
	{
		"chronos_overdue_seconds", "Time since the due time of the oldest scheduled record whose " +
			"delivery has not started; 0 if none is overdue. Paused and held partitions do not count.",
		prometheus.GaugeValue, "", scalar(func(s Snapshot) float64 { return s.Overdue.Seconds() }),
	},
	{
		"chronos_pending_due_records", "Scheduled records by topic and time until due. Buckets are not " +
			"cumulative, and 0s means overdue. The earliest 50,000 are counted and the rest estimated.",
		prometheus.GaugeValue, "topic,within", pendingDue,
	},
	{
		"chronos_pending_estimated_records",
		"Scheduled records whose bucket in chronos_pending_due_records is an estimate, by topic.",
		prometheus.GaugeValue, "topic",
		byTopic(func(t replication.TopicMetrics) int64 { return t.Due.Estimated }),
	},
	{
		"chronos_schedule_index_rebuilds_total",
		"Partitions whose schedule index was rebuilt at startup.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.Rebuilds) }),
	},
	{
		"chronos_schedule_index_rebuilt_records_total", "Records read to rebuild schedule indexes.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.Rebuilt) }),
	},
	{
		"chronos_schedule_index_rebuild_seconds_total",
		"Time spent rebuilding schedule indexes, summed over partitions.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return s.Replicas.Schedules.RebuildTime.Seconds() }),
	},
	{
		"chronos_schedule_index_bytes", "Disk space of the index of all scheduled records.",
		prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.IndexBytes) }),
	},
	{
		"chronos_scheduled_ended_total",
		"Scheduled records that were cancelled, replaced or expired instead of delivered.",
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
		"chronos_scheduled_moved_total", "Scheduled records whose due time an operator has changed.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.Moved) }),
	},
	{
		"chronos_idle_cancels_total",
		"Cancellations and moves that had no effect because the record was no longer pending.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.NoOpCancels) }),
	},
	{
		"chronos_scheduled_refused_total", "Batches of scheduled records that were rejected, by reason.",
		prometheus.CounterValue, "reason",
		func(s Snapshot) map[string]float64 {
			return map[string]float64{
				"invalid": float64(s.Replicas.RejectedInvalid), "limit": float64(s.Replicas.RejectedLimit),
			}
		},
	},
	{
		"chronos_paused_partitions", "Partitions whose deliveries an operator has paused.",
		prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.PausedPartitions) }),
	},
	{
		"chronos_recovering_partitions", "Partitions that deliver no scheduled records until their " +
			"schedule index has caught up after a start or an election.", prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.RecoveringPartitions) }),
	},
	{
		"chronos_clock_jump_seconds", "Size of the clock jump that has paused all scheduled " +
			"deliveries; 0 if the clock is trusted.", prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return s.Replicas.Clock.Jump.Seconds() }),
	},
	{
		"chronos_clock_offset_seconds", "How far the system clock is ahead of the value expected from " +
			"elapsed time; negative if it was set back.", prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return s.Replicas.Clock.Offset.Seconds() }),
	},
	{
		"chronos_delivered_records_total", "Scheduled records delivered.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.Delivered) }),
	},
	{
		"chronos_settled_records_total", "Scheduled deliveries recorded as complete in a staging log.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.Settled) }),
	},
	{
		"chronos_delivery_retries_total", "Scheduled deliveries requeued because the disk was full.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Replicas.Schedules.Retries) }),
	},
	{
		"chronos_message_ids", "Message IDs kept for deduplication: on disk (exact after each expiry " +
			"pass), or in memory and not yet flushed.", prometheus.GaugeValue, "where",
		func(s Snapshot) map[string]float64 {
			return map[string]float64{
				"disk": float64(s.Replicas.MessageIDs.IDs), "memory": float64(s.Replicas.MessageIDs.Unsaved),
			}
		},
	},
	{
		"chronos_message_id_bytes", "Space used for message ID deduplication: uncompressed IDs on " +
			"disk, and lookup filters in memory.", prometheus.GaugeValue, "where",
		func(s Snapshot) map[string]float64 {
			ids := s.Replicas.MessageIDs
			return map[string]float64{"disk": float64(ids.Bytes), "memory": float64(ids.FilterBytes)}
		},
	},
	{
		"chronos_groups", "Consumer groups by state.", prometheus.GaugeValue, "state",
		func(s Snapshot) map[string]float64 { return toFloats(s.Groups.Groups) },
	},
	{
		"chronos_group_members", "Members of all consumer groups.", prometheus.GaugeValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Groups.Members) }),
	},
	{
		"chronos_group_rebalances_total", "Completed group rebalances.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Groups.Rebalances) }),
	},
	{
		"chronos_offset_commits_total", "Durable offset commits.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Groups.Commits) }),
	},
	{
		"chronos_offset_commit_failures_total",
		"Offset commits that were rejected by the log or did not become durable.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Groups.CommitFailures) }),
	},
	{
		"chronos_coordinator_memory_bytes", "Coordinator memory used by groups, including their " +
			"members and offsets, and by transactional IDs.", prometheus.GaugeValue, "of",
		func(s Snapshot) map[string]float64 {
			return map[string]float64{
				"groups":            float64(s.Groups.MemoryBytes),
				"transactional ids": float64(s.Transactions.MemoryBytes),
			}
		},
	},
	{
		"chronos_coordinator_memory_limit_bytes",
		"Combined memory limit of the group and transaction coordinators (--coordinator-memory).",
		prometheus.GaugeValue, "", scalar(func(s Snapshot) float64 { return float64(s.Memory.Limit) }),
	},
	{
		"chronos_coordinator_memory_refusals_total", "New groups, members, offsets and transactional " +
			"IDs rejected at the coordinator memory limit.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Memory.Rejected) }),
	},
	{
		"chronos_transactional_ids", "Transactional IDs by the state of their last transaction.",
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
		"chronos_transaction_timeouts_total", "Transactions aborted because they exceeded their timeout.",
		prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Transactions.Timeouts) }),
	},
	{
		"chronos_transaction_marker_retries_total",
		"Retries of writing a transaction's markers.", prometheus.CounterValue, "",
		scalar(func(s Snapshot) float64 { return float64(s.Transactions.MarkerRetries) }),
	},
}

// pendingDue returns the samples of chronos_pending_due_records.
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

// byTopic builds the read function of a family with one sample per topic.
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
