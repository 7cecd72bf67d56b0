package config

import (
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/defaults"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/tier"
)

func (c *Config) generalFlags() []setting {
	return []setting{
		&row{
			name: "data-dir", value: flagvalue.Directory(&c.DataDir),
			help:    "directory that holds the logs; created if missing",
			reset:   func() { c.DataDir = defaults.DataDir },
			configs: []flagConfig{{"log.dirs", asString}},
		},
		newFlag("kafka-addr", addressOrOff(&c.KafkaAddr),
			"listen address for Kafka clients; off leaves only --listeners").preset(defaults.KafkaAddr),
		newFlag("http-addr", flagvalue.Address(&c.HTTPAddr),
			"listen address for /health, /metrics and /v1").preset(defaults.HTTPAddr),
		newFlag("metrics-addr", flagvalue.Optional(flagvalue.Address(&c.MetricsAddr)),
			"another listen address that serves only /health, /metrics and the lag of groups"),
		newFlag("advertised-addr", flagvalue.Advertised(&c.AdvertisedAddr),
			"address advertised to Kafka clients; needed with 0.0.0.0 (default: derived from "+
				"--kafka-addr)"),
		newFlag("config", optionalText(&c.ConfigFile, "file"),
			"YAML file whose keys are the names of these flags"),
		newFlag("dev", flagvalue.Boolean(&c.Dev),
			"run a server for tests: it keeps no data, and chronos clock advance moves its clock"),
		newFlag("log-level", flagvalue.OneOf(&c.LogLevel, "debug", "info", "warn", "error"),
			"minimum severity of log messages").preset("info"),
		newFlag("log-format", flagvalue.OneOf(&c.LogFormat, "auto", "console", "json"),
			"format of log messages; auto selects console on a terminal and JSON otherwise").preset("auto"),
	}
}

func (c *Config) topicFlags() []setting {
	return []setting{
		newFlag("auto-create-topics", flagvalue.Boolean(&c.AutoCreateTopics),
			"create a missing topic when a client first requests it").
			preset(true).config("auto.create.topics.enable", asBoolean),
		newFlag("num-partitions",
			flagvalue.Integer(&c.NumPartitions, 1, metadata.MaxPartitionsPerTopic),
			"default number of partitions of a new topic").preset(1).config("num.partitions", asInt),
		newFlag("max-partitions", flagvalue.Integer(&c.MaxPartitions, 1, 1_000_000),
			"maximum partitions across all topics; creating more fails with POLICY_VIOLATION").
			preset(replication.PartitionsMaxDefault),
		newFlag("topic-defaults", configPairs(&c.TopicDefaults),
			"default topic configs, such as 'log.retention.hours=24 cleanup.policy=compact'"),
	}
}

func (c *Config) schedulingFlags() []setting {
	return []setting{
		newFlag("tick-ms", flagvalue.Integer(&c.TickMs, 1, 1000),
			"timer resolution of scheduled deliveries in milliseconds").
			preset(1).config("chronos.tick.ms", asInt),
		newFlag("wheel-size", flagvalue.Integer(&c.WheelSize, 512, 1<<20),
			"slots of the timing wheel; records due later than tick-ms * wheel-size wait on disk").
			preset(65536).config("chronos.wheel.size", asInt),
		newFlag("max-clock-jump", flagvalue.Duration(&c.MaxClockJump, 0, 365*day),
			"pause deliveries if the system clock jumps ahead of the elapsed time (including suspend) by "+
				"more than this, until the clock is corrected or accepted; 0 disables the check").
			preset(time.Minute).config("chronos.max.clock.jump.ms", asLong),
		newFlag("max-downtime", flagvalue.Duration(&c.MaxDowntime, 0, 100*365*day),
			"pause deliveries if, after a reboot, the clock is more than this past the newest recorded "+
				"time, until the clock is corrected or accepted; 0 is unlimited").
			preset(7*day).config("chronos.max.downtime.ms", asLong),
		newFlag("dedup-ttl", flagvalue.Duration(&c.DedupTTL, time.Second, 10*365*day),
			"how long message IDs are kept for deduplication; a topic's chronos.dedup.ttl.ms overrides it").
			preset(7*day).config(metadata.ConfigDedupTTL, asLong),
	}
}

