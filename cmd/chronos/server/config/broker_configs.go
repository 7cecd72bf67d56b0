package config

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// BrokerConfigs returns the server's settings for DescribeConfigs. A setting uses Kafka's name if
// there is one, and otherwise a name that starts with "chronos.".
func (c *Config) BrokerConfigs() []api.BrokerConfig {
	d := Default()
	return slices.Concat(c.topicBrokerConfigs(), c.Groups.brokerConfigs(), c.Consumer.brokerConfigs(),
		c.Share.brokerConfigs(), c.listenerConfigs(), []api.BrokerConfig{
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
				Doc:   "The interval between checks for segments to delete (--retention-check-interval).",
			},
			{
				Name: "log.cleaner.backoff.ms", Type: metadata.ConfigLong,
				Value: strconv.FormatInt(c.CompactionCheck.Milliseconds(), 10),
				Set:   c.CompactionCheck != d.CompactionCheck,
				Doc:   "The interval between checks for logs to compact (--compaction-check-interval).",
			},
			{
				Name: "log.cleaner.dedupe.buffer.size", Type: metadata.ConfigLong,
				Value: strconv.FormatInt(c.CompactionMemory, 10),
				Set:   c.CompactionMemory != d.CompactionMemory,
				Doc:   "Memory for the key map of log compaction (--compaction-memory).",
			},
			{
				Name: "log.cleaner.io.max.bytes.per.second", Type: metadata.ConfigDouble,
				Value: bytesPerSecond(c.CompactionRate), Set: c.CompactionRate != d.CompactionRate,
				Doc: "The rate to which compaction I/O is throttled (--compaction-bytes-per-second).",
			},
			{
				Name: "socket.request.max.bytes", Type: metadata.ConfigInt,
				Value: strconv.FormatInt(c.MaxRequestBytes, 10),
				Set:   c.MaxRequestBytes != d.MaxRequestBytes,
				Doc:   "The maximum size of a produce request (--max-request-bytes).",
			},
			{
				Name: "max.connections", Type: metadata.ConfigInt,
				Value: strconv.FormatInt(c.MaxConnections, 10), Set: c.MaxConnections != d.MaxConnections,
				Doc: "The maximum number of connections; at the limit, a new connection evicts the " +
					"longest-idle one (--max-connections).",
			},
			{
				Name: "max.connections.per.ip", Type: metadata.ConfigInt,
				Value: strconv.FormatInt(perAddress(c.MaxPerAddress), 10),
				Set:   c.MaxPerAddress != d.MaxPerAddress,
				Doc:   "The maximum number of connections per remote IP address (--max-connections-per-ip).",
			},
			{
				Name: "num.partitions", Type: metadata.ConfigInt,
				Value: strconv.FormatInt(c.NumPartitions, 10), Set: c.NumPartitions != d.NumPartitions,
				Doc: "The default number of partitions of a new topic (--num-partitions).",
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
				Doc:   "The interval between fsyncs in periodic mode (--fsync-interval).",
			},
			{
				Name: "chronos.tick.ms", Type: metadata.ConfigInt, Value: strconv.FormatInt(c.TickMs, 10),
				Set: c.TickMs != d.TickMs,
				Doc: "The timer resolution of scheduled deliveries (--tick-ms).",
			},
			{
				Name: "chronos.wheel.size", Type: metadata.ConfigInt,
				Value: strconv.FormatInt(c.WheelSize, 10), Set: c.WheelSize != d.WheelSize,
				Doc: "The number of slots in the timing wheel (--wheel-size).",
			},
			{
				Name: "chronos.max.clock.jump.ms", Type: metadata.ConfigLong,
				Value: strconv.FormatInt(c.MaxClockJump.Milliseconds(), 10),
				Set:   c.MaxClockJump != d.MaxClockJump,
				Doc:   "The forward clock jump above which deliveries pause (--max-clock-jump).",
			},
			{
				Name: "chronos.max.downtime.ms", Type: metadata.ConfigLong,
				Value: strconv.FormatInt(c.MaxDowntime.Milliseconds(), 10),
				Set:   c.MaxDowntime != d.MaxDowntime,
				Doc:   "The apparent downtime above which deliveries pause after a reboot (--max-downtime).",
			},
			{
				Name: metadata.ConfigDedupTTL, Type: metadata.ConfigLong,
				Value: strconv.FormatInt(c.DedupTTL.Milliseconds(), 10), Set: c.DedupTTL != d.DedupTTL,
				Doc: "How long message IDs are kept for deduplication (--dedup-ttl).",
			},
			{
				Name: "chronos.journal.bytes", Type: metadata.ConfigLong,
				Value: strconv.FormatInt(c.JournalBytes, 10), Set: c.JournalBytes != d.JournalBytes,
				Doc: "Disk space for the commit journal (--journal-size).",
			},
		})
}

// listenerConfigs describes the listeners. As in Kafka, their names are in upper case, and the
// default listener is named after its protocol.
func (c *Config) listenerConfigs() []api.BrokerConfig {
	var addrs, protocols, mechanisms []string
	for _, l := range c.Listeners() {
		name := strings.ToUpper(l.Name)
		if l.IsDefault() {
			name = l.Protocol.KafkaName()
		}
		addrs = append(addrs, name+"://"+l.Addr)
		protocols = append(protocols, name+":"+l.Protocol.KafkaName())
		mechanisms = append(mechanisms, l.Mechanisms...)
	}
	listeners := api.BrokerConfig{
		Name: "listeners", Type: metadata.ConfigString, Value: strings.Join(addrs, ","),
		Set: c.KafkaAddr != Default().KafkaAddr || c.UsesSecurity(),
		Doc: "The listen addresses for Kafka clients (--kafka-addr, --listeners).",
	}
	if !c.UsesSecurity() {
		return []api.BrokerConfig{listeners}
	}
	slices.Sort(mechanisms)
	return []api.BrokerConfig{
		listeners,
		{
			Name: "listener.security.protocol.map", Type: metadata.ConfigString, Set: true,
			Value: strings.Join(protocols, ","),
			Doc:   "The security protocol of each listener (--kafka-protocol, --listeners).",
		},
		{
			Name: "sasl.enabled.mechanisms", Type: metadata.ConfigList,
			Value: strings.Join(slices.Compact(mechanisms), ","), Set: c.Security.Mechanisms != "",
			Doc: "The SASL mechanisms that at least one listener offers (--sasl-mechanisms).",
		},
		{
			Name: "connections.max.reauth.ms", Type: metadata.ConfigLong, Set: c.Security.MaxReauth != 0,
			Value: strconv.FormatInt(c.Security.MaxReauth.Milliseconds(), 10),
			Doc:   "The time after which a SASL client must authenticate again (--max-reauth).",
		},
	}
}

// bytesPerSecond formats a rate limit as Kafka does: as a double, whose maximum means unlimited.
func bytesPerSecond(n int64) string {
	if n == 0 {
		return metadata.FormatDouble(math.MaxFloat64) // java.lang.Double.MAX_VALUE
	}
	return metadata.FormatDouble(float64(n))
}

// perAddress converts a connection limit to Kafka's convention, in which math.MaxInt32 means
// unlimited.
func perAddress(limit int64) int64 {
	if limit == 0 {
		return math.MaxInt32
	}
	return limit
}
