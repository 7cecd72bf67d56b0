package config

import (
	"math"
	"time"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/defaults"
	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpserver"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Config is everything that can be chosen about a server. Each field is one flag, one CHRONOS_
// environment variable and one key of the configuration file, all of the same name; Register
// is the one place that ties them together.
type Config struct {
	NodeID           int64
	DataDir          string
	KafkaAddr        string // host:port to listen on for Kafka clients
	HTTPAddr         string // host:port to listen on for /health, /metrics and the HTTP API
	HTTPRemoteWrites bool   // whether the HTTP API takes orders from other machines
	HTTPConnections  int64  // most open connections of the HTTP side
	AdvertisedAddr   string // host:port told to clients; empty: follows from KafkaAddr
	AutoCreateTopics bool
	NumPartitions    int64  // of a topic that is created without saying how many
	MaxPartitions    int64  // of all topics together
	TopicDefaults    string // name=value pairs of configs that topics have which do not set them
	SegmentBytes     int64  // size at which a log file is closed and the next one begun
	JournalBytes     int64  // size of the commit journal
	FsyncMode        string
	FsyncInterval    time.Duration // between fsyncs in the mode periodic
	TickMs           int64         // resolution of the timing wheel
	WheelSize        int64         // slots of the timing wheel
	MaxClockJump     time.Duration // of the time of day ahead of the time that passes; 0: any
	MaxDowntime      time.Duration // between the newest recorded time and a start; 0: any
	RetentionCheck   time.Duration // pause between looks for expired segments
	CompactionCheck  time.Duration // pause between looks for what is to be compacted
	CompactionMemory int64         // for the keys of a compaction
	CompactionRate   int64         // bytes a second; 0 is no limit
	ScrubInterval    time.Duration // between the starts of two scrubs; 0 is none
	ScrubRate        int64         // bytes a second
	DedupTTL         time.Duration // how long message ids count, unless a topic says otherwise
	MaxRequestBytes  int64         // of Produce; every other request is bounded by 1 MiB
	Groups           Groups
	Cluster          Cluster
	MaxConnections   int64 // of Kafka clients; the one idle longest goes for a new one
	MaxPerAddress    int64 // of them from one other machine; 0: any number
	Consumer         Consumer
	Share            Share
	LogLevel         string
	LogFormat        string
	ConfigFile       string
}

// The bounds of the flags. Each is where a value stops making sense, not a measured optimum.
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
)

// Default is what runs when nothing is chosen: a server that only this machine can reach,
// because there is no authentication yet.
func Default() Config {
	return Config{
		NodeID:           1,
		DataDir:          defaults.DataDir,
		KafkaAddr:        defaults.KafkaAddr,
		HTTPAddr:         defaults.HTTPAddr,
		HTTPConnections:  256,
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
		Groups:           defaultGroups(),
		Cluster:          Cluster{Weight: weightDefault},
		MaxConnections:   kafkaproto.ConnectionsMaxDefault,
		Consumer:         defaultConsumer(),
		Share:            defaultShare(),
		LogLevel:         "info",
		LogFormat:        "auto",
	}
}

// Check refuses settings that do not go together.
func (c *Config) Check() error {
	limits := c.Consumer.Limits()
	if err := limits.Validate(); err != nil {
		return usage.Errorf("%v; see the flags --group-consumer-...", err)
	}
	shares := c.Share.Limits()
	if err := shares.Validate(); err != nil {
		return usage.Errorf("%v; see the flags --group-share-...", err)
	}
	return c.checkCluster()
}

