package replication

import (
	"errors"
	"fmt"
	"io/fs"
	"math"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// checkpointBytes is how much may be appended to a partition's two logs before its recovery points
// move. It bounds what a start after a crash reads of each partition.
const checkpointBytes = 64 << 20

// Spec says which partition to open.
type Spec struct {
	Topic    string
	Index    int32
	Meta     metadata.PartitionMeta
	Config   metadata.TopicConfig // as it is in force
	Dir      string               // exists already, durably
	Siblings *topicNames
	// Empty says that there is nothing in the partition's folder: it was never used.
	Empty bool
	// Settled says that an earlier life has closed its logs, and nobody has opened them since.
	Settled bool
	// OnRead, if not nil, hears of bytes that the opening has read. ahead are bytes that it will read
	// beside the tails of the logs: those of which an index is made anew.
	OnRead func(ahead, done int)
}

func (s *Spec) noteRead(ahead, done int) {
	if s.OnRead != nil {
		s.OnRead(ahead, done)
	}
}

// openPartition recovers a partition: both logs to their ends, with the producer window; what else
// follows from them; then the schedule with what was delivered. It delivers nothing before Start.
func openPartition(node *Node, spec Spec) (*Partition, error) {
	p := &Partition{
		topic: spec.Topic, index: spec.Index, number: spec.Meta.Number, epoch: spec.Meta.LeaderEpoch,
		dir: spec.Dir, node: node, ended: make(chan struct{}), names: spec.Siblings,
	}
	p.setConfig(spec.Config)
	r, err := p.beginReplay(spec.Empty)
	if err != nil {
		return nil, err
	}
	if p.log, err = p.openLog(visible, r, &spec); err != nil {
		return nil, err
	}
	stagingLog, err := p.openExistingStaging(r, &spec)
	if err == nil {
		err = p.learn(r, stagingLog)
	}
	if err == nil {
		err = p.join(stagingLog, &spec)
	}
	if err == nil {
		return p, nil
	}
	if stagingLog != nil {
		err = errors.Join(err, stagingLog.Close())
	}
	return nil, errors.Join(err, p.log.Close())
}

// learn derives from both logs, which were replayed to their ends, all that the partition keeps in
// memory. stagingLog is nil if there is none.
func (p *Partition) learn(r *windowReplay, stagingLog *log.Log) error {
	r.finish()
	p.mu.window, p.mu.lastDeliveryMs = r.window, r.lastDeliveryMs
	p.mu.checkpointedEnds, p.mu.milestones = r.snapshot.ends, r.snapshot.milestones
	if err := p.learnTransactions(r); err != nil {
		return err
	}
	if err := p.learnIDs(r, stagingLog); err != nil {
		return err
	}
	if err := p.learnHeld(stagingLog, r.heldFrom); err != nil {
		return err
	}
	return p.learnUntold(stagingLog, r.heldFrom)
}

// join puts the logs under the group commit, and the schedule over the staging log if there is one.
func (p *Partition) join(stagingLog *log.Log, spec *Spec) error {
	p.hw[visible].Store(int64(p.log.FlushedEnd()))
	p.member = p.node.Committer.Join(p.log, func(end batch.Offset) { p.flushed(visible, end) })
	if stagingLog == nil {
		return nil
	}
	s, err := p.openStage(stagingLog, spec)
	if err != nil {
		p.member.Leave()
		return err
	}
	p.stage.Store(s)
	if p.node.Clock.IsOff() {
		// An earlier life may have taken something in while the clock was in doubt; it has not left
		// where.
		p.mu.doubted = doubted{from: stagingLog.Start(), to: stagingLog.End()}
	}
	p.mu.nowDone = max(p.mu.nowDone, s.schedule.NowDone())
	return nil
}

// beginReplay reads the producer snapshot. Without a usable one the whole logs are replayed.
func (p *Partition) beginReplay(empty bool) (*windowReplay, error) {
	if empty {
		return newWindowReplay(), nil
	}
	data, err := p.node.FS.ReadFile(p.node.FS.PathJoin(p.dir, producerFile))
	if errors.Is(err, fs.ErrNotExist) {
		return newWindowReplay(), nil
	}
	if err != nil {
		return nil, fmt.Errorf("read producer snapshot in %s: %w", p.dir, err)
	}
	r, err := resumeReplay(data)
	if errors.Is(err, errNoSnapshot) {
		return newWindowReplay(), nil
	}
	return r, err
}

// openLog opens one of the two logs, feeds the window, and makes everything that was recovered
// durable, so that the high watermark may begin at the log's end.
func (p *Partition) openLog(kind logKind, r *windowReplay, spec *Spec) (*log.Log, error) {
	dir, name := p.dir, topicsDir+"/"+p.node.FS.PathBase(p.dir)
	if kind == staging {
		dir, name = p.node.FS.PathJoin(p.dir, stagingDir), name+"/"+stagingDir
	}
	folder := log.FolderUnknown // of a staging log: a crash may have left it
	switch {
	case spec.Empty:
		folder = log.FolderEmpty
	case kind == visible:
		folder = log.FolderKept
	}
	cfg := p.config.Load()
	first := batch.Offset(math.MaxInt64) // the first offset that Open itself has shown
	l, err := log.Open(dir, log.Options{
		FS: p.node.FS, Clock: p.node.Clock, Logger: p.logger(),
		SegmentBytes: segmentBytes(kind, cfg), SegmentMs: segmentMs(cfg),
		Journal: p.node.Journal, Buffers: p.node.Buffers, Name: name, Folder: folder, Settled: spec.Settled,
		OnRecover: func(b batch.Batch) error {
			first = min(first, b.BaseOffset())
			spec.noteRead(0, len(b))
			r.add(kind, b)
			return nil
		},
	})
	if err != nil {
		return nil, fmt.Errorf("open log of partition %s: %w", p.Name(), err)
	}
	setLimits(kind, l, cfg)
	if err := p.catchUp(kind, l, first, r); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	// A crash can leave batches in the page cache that no fsync has covered. They are valid, so
	// they are kept; they must be durable before the high watermark says so.
	if _, err := l.Flush(); err != nil {
		return nil, errors.Join(fmt.Errorf("flush log of partition %s: %w", p.Name(), err), l.Close())
	}
	return l, nil
}

// catchUp replays the batches between the snapshot and the recovery point. There are some when a
// crash came between a log's checkpoint and the snapshot that goes with it, or if there is no
// snapshot; only their headers are read.
func (p *Partition) catchUp(kind logKind, l *log.Log, shown batch.Offset, r *windowReplay) error {
	if r.snapshot.ends[kind] > l.End() {
		return fmt.Errorf("%w: producer snapshot of partition %s names offset %d, its log ends at %d",
			ErrDisagree, p.Name(), r.snapshot.ends[kind], l.End())
	}
	from, to := max(r.snapshot.ends[kind], l.Start()), min(shown, l.End())
	if from >= to {
		return nil
	}
	err := l.Headers(from, to, func(b batch.Batch, _ int) error {
		r.add(kind, b)
		return nil
	})
	if err != nil {
		return fmt.Errorf("replay producers of partition %s: %w", p.Name(), err)
	}
	return nil
}

func (p *Partition) openExistingStaging(r *windowReplay, spec *Spec) (*log.Log, error) {
	if spec.Empty {
		return nil, nil
	}
	fsys := p.node.FS
	_, err := fsys.Stat(fsys.PathJoin(p.dir, stagingDir))
	if errors.Is(err, fs.ErrNotExist) {
		if r.snapshot.ends[staging] > 0 {
			return nil, fmt.Errorf("%w: partition %s has staged batches but no folder %s",
				ErrDisagree, p.Name(), fsys.PathJoin(p.dir, stagingDir))
		}
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look for staging log of partition %s: %w", p.Name(), err)
	}
	return p.openLog(staging, r, spec)
}

// stageOf returns the staging half, making it at first use: most topics never need one.
func (p *Partition) stageOf() (*stage, error) {
	if s := p.stage.Load(); s != nil {
		return s, nil
	}
	// Closing takes work, too: no folder is made behind it.
	p.work.Lock()
	defer p.work.Unlock()
	if s := p.stage.Load(); s != nil {
		return s, nil
	}
	return p.makeStage()
}

// makeStage makes the staging half, which is not there. The caller holds work.
func (p *Partition) makeStage() (*stage, error) {
	if err := p.inService(); err != nil {
		return nil, err
	}
	// The log makes its folder, and makes the name durable before it takes anything.
	l, err := p.openLog(staging, newWindowReplay(), &Spec{})
	if err != nil {
		return nil, p.appendError(err)
	}
	s, err := p.openStage(l, &Spec{})
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	p.stage.Store(s)
	p.limit(staging, s.log) // A change since it was opened has not found it.
	s.start(p)
	return s, nil
}

// openStage opens the schedule over an open staging log; it delivers nothing yet.
func (p *Partition) openStage(l *log.Log, spec *Spec) (*stage, error) {
	p.hw[staging].Store(int64(l.FlushedEnd()))
	schedule, err := timer.Open(timer.Options{
		Partition: timer.PartitionNumber(p.number),
		Staging:   l, Visible: p.log,
		Index: p.node.Index, Clock: p.node.Clock,
		Sink: sink{p}, Trusts: p.node.Clock.Trusts,
		TickMs: p.node.TickMs, WheelSlots: p.node.WheelSize,
		MaxBatchBytes:  func() int { return int(p.config.Load().MaxMessageBytes) },
		Codec:          func() (batch.Codec, batch.Level, bool) { return p.config.Load().Codec() },
		LastDeliveryMs: p.mu.lastDeliveryMs,
		OnNowDone:      p.nowDone,
		OnRebuild:      spec.noteRead,
		OnFailure:      p.scheduleFailed,
		Logger:         p.logger(), Manual: p.node.Manual,
	})
	if err != nil {
		return nil, fmt.Errorf("open schedule of partition %s: %w", p.Name(), err)
	}
	s := &stage{log: l, schedule: schedule, steering: make(chan struct{}, steersMax)}
	s.member = p.node.Committer.Join(l, func(end batch.Offset) { p.flushed(staging, end) })
	return s, nil
}

// start arms the schedule: from here on it delivers.
func (s *stage) start(p *Partition) {
	s.schedule.Advance(p.scheduleMark(staging, s.log), p.scheduleMark(visible, p.log))
	s.schedule.Start()
}

// startSchedule is called once recovery is complete. What an earlier life left to be read again at
// the next start counts towards the next checkpoint, so that crashes in a row do not add up.
func (p *Partition) startSchedule() {
	tail := p.log.TailBytes()
	if s := p.stage.Load(); s != nil {
		tail += s.log.TailBytes()
	}
	if tail > 0 {
		p.mu.Lock()
		p.appendedLocked(visible, int(tail), 0)
		p.mu.Unlock()
	}
	if s := p.stage.Load(); s != nil {
		s.start(p)
	}
}

// scheduleFailed is the schedule's call when it cannot go on: damage below it, or what the disk
// refuses to read, takes this partition offline, anything else is a fault of the data directory.
func (p *Partition) scheduleFailed(err error) {
	if errors.Is(err, log.ErrCorrupt) || errors.Is(err, log.ErrUnreadable) {
		p.goOffline(err)
		return
	}
	if p.closed.Load() {
		return // Whoever closed it knows why.
	}
	p.node.OnFailure(fmt.Errorf("schedule of partition %s: %w", p.Name(), err))
}

// goOffline takes this partition out of service; the rest of the node goes on.
func (p *Partition) goOffline(err error) {
	offline := &OfflineError{Partition: p.Name(), Err: err}
	p.logger().Error("partition goes offline", zap.Error(err))
	p.fail(offline)
	p.node.OnOffline(p)
}

// checkpoint moves everything that a start after a crash begins from up to now: how far the
// schedule index follows the logs, the producer snapshot, and both recovery points.
func (p *Partition) checkpoint() error {
	p.work.Lock()
	defer p.work.Unlock()
	if p.closed.Load() {
		return nil
	}
	return p.checkpointOwned()
}

// checkpointOwned is checkpoint for the owner of work.
func (p *Partition) checkpointOwned() error {
	if s := p.stage.Load(); s != nil {
		if err := s.schedule.Checkpoint(false); err != nil {
			return err
		}
	}
	if p.aborted.IsDamaged() {
		if err := p.rebuildAborted(); err != nil {
			return err
		}
	}
	if err := p.checkpointLogs(); err != nil {
		return err
	}
	return p.trimAborted()
}

// checkpointLogs writes the producer snapshot and moves both recovery points up to it. The order
// is what a crash needs: a snapshot may name batches that the recovery points do not cover yet,
// which are then shown twice and skipped once; the reverse would lose them from the window.
func (p *Partition) checkpointLogs() error {
	s := p.stage.Load()
	p.mu.Lock()
	at := snapshotPoint{ends: p.endsLocked(), lastDeliveryMs: p.mu.lastDeliveryMs}
	p.mu.checkpointAsked = false
	p.resetTailLocked()
	if at.ends == p.mu.checkpointedEnds {
		p.mu.Unlock()
		return nil
	}
	p.ids.Seal(dedup.Ends(at.ends))
	at.idsFrom, at.milestones = p.mu.idsFrom, p.milestonesLocked(at.ends[visible])
	at.abortedEnd = p.aborted.End()
	at.heldFrom = min(p.mu.window.held.from(), p.untoldFromLocked())
	data := encodeProducers(p.mu.window, at)
	p.mu.Unlock()

	// What the snapshot names must be durable before the snapshot is.
	if _, err := p.log.Flush(); err != nil {
		return err
	}
	if s != nil {
		if _, err := s.log.Flush(); err != nil {
			return err
		}
	}
	if err := p.ids.Save(dedup.Ends(at.ends)); err != nil {
		return err
	}
	if err := p.aborted.Save(); err != nil {
		return err
	}
	if err := p.node.FS.WriteFileAtomic(p.node.FS.PathJoin(p.dir, producerFile), data); err != nil {
		return fmt.Errorf("write producer snapshot in %s: %w", p.dir, err)
	}
	if err := p.log.CheckpointTo(at.ends[visible]); err != nil {
		return err
	}
	if s != nil {
		if err := s.log.CheckpointTo(at.ends[staging]); err != nil {
			return err
		}
	}
	p.mu.Lock()
	p.mu.checkpointedEnds = at.ends
	p.mu.Unlock()
	return nil
}

// Offline returns why the partition has gone offline, nil if it has not.
func (p *Partition) Offline() (reason *OfflineError) {
	errors.As(p.inService(), &reason)
	return reason
}

// Failed takes the error of a job, such as "retention", that the node has had the partition do. A
// full disk passes, damage takes the partition offline, and what is left is a fault of the data
// directory.
func (p *Partition) Failed(what string, err error) {
	if p.closed.Load() {
		return
	}
	if passes(err) {
		p.logger().Warn(what+" was put off", zap.Error(err))
		return
	}
	p.scheduleFailed(err)
}
