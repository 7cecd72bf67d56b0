package replication

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/log/txnindex"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// stagingDir is the folder of the staging log inside a partition's folder.
const stagingDir = "staging"

const (
	// inflatedBatchBytesMax bounds what one compressed batch may inflate to.
	inflatedBatchBytesMax = 64 << 20
	// inflatingMax bounds how many compressed batches of usual size are inflated at once. More would
	// not be faster: it is work for a core each.
	inflatingMax = 4
)

// Partition is one partition led by this node.
type Partition struct {
	topic  string
	index  int32
	number metadata.PartitionNumber
	epoch  batch.LeaderEpoch // of this start of the node
	names  *topicNames
	dir    string
	node   *Node

	telling sync.Mutex // held by who tells other partitions; it waits for the disk

	log    *log.Log      // the partition log
	ids    *dedup.Memory // the message ids of both logs
	member *log.Member   // its place in the group commit
	// aborted are the transactions of the partition log that readers of committed records leave out.
	aborted *txnindex.Index

	config atomic.Pointer[metadata.TopicConfig]
	stage  atomic.Pointer[stage] // nil until a first batch is staged
	hw     [2]atomic.Int64       // by logKind; stored under mu
	// firstUnstable is where mu.unstable begins.
	firstUnstable atomic.Int64
	// idsFlushed is up to where the index has the ids of the partition log durably, as far as this
	// life of the process knows.
	idsFlushed atomic.Int64
	watchers   watchers
	closed     atomic.Bool   // mu.closed is set
	ended      chan struct{} // closed when closed is set
	traffic    traffic

	// compacting is held during a compaction, which lasts; it is taken before work.
	compacting sync.Mutex

	// work is held during what is long and must not overlap: making the stage, a checkpoint,
	// retention, and closing. It is taken before mu.
	work sync.Mutex

	mu struct {
		sync.Mutex     // held across a log append, never across an fsync or a wait
		window         *producerWindow
		unstable       unstable
		nowDone        batch.Offset  // see marks
		acks           [2]ackQueue   // by logKind: waits for that log's high watermark
		sizes          sizes         // of the partition log's appends above the last stable offset
		nowAcks        ackQueue      // staged batches whose due-now records are not delivered yet
		untold         []untold      // staged batches of which other partitions have not heard yet
		progress       chan struct{} // closed when a mark moves, if anyone waits at the gate
		arriving       arriving      // what was staged and is not followed by the schedule yet
		lastDeliveryMs clock.UnixMs
		// idsFrom is, in each log, the first offset that may have message ids that are nowhere else;
		// noIDs if there is none.
		idsFrom          [2]batch.Offset
		milestones       dedup.Milestones // of the partition log, if it has message ids
		doubted          doubted
		sinceCheckpoint  int64 // bytes appended to either log
		checkpointAsked  bool
		checkpointedEnds [2]batch.Offset
		closed           error // why appends are refused
	}
}

// stage is the staging half of a partition: the hidden log and the schedule over it.
type stage struct {
	log      *log.Log
	member   *log.Member
	schedule *timer.Schedule
	steering chan struct{} // capacity steersMax: held by each order that is on its way
}

// Name returns "topic-index", for messages to people.
func (p *Partition) Name() string { return fmt.Sprintf("%s-%d", p.topic, p.index) }

// Topic returns the name of its topic.
func (p *Partition) Topic() string { return p.topic }

// Index returns which of the topic's partitions it is.
func (p *Partition) Index() int32 { return p.index }

// Number returns the number that is never used twice in this data directory.
func (p *Partition) Number() metadata.PartitionNumber { return p.number }

// LeaderEpoch returns the epoch in which this node leads the partition.
func (p *Partition) LeaderEpoch() batch.LeaderEpoch { return p.epoch }

// HighWatermark returns the first offset of the partition log that consumers may not read yet.
func (p *Partition) HighWatermark() batch.Offset { return batch.Offset(p.hw[visible].Load()) }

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
func (p *Partition) LogStart() batch.Offset { return p.log.Start() }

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
func (p *Partition) StagingStart() batch.Offset { return p.logOf(staging).Start() }

// IsClosed says that the partition is served no more: it was closed, or has gone offline.
func (p *Partition) IsClosed() bool { return p.closed.Load() }

// Config returns the topic's configs as they apply to the next append.
func (p *Partition) Config() metadata.TopicConfig { return *p.config.Load() }

// setConfig takes over changed topic configs.
func (p *Partition) setConfig(c metadata.TopicConfig) {
	if c.SegmentBytes == 0 {
		c.SegmentBytes = p.node.SegmentBytes
	}
	if c.DedupTTLMs == 0 {
		c.DedupTTLMs = p.node.DedupTTL.Milliseconds()
	}
	p.config.Store(&c)
	if p.log != nil {
		p.limit(visible, p.log)
	}
	if s := p.stage.Load(); s != nil {
		p.limit(staging, s.log)
	}
}

