package replication

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/tier"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Options configure a Manager. A zero field means its default.
type Options struct {
	// DataDir is the data directory, which is created if it does not exist. It is required.
	DataDir string
	// NodeID identifies this node in the metadata. It has no default, because 0 is a valid ID.
	NodeID int32
	// FS is the file system; default vfs.OS().
	FS vfs.FS
	// Clock is the source of time; default clock.Real().
	Clock clock.Clock
	// FsyncMode determines when a write may be acknowledged; default log.Batch.
	FsyncMode log.Mode
	// FsyncInterval is the interval between fsyncs in periodic mode; default 100 ms.
	FsyncInterval time.Duration
	// SegmentBytes is the size at which segments roll, unless a topic overrides it; default 512 MiB.
	SegmentBytes int64
	// JournalBytes is the total size of the commit journal's files; default 256 MiB. Periodic mode
	// uses no journal.
	JournalBytes int64
	// Sharing lets tests reach the shared files with little data.
	Sharing log.SharingTuning
	// DiskReserve is the size of the node's space.Reserve, or DiskReserveAuto. The default, 0, keeps
	// none, so that a full disk stops all writes.
	DiskReserve int64
	// TickMs is the resolution of deliveries in milliseconds; default 1.
	TickMs int
	// WheelSize is how many ticks ahead pending records are held in memory; default 65,536.
	WheelSize int
	// MaxClockJump is how far the wall clock may jump ahead of the elapsed time. A larger jump pauses
	// the node's deliveries until the clock is corrected or AcceptClock is called. The default, 0,
	// always trusts the clock.
	MaxClockJump time.Duration
	// MaxDowntime is the longest plausible gap between the newest recorded time and the clock after a
	// reboot. A longer gap counts as a clock jump. The default, 0, allows any gap. It has no effect
	// without MaxClockJump.
	MaxDowntime time.Duration
	// BootID identifies the current boot of the machine, from which Clock.Elapsed counts. Within one
	// boot, a restarted process can tell exactly whether the clock was changed. The default, "", means
	// unknown.
	BootID string
	// DedupTTL is how long message IDs are deduplicated, unless a topic overrides it; default 7 days.
	DedupTTL time.Duration
	// ProducerIDExpiration is how long a partition remembers an idle producer; default 1 day.
	ProducerIDExpiration time.Duration
	// NumPartitions is the default partition count of a new topic; default 1.
	NumPartitions int32
	// TopicDefaults holds the startup defaults of topic configs, by config name. ChangeBroker and a
	// topic's own configs override them.
	TopicDefaults map[string]string
	// PartitionsMax limits the total number of partitions, and thus of topics; default
	// PartitionsMaxDefault. Existing partitions beyond the limit are still served.
	PartitionsMax int
	// IsSuperUser, if set, reports whether a principal is exempt from the limits of users.
	IsSuperUser func(principal string) bool
	// ChargeRun, if set, is timer.Options.ChargeRun under the given quotas.
	ChargeRun func(
		quotas map[metadata.QuotaEntity]metadata.Quotas, owner staging.Owner, bytes int,
	) time.Duration
	// GroupLimits bound the configs of consumer groups; default metadata.DefaultGroupLimits.
	GroupLimits metadata.GroupLimits
	// ShareLimits bound the configs of share groups; default metadata.DefaultShareLimits.
	ShareLimits metadata.ShareLimits
	// RetentionInterval is the interval between retention checks; default 5 minutes, like Kafka's
	// log.retention.check.interval.ms.
	RetentionInterval time.Duration
	// TailBytesMax is the target for the total bytes that all logs have beyond their checkpoints,
	// which crash recovery must read. Above it, the logs with the longest tails are checkpointed. With
	// many busy partitions, the total can reach four times the target. The default is 1 GiB.
	TailBytesMax int64
	// ServesQueues means that the owner will serve share groups from Manager.Queues. The transactions
	// that are completed before that must reach their jobs too.
	ServesQueues bool
	// OpenCatchUpMax limits the records that Open replays into the schedule index; default 32,768.
	// The schedules that exceed it catch up in the background.
	OpenCatchUpMax int64
	// ScheduleLimits is the memory budget of all schedules.
	ScheduleLimits timer.Limits
	// IndexMemory is the memory budget of the schedule index.
	IndexMemory index.Memory
	// DirtyBytesMax, RecentBytesMax and ConsumerBytesMax are those of log.BuffersOptions.
	DirtyBytesMax, RecentBytesMax, ConsumerBytesMax int64
	// CompactionInterval is how long the cleaner sleeps when there is nothing to compact; default 15
	// seconds, like Kafka's log.cleaner.backoff.ms.
	CompactionInterval time.Duration
	// CacheBytes limits the memory that keeps the newest records of partitions for consumers. By
	// default, they share RecentBytesMax with all other logs.
	CacheBytes int64
	// CacheRoom returns how much memory the process can spare for that cache. It may be nil.
	CacheRoom func() int64
	// CompactionMapBytes limits the key map of a compaction; default 128 MiB, like
	// log.cleaner.dedupe.buffer.size. A compaction takes several passes if its keys do not fit. The
	// map is allocated only during a compaction.
	CompactionMapBytes int64
	// CompactionBytesPerSecond throttles the average I/O rate of compaction, like
	// log.cleaner.io.max.bytes.per.second. The default, 0, means no limit.
	CompactionBytesPerSecond int64
	// ScrubInterval is the time from the start of one scrub of all logs to that of the next. It has no
	// default: 0 turns the scrub off.
	ScrubInterval time.Duration
	// ScrubBytesPerSecond limits the read rate of the scrub; default ScrubRateDefault.
	ScrubBytesPerSecond int64
	// Remote configures tiered storage. The zero value has no store.
	Remote tier.Config
	// Broker makes the node part of a cluster, and is nil for a single node. Open joins the cluster
	// and starts the Broker, and Close closes it.
	Broker *cluster.Broker
	// AcceptLoss lets a single node go on without the files that are missing or outdated.
	AcceptLoss bool
	// Logger receives the log output, which is discarded by default.
	Logger *zap.Logger
	// OnFailure is called once, when a write or fsync has failed, or the data directory is gone. The
	// process must then exit, because no further write is acknowledged. It is required unless Manual
	// is set.
	OnFailure func(error)
	// OnOpenProgress is called during an Open that takes longer than a second, at most once a second.
	OnOpenProgress func(OpenProgress)
	// Manual disables the background goroutines, for tests that control every interleaving. The test
	// runs commits, deliveries and housekeeping through the methods in manual.go.
	Manual bool
}

