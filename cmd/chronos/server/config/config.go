package config

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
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
	HTTPRemoteReads  bool   // other machines may read records; see AllowsRemoteReads
	HTTPLocalReads   bool   // they may not, even if a Kafka listener is open to them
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

	overrides       string // the lines of Overrides
	dataDirConflict string
}

// Valid ranges of the flags. Like those in the rows, they are sanity limits, not measured optima.
const (
	httpConnsMax    = 1 << 16
	segmentBytesMax = math.MaxInt32 // positions in a segment's index are 32 bits wide
	retentionMin    = 10 * time.Millisecond
	retentionMax    = 24 * time.Hour
	cacheMemoryMax  = 1 << 40
	connectionsMax  = 1 << 20
)

// IsSet reports whether the operator has set a flag, even to its default.
func (c *Config) IsSet(flag string) bool { return slices.Contains(strings.Fields(c.given), flag) }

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