// Register adds a flag for each field of c, whose current value is the default. The order is
// that of --help: what most people change comes first.
func (c *Config) Register(f *pflag.FlagSet) {
	f.SortFlags = false
	f.Var(flagvalue.Directory(&c.DataDir), "data-dir",
		"directory that holds the logs; made when missing")
	f.Var(flagvalue.Address(&c.KafkaAddr), "kafka-addr", "where to listen for Kafka clients")
	f.Var(flagvalue.Address(&c.HTTPAddr), "http-addr", "where to listen for /health, /metrics and /v1")
	f.Var(flagvalue.Boolean(&c.HTTPRemoteWrites), "http-allow-remote-writes",
		"let other machines cancel, move, pause and accept the clock over HTTP, not only this one;\n"+
			"a reverse proxy here that adds no X-Forwarded-For may let them anyway: see docs/security.md")
	f.Lookup("http-allow-remote-writes").NoOptDefVal = "true"
	f.Var(flagvalue.Integer(&c.HTTPConnections, httpserver.ConnectionsMin, httpConnsMax),
		"http-max-connections",
		"most open HTTP connections; one more closes the one that was idle longest")
	f.Var(flagvalue.Advertised(&c.AdvertisedAddr), "advertised-addr",
		"address that clients are told to connect to (default: follows from --kafka-addr)")
	f.Var(flagvalue.Integer(&c.NodeID, 0, math.MaxInt32), "node-id", "broker id of this server")
	f.Var(flagvalue.Boolean(&c.AutoCreateTopics), "auto-create-topics",
		"create a topic when a client first names it")
	f.Lookup("auto-create-topics").NoOptDefVal = "true"
	f.Var(flagvalue.Integer(&c.NumPartitions, 1, partitionsMax), "num-partitions",
		"partitions of a topic created without a number")
	f.Var(flagvalue.Integer(&c.MaxPartitions, 1, allPartitionsMax), "max-partitions",
		"partitions of all topics together; a topic beyond it is refused with POLICY_VIOLATION")
	f.Var(configPairs(&c.TopicDefaults), "topic-defaults",
		"configs of topics that do not set them, such as 'log.retention.hours=24 cleanup.policy=compact'")
	f.Var(flagvalue.OneOf(&c.FsyncMode, "batch", "every_event", "periodic"), "fsync-mode",
		"batch: one fsync covers many acks; every_event: one for each request;\n"+
			"periodic: ack after the write, so a power cut can lose the last interval")
	f.Var(flagvalue.Duration(&c.FsyncInterval, fsyncIntervalMin, fsyncIntervalMax), "fsync-interval",
		"time between fsyncs in --fsync-mode periodic")
	f.Var(flagvalue.Size(&c.SegmentBytes, segmentBytesMin, segmentBytesMax), "segment-size",
		"size at which a log segment is closed; a topic's segment.bytes goes first")
	f.Var(flagvalue.Size(&c.JournalBytes, journalBytesMin, journalBytesMax), "journal-size",
		"disk space for the commit journal, which makes many partitions durable at once;\n"+
			"none in --fsync-mode periodic")
	f.Var(flagvalue.Duration(&c.RetentionCheck, retentionMin, retentionMax),
		"retention-check-interval", "time between looks for segments to delete")
	f.Var(flagvalue.Duration(&c.CompactionCheck, compactionMin, compactionMax),
		"compaction-check-interval",
		"time between looks for topics to compact, and for settled records to free the disk of")
	f.Var(flagvalue.Size(&c.CompactionMemory, compactionMapMin, compactionMapMax), "compaction-memory",
		"memory for the keys of a compaction; more keys take more passes")
	f.Var(flagvalue.Size(&c.CompactionRate, 0, compactionRate), "compaction-bytes-per-second",
		"bound on what compactions read and write; 0 is none")
	f.Var(flagvalue.Size(&c.MaxRequestBytes, requestBytesMin, defaults.RequestBytesMax),
		"max-request-bytes", "largest produce request; other requests are bounded by 1MiB")
	f.Var(flagvalue.Integer(&c.MaxConnections, 1, connectionsMax), "max-connections",
		"open connections of Kafka clients, at most half of the process' file handles;\n"+
			"for one more, the one that has been idle for longest is closed")
	f.Var(flagvalue.Integer(&c.MaxPerAddress, 0, connectionsMax), "max-connections-per-ip",
		"the same for each other machine, at which one more is refused; 0 is no limit")
	f.Var(flagvalue.Integer(&c.TickMs, 1, tickMsMax), "tick-ms",
		"resolution of deliveries in milliseconds")
	f.Var(flagvalue.Integer(&c.WheelSize, wheelSlotsMin, wheelSlotsMax), "wheel-size",
		"slots of the timing wheel; records due later than tick-ms * wheel-size wait on disk")
	f.Var(flagvalue.Duration(&c.MaxClockJump, 0, clockJumpMax), "max-clock-jump",
		"a longer jump ahead of the time of day pauses deliveries until it agrees with the time\n"+
			"that has passed, a machine's suspension counted; 0 trusts it always")
	f.Var(flagvalue.Duration(&c.MaxDowntime, 0, downtimeMax), "max-downtime",
		"if more time seems to have passed since the newest recorded time when the machine was\n"+
			"started anew, deliveries wait until the clock is set right or accepted; 0 is any")
	f.Var(flagvalue.Duration(&c.DedupTTL, time.Second, dedupTTLMax), "dedup-ttl",
		"how long message ids are remembered; a topic's chronos.dedup.ttl.ms goes first")
	c.registerScrub(f)
	c.registerParts(f)
	f.Var(flagvalue.Optional(flagvalue.Text(&c.ConfigFile, "file")), "config",
		"YAML file whose keys are the names of these flags")
}

func (c *Config) registerScrub(f *pflag.FlagSet) {
	f.Var(flagvalue.Duration(&c.ScrubInterval, 0, scrubIntervalMax), "scrub-interval",
		"how often all logs are read in the background to find corruption; 0 turns the scrub off")
	f.Var(flagvalue.Size(&c.ScrubRate, scrubRateMin, scrubRateMax), "scrub-bytes-per-second",
		"limit on what the scrub reads")
}

func (c *Config) registerParts(f *pflag.FlagSet) {
	c.Cluster.register(f)
	c.Groups.register(f)
	c.Consumer.register(f)
	c.Share.register(f)
	registerLogFlags(f, c)
}

// registerLogFlags adds those of the server's own log.
func registerLogFlags(f *pflag.FlagSet, c *Config) {
	f.Var(flagvalue.OneOf(&c.LogLevel, "debug", "info", "warn", "error"), "log-level",
		"least severe log line to print")
	f.Var(flagvalue.OneOf(&c.LogFormat, "auto", "console", "json"), "log-format",
		"auto: console on a terminal, JSON elsewhere")
}