// DiskReserveAuto derives Options.DiskReserve from the size of the disk and of the node's data.
const DiskReserveAuto = -1

// PartitionsMaxDefault is the default of Options.PartitionsMax.
const PartitionsMaxDefault = 50_000

// ScrubRateDefault is the default of Options.ScrubBytesPerSecond. It covers 5 TB in a week.
const ScrubRateDefault = 8 << 20

// EnsureDefaults replaces zero fields with their defaults.
func (o *Options) EnsureDefaults() {
	if o.FS == nil {
		o.FS = vfs.OS()
	}
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	o.FsyncInterval = cmp.Or(o.FsyncInterval, 100*time.Millisecond)
	if o.GroupLimits == (metadata.GroupLimits{}) {
		o.GroupLimits = metadata.DefaultGroupLimits()
	}
	if o.ShareLimits == (metadata.ShareLimits{}) {
		o.ShareLimits = metadata.DefaultShareLimits()
	}
	o.SegmentBytes = cmp.Or(o.SegmentBytes, 512<<20)
	o.JournalBytes = cmp.Or(o.JournalBytes, 256<<20)
	o.TickMs = cmp.Or(o.TickMs, 1)
	o.WheelSize = cmp.Or(o.WheelSize, 65_536)
	o.DedupTTL = cmp.Or(o.DedupTTL, 7*24*time.Hour)
	o.ProducerIDExpiration = cmp.Or(o.ProducerIDExpiration, producers.ExpirationDefault)
	o.NumPartitions = cmp.Or(o.NumPartitions, 1)
	o.PartitionsMax = cmp.Or(o.PartitionsMax, PartitionsMaxDefault)
	o.RetentionInterval = cmp.Or(o.RetentionInterval, 5*time.Minute)
	o.TailBytesMax = cmp.Or(o.TailBytesMax, 1<<30)
	o.CompactionInterval = cmp.Or(o.CompactionInterval, 15*time.Second)
	o.CompactionMapBytes = cmp.Or(o.CompactionMapBytes, compaction.MapBytesDefault)
	o.ScrubBytesPerSecond = cmp.Or(o.ScrubBytesPerSecond, ScrubRateDefault)
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
	if o.OnOpenProgress == nil {
		o.OnOpenProgress = func(OpenProgress) {}
	}
	if o.OnFailure == nil {
		o.OnFailure = func(error) {}
	}
}