func (c *Config) storageFlags() []setting {
	return []setting{
		newFlag("fsync-mode", flagvalue.OneOf(&c.FsyncMode, "batch", "every_event", "periodic"),
			"batch: one fsync covers many acks; every_event: one fsync per request; periodic: ack before "+
				"fsync, so a power failure can lose the last --fsync-interval").
			preset("batch").config("chronos.fsync.mode", asString),
		newFlag("fsync-interval", flagvalue.Duration(&c.FsyncInterval, time.Millisecond, time.Minute),
			"time between fsyncs in --fsync-mode periodic").
			preset(100*time.Millisecond).config("chronos.fsync.interval.ms", asLong),
		newFlag("segment-size", flagvalue.Size(&c.SegmentBytes, 1<<20, segmentBytesMax),
			"size at which a log segment is rolled; a topic's segment.bytes overrides it").
			preset(512<<20).config("log.segment.bytes", asInt),
		newFlag("journal-size", flagvalue.Size(&c.JournalBytes, 64<<20, 8<<30),
			"disk space for the commit journal, which makes many partitions durable at once; not used "+
				"with --fsync-mode periodic").preset(256<<20).config("chronos.journal.bytes", asLong),
		newFlag("cache-memory", flagvalue.Size(&c.CacheMemory, 0, cacheMemoryMax),
			"memory that keeps the newest records for consumers; 0 means a third of the container's or "+
				"machine's memory above 512MiB, from 16MiB to 1GiB").
			config("chronos.cache.memory.bytes", asLong),
		newFlag("scrub-interval", flagvalue.Duration(&c.ScrubInterval, 0, 365*day),
			"how often all logs are read in the background to find corruption; 0 turns the scrub off").
			preset(7 * day),
		newFlag("scrub-bytes-per-second", flagvalue.Size(&c.ScrubRate, 64<<10, 1<<40),
			"rate to which the background scrub's reads are throttled").preset(8 << 20),
	}
}

func (c *Config) retentionFlags() []setting {
	return []setting{
		newFlag("retention-check-interval",
			flagvalue.Duration(&c.RetentionCheck, retentionMin, retentionMax),
			"interval between checks for segments to delete").
			preset(5*time.Minute).
			config("log.retention.check.interval.ms", asLong).
			config("producer.id.expiration.check.interval.ms", asInt),
		newFlag("compaction-check-interval",
			flagvalue.Duration(&c.CompactionCheck, 10*time.Millisecond, time.Hour),
			"interval between checks for logs to compact and for finished scheduled records to remove "+
				"from disk").preset(15*time.Second).config("log.cleaner.backoff.ms", asLong),
		newFlag("compaction-memory", flagvalue.Size(&c.CompactionMemory, 1<<20, 1<<40),
			"memory for the key map of log compaction; keys that do not fit need more passes; "+
				"the default shrinks if the container or machine has less than 1GiB").
			preset(compaction.MapBytesDefault).config("log.cleaner.dedupe.buffer.size", asLong),
		newFlag("compaction-bytes-per-second", flagvalue.Size(&c.CompactionRate, 0, 1<<40),
			"rate to which compaction reads and writes are throttled; 0 is unlimited").
			config("log.cleaner.io.max.bytes.per.second", asDouble),
	}
}

func (c *Config) tierFlags() []setting {
	return append([]setting{
		// checkRemote parses the location, because a flag's error would repeat a password in the value.
		newFlag("remote-storage", optionalText(&c.Remote.Location, "LOCATION"),
			"s3://BUCKET/PREFIX, or a directory that all brokers share, for the old records of topics "+
				"with remote.storage.enable=true"),
		newFlag("remote-delete-delay",
			flagvalue.Duration(&c.Remote.DeleteDelay, deleteDelayMin, deleteDelayMax),
			"how long an object stays in remote storage after its records were deleted").
			preset(tier.DeleteDelayDefault),
		newFlag("remote-cache-size", flagvalue.Size(&c.Remote.CacheBytes, 0, cacheMemoryMax),
			"memory for records from remote storage; 0 means 256MiB, or down to 32MiB if the container "+
				"or machine has less than 2GiB"),
	}, rowsOf(c.Remote.S3.Register)...)
}