// limit tells a log what the configs say of its segments. The configs may change meanwhile; the
// last ones count, whoever else is telling it.
func (p *Partition) limit(kind logKind, l *log.Log) {
	for told := (*metadata.TopicConfig)(nil); told != p.config.Load(); {
		told = p.config.Load()
		setLimits(kind, l, told)
	}
}

// setLimits tells a log when its segments are full.
func setLimits(kind logKind, l *log.Log, c *metadata.TopicConfig) {
	l.SetTopicLimits(segmentBytes(kind, c), segmentMs(c))
	l.SetTopicPacing(c.SegmentJitterMs, c.IndexIntervalBytes)
}

// segmentBytes is the size at which a segment of a log is closed.
func segmentBytes(kind logKind, c *metadata.TopicConfig) int64 {
	if kind == staging {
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

// marks reads the marks; each moves forward only, so an old value is a safe one.
func (p *Partition) marks() marks {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.marksLocked()
}

func (p *Partition) marksLocked() marks {
	return marks{
		hw: [2]batch.Offset{
			visible: batch.Offset(p.hw[visible].Load()),
			staging: batch.Offset(p.hw[staging].Load()),
		},
		nowDone: p.mu.nowDone,
	}
}

// logOf returns one of the two logs; the staging log must exist.
func (p *Partition) logOf(kind logKind) *log.Log {
	if kind == staging {
		return p.stage.Load().log
	}
	return p.log
}

func (p *Partition) memberOf(kind logKind) *log.Member {
	if kind == staging {
		return p.stage.Load().member
	}
	return p.member
}

// appendedLocked is called after every append to a log, before mu is released.
func (p *Partition) appendedLocked(kind logKind, bytes int, end batch.Offset) (reached []waiting) {
	if p.mu.sinceCheckpoint == 0 {
		p.node.OnTouched(p)
	}
	p.mu.sinceCheckpoint += int64(bytes)
	p.node.OnTail(int64(bytes))
	if p.mu.sinceCheckpoint >= checkpointBytes {
		p.askCheckpointLocked()
	}
	if kind == visible {
		p.mu.sizes.push(end, bytes)
	}
	if p.node.FsyncMode == log.Periodic || mutant.On(mutant.HWAheadOfFlushed) {
		return p.advanceLocked(kind, end)
	}
	return nil
}

// askCheckpointLocked asks for a checkpoint, once until there is one.
func (p *Partition) askCheckpointLocked() {
	if !p.mu.checkpointAsked {
		p.mu.checkpointAsked = true
		p.node.WantCheckpoint(p)
	}
}

// flushed is the group commit's call: everything of one log below end is durable.
func (p *Partition) flushed(kind logKind, end batch.Offset) {
	p.mu.Lock()
	reached := p.advanceLocked(kind, end)
	// In periodic mode the high watermark was there before, and somebody may wait for the disk.
	p.progressLocked()
	p.mu.Unlock()
	p.announce(kind, reached)
}

// advanceLocked moves a high watermark and collects the acks that it completes. With one replica
// the high watermark is this replica's flushed end; with more it will be the lowest of the in-sync
// ones.
func (p *Partition) advanceLocked(kind logKind, end batch.Offset) []waiting {
	before := batch.Offset(p.hw[kind].Load())
	if end <= before {
		return nil
	}
	p.hw[kind].Store(int64(end))
	p.progressLocked()
	reached := p.mu.acks[kind].popReached(end, nil)
	if kind == visible {
		p.mu.unstable.passed(end)
		first := p.mu.unstable.first()
		p.firstUnstable.Store(int64(first))
		p.watchers.count(p.mu.sizes.pop(before, end, min(first, end)))
		return reached
	}
	if len(p.mu.untold) > 0 && p.mu.untold[0].w.need <= end {
		p.node.WantTelling(p)
	}
	done := reached[:0]
	for _, w := range reached {
		done = p.stagedLocked(w, done)
	}
	return p.mu.acks[visible].popReached(p.HighWatermark(), done)
}

// stagedLocked takes the answer of a batch that the staging log's high watermark has passed, and
// appends it to done if it waits for nothing more. One with due-now records is given when those are
// durable in the partition log.
func (p *Partition) stagedLocked(w waiting, done []waiting) []waiting {
	switch {
	case w.dueNow && p.node.FsyncMode != log.Periodic:
		if w.need > p.mu.nowDone {
			p.mu.nowAcks.push(w)
		} else { // They were delivered while other partitions were told of the batch.
			p.mu.acks[visible].push(waiting{need: p.log.End(), ack: w.ack})
		}
	case w.next > 0:
		p.mu.acks[visible].push(waiting{need: w.next, ack: w.ack})
	default:
		done = append(done, w)
	}
	return done
}

// announce tells the world of an advance, outside mu.
func (p *Partition) announce(kind logKind, reached []waiting) {
	for _, w := range reached {
		w.ack.complete(nil)
	}
	if s := p.stage.Load(); s != nil {
		s.schedule.Advance(p.scheduleMark(staging, s.log), p.scheduleMark(visible, p.log))
	}
	if kind == visible {
		p.watchers.advance(p.readable)
	}
}

// scheduleMark bounds what a schedule may act on: below the high watermark and durable. The two are
// the same except in periodic mode, where the high watermark runs ahead of the disk.
func (p *Partition) scheduleMark(kind logKind, l *log.Log) batch.Offset {
	return min(batch.Offset(p.hw[kind].Load()), l.FlushedEnd())
}

// nowDone is the schedule's call: every staged record below done that was due when its turn came is
// in the partition log, which then ended at end.
func (p *Partition) nowDone(done, end batch.Offset) {
	p.mu.Lock()
	if done <= p.mu.nowDone {
		p.mu.Unlock()
		return
	}
	p.mu.nowDone = done
	p.progressLocked()
	for _, w := range p.mu.nowAcks.popReached(done, nil) {
		p.mu.acks[visible].push(waiting{need: end, ack: w.ack})
	}
	reached := p.mu.acks[visible].popReached(p.HighWatermark(), nil)
	p.mu.Unlock()
	for _, w := range reached {
		w.ack.complete(nil)
	}
}

// progressLocked wakes who waits at the gate.
func (p *Partition) progressLocked() {
	if p.mu.progress != nil {
		close(p.mu.progress)
		p.mu.progress = nil
	}
}

// shut refuses appends from now on; the first reason stays.
func (p *Partition) shut(reason error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.closed == nil {
		p.mu.closed = reason
		close(p.ended)
	}
	p.closed.Store(true)
	p.resetTailLocked()
	p.progressLocked()
}

// resetTailLocked forgets what was appended since the last checkpoint.
func (p *Partition) resetTailLocked() {
	p.node.OnTail(-p.mu.sinceCheckpoint)
	p.mu.sinceCheckpoint = 0
}

// tailBytes is what was appended since the last checkpoint.
func (p *Partition) tailBytes() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.sinceCheckpoint
}

// fail is shut that also fails what waits.
func (p *Partition) fail(err error) {
	p.shut(err)
	p.mu.Lock()
	var all []waiting
	all = p.mu.acks[visible].popAll(all)
	all = p.mu.acks[staging].popAll(all)
	all = p.mu.nowAcks.popAll(all)
	for i := range p.mu.untold {
		all = append(all, p.mu.untold[i].w)
	}
	p.mu.untold = nil
	p.mu.Unlock()
	for _, w := range all {
		w.ack.complete(err)
	}
	p.watchers.wakeAll()
}

// close stops the partition cleanly: what was appended is flushed and answered first. It waits for
// a checkpoint or a look at retention that is under way.
func (p *Partition) close() error {
	p.shut(fmt.Errorf("%w: %s", ErrClosed, p.Name()))
	p.compacting.Lock() // the compaction that holds it has seen that the partition is shut
	defer p.compacting.Unlock()
	p.work.Lock()
	defer p.work.Unlock()
	var all []error // each counts: a full disk at the checkpoint does not hide a failed log
	keep := func(what string, err error) {
		if err != nil {
			all = append(all, fmt.Errorf("close %s of partition %s: %w", what, p.Name(), err))
		}
	}
	s := p.stage.Load()
	if s != nil {
		keep("schedule", s.schedule.Close())
	}
	keep("checkpoint", p.checkpointLogs())
	p.flushed(visible, p.log.FlushedEnd())
	if s != nil {
		p.flushed(staging, s.log.FlushedEnd())
	}
	p.member.Leave()
	keep("log", p.log.Close())
	if s != nil {
		s.member.Leave()
		keep("staging log", s.log.Close())
	}
	p.fail(ErrClosed)
	return errors.Join(all...)
}

// closeDeleted is close for a partition whose topic is deleted, durably.
func (p *Partition) closeDeleted() error {
	err := p.close()
	p.log.Forget()
	if s := p.stage.Load(); s != nil {
		s.log.Forget()
	}
	return err
}

// logger names the partition in every line.
func (p *Partition) logger() *zap.Logger {
	return p.node.Logger.With(zap.String("topic", p.topic), zap.Int32("partition", p.index))
}