// Validate checks the options. Its error states the allowed values.
func (o *Options) Validate() error {
	switch {
	case o.DataDir == "":
		return fmt.Errorf("replication: DataDir is empty; name the data directory")
	case o.NodeID < 0:
		return fmt.Errorf("replication: NodeID is %d; use 0 or a positive number", o.NodeID)
	case o.SegmentBytes < 1<<14:
		return fmt.Errorf("replication: SegmentBytes is %d; use at least 16384", o.SegmentBytes)
	case o.TailBytesMax < 1<<20:
		return fmt.Errorf("replication: TailBytesMax is %d; use at least 1048576", o.TailBytesMax)
	case o.JournalBytes < journalBytesMin || o.JournalBytes > journalBytesMax:
		return fmt.Errorf("replication: JournalBytes is %d; use %d to %d", o.JournalBytes,
			journalBytesMin, int64(journalBytesMax))
	case o.TickMs < 1 || o.TickMs > 1000:
		return fmt.Errorf("replication: TickMs is %d; use 1 to 1000", o.TickMs)
	case o.WheelSize < 256 || o.WheelSize > 1<<24:
		return fmt.Errorf("replication: WheelSize is %d; use 256 to 16777216", o.WheelSize)
	case o.CompactionMapBytes < compaction.SlotBytes:
		return fmt.Errorf("replication: CompactionMapBytes is %d; use at least %d",
			o.CompactionMapBytes, compaction.SlotBytes)
	case o.CompactionBytesPerSecond < 0:
		return fmt.Errorf("replication: CompactionBytesPerSecond is %d; use 0 for no limit",
			o.CompactionBytesPerSecond)
	case o.ScrubInterval < 0 || o.ScrubBytesPerSecond < 0:
		return fmt.Errorf("replication: ScrubInterval is %s and ScrubBytesPerSecond %d; use no negative"+
			" value", o.ScrubInterval, o.ScrubBytesPerSecond)
	case o.MaxClockJump < 0:
		return fmt.Errorf("replication: MaxClockJump is %s; use 0 to trust the clock", o.MaxClockJump)
	case o.MaxDowntime < 0:
		return fmt.Errorf("replication: MaxDowntime is %s; use 0 for no limit", o.MaxDowntime)
	case o.DedupTTL < time.Millisecond:
		return fmt.Errorf("replication: DedupTTL is %s; use at least 1ms", o.DedupTTL)
	case o.ProducerIDExpiration < 0:
		return fmt.Errorf("replication: ProducerIDExpiration is %s; use 0 for the default",
			o.ProducerIDExpiration)
	case o.NumPartitions < 1:
		return fmt.Errorf("replication: NumPartitions is %d; use at least 1", o.NumPartitions)
	case o.PartitionsMax < 1:
		return fmt.Errorf("replication: PartitionsMax is %d; use at least 1", o.PartitionsMax)
	}
	if err := errors.Join(o.GroupLimits.Validate(), o.ShareLimits.Validate()); err != nil {
		return fmt.Errorf("replication: %w", err)
	}
	if err := metadata.CheckDefaults(o.TopicDefaults); err != nil {
		return fmt.Errorf("replication: TopicDefaults: %w", err)
	}
	return nil
}
