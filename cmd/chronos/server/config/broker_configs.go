package config

import (
	"math"
	"slices"
	"strconv"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// BrokerConfigs tells Kafka tools, which read them with DescribeConfigs, how this server was
// started: under Kafka's names where there are such, under chronos names for the rest.
func (c *Config) BrokerConfigs() []api.BrokerConfig {
	d := Default()
	return slices.Concat(c.topicBrokerConfigs(), c.Groups.brokerConfigs(), c.Consumer.brokerConfigs(),
		c.Share.brokerConfigs(), []api.BrokerConfig{
			{
				Name: "listeners", Type: metadata.ConfigString, Value: "PLAINTEXT://" + c.KafkaAddr,
				Set: c.KafkaAddr != d.KafkaAddr, Doc: "Where clients connect (--kafka-addr).",
			},
			{
				Name: "log.dirs", Type: metadata.ConfigString, Value: c.DataDir, Set: c.DataDir != d.DataDir,
				Doc: "The data directory (--data-dir).",
			},
			{
				Name: "log.segment.bytes", Type: metadata.ConfigInt,
				Value: strconv.FormatInt(c.SegmentBytes, 10), Set: c.SegmentBytes != d.SegmentBytes,
				Doc: "The size at which a log segment is closed (--segment-size).",
			},
			{
				Name: "log.retention.check.interval.ms", Type: metadata.ConfigLong,
				Value: strconv.FormatInt(c.RetentionCheck.Milliseconds(), 10),
				Set:   c.RetentionCheck != d.RetentionCheck,
				Doc:   "The time between looks for segments to delete (--retention-check-interval).",
			},
			{
				Name: "log.cleaner.backoff.ms", Type: metadata.ConfigLong,
				Value: strconv.FormatInt(c.CompactionCheck.Milliseconds(), 10),
				Set:   c.CompactionCheck != d.CompactionCheck,
				Doc:   "The time between looks for topics to compact (--compaction-check-interval).",
			},
			{
				Name: "log.cleaner.dedupe.buffer.size", Type: metadata.ConfigLong,
				Value: strconv.FormatInt(c.CompactionMemory, 10),
				Set:   c.CompactionMemory != d.CompactionMemory,
				Doc:   "Memory for the keys of a compaction (--compaction-memory).",
			},
			{
				Name: "log.cleaner.io.max.bytes.per.second", Type: metadata.ConfigDouble,
				Value: bytesPerSecond(c.CompactionRate), Set: c.CompactionRate != d.CompactionRate,
				Doc: "Bound on what compactions read and write (--compaction-bytes-per-second).",
			},
			{
				Name: "socket.request.max.bytes", Type: metadata.ConfigInt,
				Value: strconv.FormatInt(c.MaxRequestBytes, 10),
				Set:   c.MaxRequestBytes != d.MaxRequestBytes,
				Doc:   "The largest produce request (--max-request-bytes).",
			},
			{
				Name: "max.connections", Type: metadata.ConfigInt,
				Value: strconv.FormatInt(c.MaxConnections, 10), Set: c.MaxConnections != d.MaxConnections,
				Doc: "Open connections; the one idle for longest goes for a new one (--max-connections).",
			},
			{
				Name: "max.connections.per.ip", Type: metadata.ConfigInt,
				Value: strconv.FormatInt(perAddress(c.MaxPerAddress), 10),
				Set:   c.MaxPerAddress != d.MaxPerAddress,
				Doc:   "Open connections from one other machine (--max-connections-per-ip).",
			},
			{
				Name: "num.partitions", Type: metadata.ConfigInt,
				Value: strconv.FormatInt(c.NumPartitions, 10), Set: c.NumPartitions != d.NumPartitions,
				Doc: "Partitions of a topic created without a number (--num-partitions).",
			},
			{
				Name: "chronos.fsync.mode", Type: metadata.ConfigString, Value: c.FsyncMode,
				Set: c.FsyncMode != d.FsyncMode,
				Doc: "When a write is made durable (--fsync-mode).",
			},
			{
				Name: "chronos.fsync.interval.ms", Type: metadata.ConfigLong,
				Value: strconv.FormatInt(c.FsyncInterval.Milliseconds(), 10),
				Set:   c.FsyncInterval != d.FsyncInterval,
				Doc:   "The time between fsyncs in the mode periodic (--fsync-interval).",
			},
			{
				Name: "chronos.tick.ms", Type: metadata.ConfigInt, Value: strconv.FormatInt(c.TickMs, 10),
				Set: c.TickMs != d.TickMs,
				Doc: "The resolution of deliveries (--tick-ms).",
			},
			{
				Name: "chronos.wheel.size", Type: metadata.ConfigInt,
				Value: strconv.FormatInt(c.WheelSize, 10), Set: c.WheelSize != d.WheelSize,
				Doc: "Slots of the timing wheel (--wheel-size).",
			},
			{
				Name: "chronos.max.clock.jump.ms", Type: metadata.ConfigLong,
				Value: strconv.FormatInt(c.MaxClockJump.Milliseconds(), 10),
				Set:   c.MaxClockJump != d.MaxClockJump,
				Doc:   "The jump ahead of the clock that pauses deliveries (--max-clock-jump).",
			},
			{
				Name: "chronos.max.downtime.ms", Type: metadata.ConfigLong,
				Value: strconv.FormatInt(c.MaxDowntime.Milliseconds(), 10),
				Set:   c.MaxDowntime != d.MaxDowntime,
				Doc:   "The time since the newest record that a start believes (--max-downtime).",
			},
			{
				Name: metadata.ConfigDedupTTL, Type: metadata.ConfigLong,
				Value: strconv.FormatInt(c.DedupTTL.Milliseconds(), 10), Set: c.DedupTTL != d.DedupTTL,
				Doc: "How long message ids are remembered (--dedup-ttl).",
			},
			{
				Name: "chronos.journal.bytes", Type: metadata.ConfigLong,
				Value: strconv.FormatInt(c.JournalBytes, 10), Set: c.JournalBytes != d.JournalBytes,
				Doc: "Disk space for the commit journal (--journal-size).",
			},
		})
}

// bytesPerSecond writes a bound as Kafka does: a decimal number, the largest one for no bound.
func bytesPerSecond(n int64) string {
	if n == 0 {
		return metadata.FormatDouble(math.MaxFloat64) // java.lang.Double.MAX_VALUE
	}
	return metadata.FormatDouble(float64(n))
}

// perAddress is a limit as Kafka says it, which has a large number for none.
func perAddress(limit int64) int64 {
	if limit == 0 {
		return math.MaxInt32
	}
	return limit
}
