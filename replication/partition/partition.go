package partition

import (
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/log/txnindex"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// Partition is one partition on this node.
type Partition struct {
	topic    string
	index    int32
	number   metadata.PartitionNumber
	siblings *Siblings
	dir      string
	node     *Node
	group    Group // nil on a single node

	// epoch is that of this start of the node, or of its last leadership. It and leads are stored
	// under mu.
	epoch atomic.Int32
	leads atomic.Bool
	// resigned says that it leads no more, and still knows what was not committed.
	resigned atomic.Bool
	// remade counts how often what a follower derives was begun anew, and how often that has ended.
	remade atomic.Int64
	// yielding asks a compaction to end: the logs are to be replaced.
	yielding    atomic.Bool
	agreedStart atomic.Int64 // of mu.shared.agreed

	// held by who tells other partitions; it waits for the disk
	telling lockorder.Mutex[lockorder.PartitionTelling]

	log    *log.Log      // the partition log
	ids    *dedup.Memory // the message ids of both logs
	member *log.Member   // its place in the group commit
	// aborted are the transactions of the partition log that readers of committed records leave out.
	aborted atomic.Pointer[txnindex.Index]

	config atomic.Pointer[metadata.TopicConfig]
	stage  atomic.Pointer[stage] // nil until a first batch is staged
	hw     [2]atomic.Int64       // by LogKind; stored under mu
	// firstUnstable is where mu.unstable begins.
	firstUnstable atomic.Int64
	// idsFlushed is up to where the index has the ids of the partition log durably, as far as this
	// life of the process knows.
	idsFlushed atomic.Int64
	watchers   progress.Watchers
	closed     atomic.Bool   // mu.closed is set
	ended      chan struct{} // closed when closed is set
	declaring  chan struct{} // has an element while a batch declares recurring jobs
	traffic    traffic
	// putOffFor is the last mark of the clock's steps for which PutOff has succeeded.
	putOffFor atomic.Int64

	// compacting is held during a compaction, which lasts.
	compacting lockorder.Mutex[lockorder.PartitionCompacting]

	// work is held during what is long and must not overlap: making the stage, a checkpoint,
	// retention, and closing.
	work lockorder.Mutex[lockorder.PartitionWork]

	following struct { // held while a follower takes in what is committed
		lockorder.Mutex[lockorder.PartitionFollowing]
		following
	}

	mu struct {
		// held across a log append, never across an fsync or a wait
		lockorder.Mutex[lockorder.Partition]
		window         *producers.Window
		unstable       progress.Unstable
		nowDone        batch.Offset         // see progress.Marks
		acks           [2]progress.AckQueue // by LogKind: waits for that log's high watermark
		sizes          progress.Sizes       // of the partition log's appends above the last stable offset
		nowAcks        progress.AckQueue    // staged batches whose due-now records are not delivered yet
		untold         []untold             // staged batches of which other partitions have not heard yet
		forsaken       *untold              // the first of those that were left when it closed
		moved          chan struct{}        // closed when a mark moves, if anyone waits at the gate
		arriving       progress.Arriving    // what was staged and is not followed by the schedule yet
		lastDeliveryMs clock.UnixMs
		// idsFrom is, in each log, the first offset that may have message ids that are nowhere else;
		// producers.NoIDs if there is none.
		idsFrom          [2]batch.Offset
		milestones       dedup.Milestones // of the partition log, if it has message ids
		doubted          doubted
		sinceCheckpoint  int64 // bytes appended to either log
		checkpointAsked  bool
		checkpointedEnds [2]batch.Offset
		shared           shared
		closed           error // why appends are refused
	}
}

// stage is the staging half of a partition: the hidden log and the schedule over it.
type stage struct {
	log        *log.Log
	member     *log.Member
	schedule   *timer.Schedule
	commanding chan struct{} // capacity commandsMax: held by each order that is on its way
	started    sync.Once
}

// Name returns "topic-index", for messages to people.
func (p *Partition) Name() string { return fmt.Sprintf("%s-%d", p.topic, p.index) }

// Topic returns the name of its topic.
func (p *Partition) Topic() string { return p.topic }

// Index returns which of the topic's partitions it is.
func (p *Partition) Index() int32 { return p.index }

// Number returns the number that is never used twice in this data directory.
func (p *Partition) Number() metadata.PartitionNumber { return p.number }

// LeaderEpoch returns the epoch in which this node leads the partition, or has last.
func (p *Partition) LeaderEpoch() batch.LeaderEpoch { return batch.LeaderEpoch(p.epoch.Load()) }

// HighWatermark returns the first offset of the partition log that consumers may not read yet.
func (p *Partition) HighWatermark() batch.Offset {
	return batch.Offset(p.hw[progress.Visible].Load())
}

// LastStable returns the last stable offset: below it every transaction has ended, and its marker
// is below the high watermark. Records of an open transaction may be deleted; then it is the log's
// start, as in Kafka (UnifiedLog.maybeIncrementFirstUnstableOffset).
func (p *Partition) LastStable() batch.Offset {
	// The high watermark first: what has begun below it is known by now.
	highWatermark := p.HighWatermark()
	first := batch.Offset(p.firstUnstable.Load())
	if first >= highWatermark {
		return highWatermark
	}
	return min(max(first, p.LogStart()), highWatermark)
}

// LogStart returns the first offset of the partition log that still exists.
func (p *Partition) LogStart() batch.Offset {
	return max(p.log.Start(), batch.Offset(p.agreedStart.Load()))
}

// LogEnd returns the offset that the next record gets.
func (p *Partition) LogEnd() batch.Offset { return p.log.End() }

// Schedule returns the schedule over the staging log, nil while nothing was ever staged.
func (p *Partition) Schedule() *timer.Schedule {
	if s := p.stage.Load(); s != nil {
		return s.schedule
	}
	return nil
}

// StagingStart returns the first offset of the staging log that still exists. There must be a
// schedule.
func (p *Partition) StagingStart() batch.Offset { return p.logOf(progress.Staging).Start() }

// Config returns the topic's configs as they apply to the next append.
func (p *Partition) Config() metadata.TopicConfig { return *p.config.Load() }

// MaxDelay returns how far ahead a record may be due, by the topic's configs.
func (p *Partition) MaxDelay() time.Duration { return delay(p.config.Load().ScheduleMaxDelayMs) }

// SetConfig takes over changed topic configs.
func (p *Partition) SetConfig(c metadata.TopicConfig) {
	if c.SegmentBytes == 0 {
		c.SegmentBytes = p.node.SegmentBytes
	}
	if c.DedupTTLMs == 0 {
		c.DedupTTLMs = p.node.DedupTTL.Milliseconds()
	}
	p.config.Store(&c)
	if p.log != nil {
		p.limit(progress.Visible, p.log)
	}
	if s := p.stage.Load(); s != nil {
		p.limit(progress.Staging, s.log)
	}
}

// limit tells a log what the configs say of its segments. The configs may change meanwhile; the
// last ones count, whoever else is telling it.
func (p *Partition) limit(kind progress.LogKind, l *log.Log) {
	for told := (*metadata.TopicConfig)(nil); told != p.config.Load(); {
		told = p.config.Load()
		setLimits(kind, l, told)
	}
}

// setLimits tells a log when its segments are full.
func setLimits(kind progress.LogKind, l *log.Log, c *metadata.TopicConfig) {
	l.SetTopicLimits(segmentBytes(kind, c), segmentMs(c))
	l.SetTopicPacing(c.SegmentJitterMs, c.IndexIntervalBytes)
}

// segmentBytes is the size at which a segment of a log is closed.
func segmentBytes(kind progress.LogKind, c *metadata.TopicConfig) int64 {
	if kind == progress.Staging {
		return min(c.SegmentBytes, stagingSegmentBytesMax)
	}
	return c.SegmentBytes
}

// segmentMs is the age at which a segment is closed. Compaction does not touch the active segment,
// so max.compaction.lag.ms bounds it too (LogConfig.maxSegmentMs).
func segmentMs(c *metadata.TopicConfig) int64 {
	if c.CleanupCompact {
		return min(c.SegmentMs, c.MaxCompactionLagMs)
	}
	return c.SegmentMs
}

// logOf returns one of the two logs; the staging log must exist.
func (p *Partition) logOf(kind progress.LogKind) *log.Log {
	if kind == progress.Staging {
		return p.stage.Load().log
	}
	return p.log
}

// logs returns both by LogKind; the staging log is nil if there is none.
func (p *Partition) logs() (logs [2]*log.Log) {
	logs[progress.Visible] = p.log
	if s := p.stage.Load(); s != nil {
		logs[progress.Staging] = s.log
	}
	return logs
}

func (p *Partition) memberOf(kind progress.LogKind) *log.Member {
	if kind == progress.Staging {
		return p.stage.Load().member
	}
	return p.member
}

// Logger names the partition in every line.
func (p *Partition) Logger() *zap.Logger {
	return p.node.Logger.With(zap.String("topic", p.topic), zap.Int32("partition", p.index))
}

// endsLocked returns the ends of both logs.
func (p *Partition) endsLocked() (ends [2]batch.Offset) {
	ends[progress.Visible] = p.log.End()
	if s := p.stage.Load(); s != nil {
		ends[progress.Staging] = s.log.End()
	}
	return ends
}

// delay turns a config in milliseconds into a duration, at most the longest there is.
func delay(ms int64) (d time.Duration) {
	if ms > math.MaxInt64/int64(time.Millisecond) {
		return math.MaxInt64
	}
	return time.Duration(ms) * time.Millisecond
}
