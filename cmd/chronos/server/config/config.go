package config

import (
	"cmp"
	"math"
	"time"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/defaults"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpserver"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// Config holds all settings of a server. Each setting has a flag, a CHRONOS_ environment variable
// and a key in the configuration file, all with the same name. Register binds the fields to those
// names.
type Config struct {
	NodeID           int64
	DataDir          string
	Dev              bool   // use a temporary DataDir and a clock that can be advanced
	KafkaAddr        string // host:port to listen on for Kafka clients, or Off
	HTTPAddr         string // host:port to listen on for /health, /metrics and the HTTP API
	HTTPRemoteWrites bool   // the HTTP API accepts writes from other machines
	HTTPLocalReads   bool   // the HTTP API shows other machines only what monitoring needs
	MetricsAddr      string // host:port to listen on for monitoring alone; none if empty
	HTTPConnections  int64  // maximum number of open HTTP connections
	HTTPWorkers      int64  // further connections, most of which may poll for jobs
	AdvertisedAddr   string // host:port for clients; derived from KafkaAddr if empty
	AutoCreateTopics bool
	NumPartitions    int64  // default partition count of a new topic
	MaxPartitions    int64  // limit on the partitions of all topics together
	TopicDefaults    string // default topic configs, as name=value pairs
	SegmentBytes     int64  // size at which a log segment is rolled
	JournalBytes     int64  // size of the commit journal
	FsyncMode        string
	FsyncInterval    time.Duration // time between fsyncs in periodic mode
	TickMs           int64         // resolution of the timing wheel
	WheelSize        int64         // slots of the timing wheel
	MaxClockJump     time.Duration // largest trusted forward clock jump; 0 is unlimited
	MaxDowntime      time.Duration // longest trusted downtime at startup; 0 is unlimited
	RetentionCheck   time.Duration // interval between checks for expired segments
	CacheMemory      int64         // bytes cached for consumers; serve replaces 0 by its default
	CompactionCheck  time.Duration // interval between checks for logs to compact
	CompactionMemory int64         // bytes for the key map of a compaction
	CompactionRate   int64         // bytes per second; 0 is unlimited
	ScrubInterval    time.Duration // time between the starts of scrubs; 0 disables them
	ScrubRate        int64         // bytes per second
	DedupTTL         time.Duration // default retention of message IDs
	MaxRequestBytes  int64         // limit for Produce and group requests
	FetchBytes       int64         // limit for the records in a fetch response
	MaxIdle          time.Duration // time after which an idle Kafka connection is closed
	Groups           Groups
	Producers        Producers
	Cluster          Cluster
	Remote           Remote
	Security         Security
	MaxConnections   int64 // limit on Kafka connections; the longest-idle one is evicted
	MaxPerAddress    int64 // limit on Kafka connections per remote IP; 0 is unlimited
	Consumer         Consumer
	Share            Share
	LogLevel         string
	LogFormat        string
	ConfigFile       string

	given string // the flags that the operator has set, separated by spaces
}

// Valid ranges of the flags. These are sanity limits, not measured optima.
const (
	partitionsMax    = metadata.MaxPartitionsPerTopic
	httpConnsMax     = 1 << 16
	allPartitionsMax = 1_000_000
	segmentBytesMin  = 1 << 20
	journalBytesMin  = 64 << 20
	journalBytesMax  = 8 << 30
	segmentBytesMax  = math.MaxInt32 // positions in a segment's index are 32 bits wide
	fsyncIntervalMin = time.Millisecond
	fsyncIntervalMax = time.Minute
	tickMsMax        = 1000
	wheelSlotsMin    = 512
	wheelSlotsMax    = 1 << 20
	clockJumpMax     = 365 * 24 * time.Hour
	downtimeMax      = 100 * 365 * 24 * time.Hour
	retentionMin     = 10 * time.Millisecond
	retentionMax     = 24 * time.Hour
	cacheMemoryMax   = 1 << 40
	compactionMin    = 10 * time.Millisecond
	compactionMax    = time.Hour
	compactionMapMin = 1 << 20
	compactionMapMax = 1 << 40
	compactionRate   = 1 << 40
	scrubIntervalMax = 365 * 24 * time.Hour
	scrubRateMin     = 64 << 10
	scrubRateMax     = 1 << 40
	dedupTTLMax      = 10 * 365 * 24 * time.Hour
	connectionsMax   = 1 << 20
	requestBytesMin  = 1 << 20
	fetchBytesMin    = 1 << 10
)

// Default returns the default settings. The server listens only on loopback addresses, because
// clients are not authenticated by default.
func Default() Config {
	return Config{
		NodeID:           1,
		DataDir:          defaults.DataDir,
		KafkaAddr:        defaults.KafkaAddr,
		HTTPAddr:         defaults.HTTPAddr,
		HTTPConnections:  256,
		HTTPWorkers:      16384,
		AutoCreateTopics: true,
		NumPartitions:    1,
		MaxPartitions:    replication.PartitionsMaxDefault,
		SegmentBytes:     512 << 20,
		JournalBytes:     256 << 20,
		FsyncMode:        "batch",
		FsyncInterval:    100 * time.Millisecond,
		TickMs:           1,
		WheelSize:        65536,
		MaxClockJump:     time.Minute,
		MaxDowntime:      7 * 24 * time.Hour,
		RetentionCheck:   5 * time.Minute,
		ScrubInterval:    7 * 24 * time.Hour,
		ScrubRate:        8 << 20,
		CompactionCheck:  15 * time.Second,
		CompactionMemory: compaction.MapBytesDefault,
		DedupTTL:         7 * 24 * time.Hour,
		MaxRequestBytes:  kafkaproto.MaxRequestBytesDefault,
		FetchBytes:       api.FetchBytesMaxDefault,
		MaxIdle:          kafkaproto.IdleTimeoutDefault,
		Groups:           defaultGroups(),
		Producers:        defaultProducers(),
		Cluster:          Cluster{Weight: weightDefault},
		Remote:           Remote{DeleteDelay: tier.DeleteDelayDefault},
		Security:         defaultSecurity(),
		MaxConnections:   kafkaproto.ConnectionsMaxDefault,
		Consumer:         defaultConsumer(),
		Share:            defaultShare(),
		LogLevel:         "info",
		LogFormat:        "auto",
	}
}

// Check rejects inconsistent settings.
func (c *Config) Check() error {
	if err := c.checkLimits(); err != nil {
		return err
	}
	if c.Dev && c.Cluster.IsEnabled() {
		return usage.Errorf("--dev runs a single node; remove either --dev or --peer-addr")
	}
	return cmp.Or(c.checkCluster(), c.checkSecurity(), c.checkRemote())
}

// Register adds a flag for each field of c, with the field's current value as the default. --help
// lists the flags in this order, so the most commonly used come first.
func (c *Config) Register(f *pflag.FlagSet) {
	f.SortFlags = false
	f.Var(flagvalue.Directory(&c.DataDir), "data-dir",
		"directory that holds the logs; created if missing")
	f.Var(addressOrOff(&c.KafkaAddr), "kafka-addr",
		"listen address for Kafka clients; off leaves only --listeners")
	f.Var(flagvalue.Address(&c.HTTPAddr), "http-addr", "listen address for /health, /metrics and /v1")
	f.Var(flagvalue.Boolean(&c.HTTPRemoteWrites), "http-allow-remote-writes",
		"accept HTTP writes (such as produce, cancel, move and pause) from other machines;\na "+
			"local reverse proxy that adds no X-Forwarded-For may allow them anyway: "+
			"see docs/security/setup.md")
	f.Lookup("http-allow-remote-writes").NoOptDefVal = "true"
	c.registerMonitoring(f)
	f.Var(flagvalue.Integer(&c.HTTPConnections, httpserver.ConnectionsMin, httpConnsMax),
		"http-max-connections",
		"maximum open HTTP connections, in addition to --http-max-worker-connections")
	f.Var(flagvalue.Integer(&c.HTTPWorkers, httpserver.ConnectionsMin, httpConnsMax),
		"http-max-worker-connections",
		"maximum further HTTP connections; this number also limits the polls for jobs")
	f.Var(flagvalue.Advertised(&c.AdvertisedAddr), "advertised-addr",
		"address advertised to Kafka clients; needed with 0.0.0.0 (default: derived from --kafka-addr)")
	f.Var(flagvalue.Integer(&c.NodeID, 0, math.MaxInt32), "node-id", "broker ID of this server")
	f.Var(flagvalue.Boolean(&c.AutoCreateTopics), "auto-create-topics",
		"create a missing topic when a client first requests it")
	f.Lookup("auto-create-topics").NoOptDefVal = "true"
	f.Var(flagvalue.Integer(&c.NumPartitions, 1, partitionsMax), "num-partitions",
		"default number of partitions of a new topic")
	f.Var(flagvalue.Integer(&c.MaxPartitions, 1, allPartitionsMax), "max-partitions",
		"maximum partitions across all topics; creating more fails with POLICY_VIOLATION")
	f.Var(configPairs(&c.TopicDefaults), "topic-defaults",
		"default topic configs, such as 'log.retention.hours=24 cleanup.policy=compact'")
	f.Var(flagvalue.OneOf(&c.FsyncMode, "batch", "every_event", "periodic"), "fsync-mode",
		"batch: one fsync covers many acks; every_event: one fsync per request;\nperiodic: ack before "+
			"fsync, so a power failure can lose the last --fsync-interval")
	f.Var(flagvalue.Duration(&c.FsyncInterval, fsyncIntervalMin, fsyncIntervalMax), "fsync-interval",
		"time between fsyncs in --fsync-mode periodic")
	f.Var(flagvalue.Size(&c.SegmentBytes, segmentBytesMin, segmentBytesMax), "segment-size",
		"size at which a log segment is rolled; a topic's segment.bytes overrides it")
	f.Var(flagvalue.Size(&c.JournalBytes, journalBytesMin, journalBytesMax), "journal-size",
		"disk space for the commit journal, which makes many partitions durable at once;\nnot used "+
			"with --fsync-mode periodic")
	f.Var(flagvalue.Duration(&c.RetentionCheck, retentionMin, retentionMax),
		"retention-check-interval", "interval between checks for segments to delete")
	f.Var(flagvalue.Duration(&c.CompactionCheck, compactionMin, compactionMax),
		"compaction-check-interval",
		"interval between checks for logs to compact and for finished scheduled records to\nremove "+
			"from disk")
	c.registerCache(f)
	f.Var(flagvalue.Size(&c.CompactionMemory, compactionMapMin, compactionMapMax), "compaction-memory",
		"memory for the key map of log compaction; keys that do not fit need more passes")
	f.Var(flagvalue.Size(&c.CompactionRate, 0, compactionRate), "compaction-bytes-per-second",
		"rate to which compaction reads and writes are throttled; 0 is unlimited")
	c.registerConnections(f)
	f.Var(flagvalue.Integer(&c.TickMs, 1, tickMsMax), "tick-ms",
		"timer resolution of scheduled deliveries in milliseconds")
	f.Var(flagvalue.Integer(&c.WheelSize, wheelSlotsMin, wheelSlotsMax), "wheel-size",
		"slots of the timing wheel; records due later than tick-ms * wheel-size wait on disk")
	f.Var(flagvalue.Duration(&c.MaxClockJump, 0, clockJumpMax), "max-clock-jump",
		"pause deliveries if the system clock jumps ahead of the elapsed time (including suspend)\nby "+
			"more than this, until the clock is corrected or accepted; 0 disables the check")
	f.Var(flagvalue.Duration(&c.MaxDowntime, 0, downtimeMax), "max-downtime",
		"pause deliveries if, after a reboot, the clock is more than this past the newest\nrecorded "+
			"time, until the clock is corrected or accepted; 0 is unlimited")
	f.Var(flagvalue.Duration(&c.DedupTTL, time.Second, dedupTTLMax), "dedup-ttl",
		"how long message IDs are kept for deduplication; a topic's chronos.dedup.ttl.ms overrides it")
	c.registerScrub(f)
	c.registerComponents(f)
	f.Var(flagvalue.Optional(flagvalue.Text(&c.ConfigFile, "file")), "config",
		"YAML file whose keys are the names of these flags")
}

func (c *Config) registerConnections(f *pflag.FlagSet) {
	f.Var(flagvalue.Size(&c.MaxRequestBytes, requestBytesMin, defaults.RequestBytesMax),
		"max-request-bytes",
		"maximum size of a produce request, and of a group request up to 32MiB;\nother requests are "+
			"limited to 1MiB")
	f.Var(flagvalue.Size(&c.FetchBytes, fetchBytesMin, defaults.RequestBytesMax), "fetch-max-bytes",
		"maximum size of the records in a fetch response; a larger first batch is still returned")
	f.Var(flagvalue.Integer(&c.MaxConnections, 1, connectionsMax), "max-connections",
		"maximum open Kafka connections, capped at half of the file descriptor limit;\nat the limit, "+
			"the longest-idle connection is closed")
	f.Var(flagvalue.Integer(&c.MaxPerAddress, 0, connectionsMax), "max-connections-per-ip",
		"maximum open Kafka connections per remote IP address; more are refused; 0 is unlimited")
	f.Var(flagvalue.Duration(&c.MaxIdle, time.Second, expirationMax), "connections-max-idle",
		"time after which a Kafka connection without a request in flight is closed")
}

func (c *Config) registerCache(f *pflag.FlagSet) {
	f.Var(flagvalue.Size(&c.CacheMemory, 0, cacheMemoryMax), "cache-memory",
		"memory that keeps the newest records for consumers; 0 means a third of the\ncontainer's or "+
			"machine's memory above 512MiB, from 16MiB to 1GiB")
}

func (c *Config) registerScrub(f *pflag.FlagSet) {
	f.Var(flagvalue.Duration(&c.ScrubInterval, 0, scrubIntervalMax), "scrub-interval",
		"how often all logs are read in the background to find corruption; 0 turns the scrub off")
	f.Var(flagvalue.Size(&c.ScrubRate, scrubRateMin, scrubRateMax), "scrub-bytes-per-second",
		"rate to which the background scrub's reads are throttled")
}

func (c *Config) registerComponents(f *pflag.FlagSet) {
	c.registerDev(f)
	c.Security.register(f)
	c.Cluster.register(f)
	c.Remote.register(f)
	c.Groups.register(f)
	c.Consumer.register(f)
	c.Producers.register(f)
	c.Share.register(f)
	registerLogFlags(f, c)
}

// registerLogFlags adds the flags that control logging.
func registerLogFlags(f *pflag.FlagSet, c *Config) {
	f.Var(flagvalue.OneOf(&c.LogLevel, "debug", "info", "warn", "error"), "log-level",
		"minimum severity of log messages")
	f.Var(flagvalue.OneOf(&c.LogFormat, "auto", "console", "json"), "log-format",
		"format of log messages; auto selects console on a terminal and JSON otherwise")
}
