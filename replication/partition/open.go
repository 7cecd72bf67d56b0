package partition

import (
	"errors"
	"fmt"
	"io/fs"
	"math"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/log/txnindex"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/index"
)

// Spec says which partition to open.
type Spec struct {
	Topic    string
	Index    int32
	Meta     metadata.PartitionMeta
	Config   metadata.TopicConfig // as it is in force
	Dir      string               // exists already, durably
	Siblings *Siblings
	// Group replicates the partition; nil on a single node.
	Group Group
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

// Open recovers a partition: both logs to their ends, with the producer window; what else
// follows from them; then the schedule with what was delivered. It delivers nothing before Start.
// Under a group it follows.
func Open(node *Node, spec Spec) (*Partition, error) {
	p := &Partition{
		topic: spec.Topic, index: spec.Index, number: spec.Meta.Number,
		dir: spec.Dir, node: node, ended: make(chan struct{}), siblings: spec.Siblings,
		declaring: make(chan struct{}, 1),
		group:     spec.Group,
	}
	p.epoch.Store(int32(spec.Meta.LeaderEpoch))
	p.leads.Store(!p.isReplica())
	p.SetConfig(spec.Config)
	r, err := p.beginReplay(spec.Empty)
	if err != nil {
		return nil, err
	}
	if p.log, err = p.openLog(progress.Visible, r, &spec); err != nil {
		return nil, err
	}
	stagingLog, err := p.openExistingStaging(r, &spec)
	switch {
	case err != nil:
	case p.isReplica():
		err = p.openAsFollower(r, stagingLog, &spec)
	default:
		if err = p.learn(r, stagingLog); err == nil {
			err = p.join(stagingLog, &spec)
		}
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
func (p *Partition) learn(r *producers.Replay, stagingLog *log.Log) error {
	r.Finish()
	p.mu.window, p.mu.lastDeliveryMs = r.Window, r.LastDeliveryMs
	p.mu.checkpointedEnds, p.mu.milestones = r.Snapshot.Ends, r.Snapshot.Milestones
	if err := p.learnTransactions(r); err != nil {
		return err
	}
	if err := p.openIDs(); err != nil {
		return err
	}
	if err := p.learnIDs(r, stagingLog, p.endsWith(stagingLog)); err != nil {
		return err
	}
	if err := p.learnTxnStaged(stagingLog, r.TxnStagedFrom); err != nil {
		return err
	}
	return p.learnUntold(stagingLog, r.TxnStagedFrom)
}

// join puts the logs under the group commit, and the schedule over the staging log if there is one.
func (p *Partition) join(stagingLog *log.Log, spec *Spec) error {
	if !p.isReplica() {
		p.hw[progress.Visible].Store(int64(p.log.FlushedEnd()))
	}
	p.member = p.node.Committer.Join(p.log, func(end batch.Offset) {
		p.flushed(progress.Visible, end)
	})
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
func (p *Partition) beginReplay(empty bool) (*producers.Replay, error) {
	if empty {
		return producers.NewReplay(), nil
	}
	data, err := p.node.FS.ReadFile(p.snapshotPath())
	if errors.Is(err, fs.ErrNotExist) {
		return producers.NewReplay(), nil
	}
	if err != nil {
		return nil, fmt.Errorf("read producer snapshot in %s: %w", p.dir, err)
	}
	return producers.ResumeReplay(data), nil
}

// openLog opens one of the two logs, feeds the window, and makes everything that was recovered
// durable, so that the high watermark may begin at the log's end.
func (p *Partition) openLog(
	kind progress.LogKind, r *producers.Replay, spec *Spec,
) (*log.Log, error) {
	dir, name := p.dir, datadir.Topics+"/"+p.node.FS.PathBase(p.dir)
	if kind == progress.Staging {
		dir, name = p.node.FS.PathJoin(p.dir, datadir.Staging), name+"/"+datadir.Staging
	}
	folder := log.FolderUnknown // of a staging log: a crash may have left it
	switch {
	case spec.Empty:
		folder = log.FolderEmpty
	case kind == progress.Visible:
		folder = log.FolderKept
	}
	cfg := p.config.Load()
	first := batch.Offset(math.MaxInt64) // the first offset that Open itself has shown
	l, err := log.Open(dir, log.Options{
		FS: p.node.FS, Clock: p.node.Clock, Logger: p.Logger(),
		SegmentBytes: segmentBytes(kind, cfg), SegmentMs: segmentMs(cfg),
		Journal: p.node.Journal, Buffers: p.node.Buffers,
		Name: name, Folder: folder, Settled: spec.Settled, EpochsWithBatches: p.isReplica(),
		OnRecover: func(b batch.Batch) error {
			first = min(first, b.BaseOffset())
			spec.noteRead(0, len(b))
			if !p.isReplica() { // which has yet to hear what of it is committed
				r.Add(kind, b)
			}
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
func (p *Partition) catchUp(
	kind progress.LogKind, l *log.Log, shown batch.Offset, r *producers.Replay,
) error {
	if r.Snapshot.Ends[kind] > l.End() {
		return fmt.Errorf("%w: producer snapshot of partition %s names offset %d, its log ends at %d",
			datadir.ErrDisagree, p.Name(), r.Snapshot.Ends[kind], l.End())
	}
	from, to := max(r.Snapshot.Ends[kind], l.Start()), min(shown, l.End())
	if from >= to || p.isReplica() {
		return nil
	}
	err := l.Headers(from, to, func(b batch.Batch, _ int) error {
		r.Add(kind, b)
		return nil
	})
	if err != nil {
		return fmt.Errorf("replay producers of partition %s: %w", p.Name(), err)
	}
	return nil
}

func (p *Partition) openExistingStaging(r *producers.Replay, spec *Spec) (*log.Log, error) {
	if spec.Empty {
		return nil, nil
	}
	fsys := p.node.FS
	_, err := fsys.Stat(fsys.PathJoin(p.dir, datadir.Staging))
	if errors.Is(err, fs.ErrNotExist) {
		if r.Snapshot.Ends[progress.Staging] > 0 {
			return nil, fmt.Errorf("%w: partition %s has staged batches but no folder %s",
				datadir.ErrDisagree, p.Name(), fsys.PathJoin(p.dir, datadir.Staging))
		}
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look for staging log of partition %s: %w", p.Name(), err)
	}
	return p.openLog(progress.Staging, r, spec)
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
	l, err := p.openLog(progress.Staging, producers.NewReplay(), &Spec{})
	if err != nil {
		return nil, p.appendError(err)
	}
	s, err := p.openStage(l, &Spec{})
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	if p.isReplica() && !(replica{p}).IsBlank() {
		if err := s.schedule.Follow(0, p.HighWatermark()); err != nil {
			s.member.Leave()
			return nil, errors.Join(err, l.Close())
		}
		if p.leads.Load() {
			s.schedule.Lead(0)
		}
	}
	p.stage.Store(s)
	p.limit(progress.Staging, s.log) // A change since it was opened has not found it.
	s.start(p)
	return s, nil
}

// openStage opens the schedule over an open staging log; it delivers nothing yet.
func (p *Partition) openStage(l *log.Log, spec *Spec) (*stage, error) {
	if !p.isReplica() {
		p.hw[progress.Staging].Store(int64(l.FlushedEnd()))
	}
	p.mu.Lock()
	last := p.mu.lastDeliveryMs
	p.mu.Unlock()
	schedule, err := timer.Open(timer.Options{
		Partition: index.PartitionNumber(p.number),
		Staging:   l, Visible: p.log,
		Index: p.node.Index, Clock: p.node.Clock,
		Sink: sink{p}, Trusts: p.trustsClock,
		TickMs: p.node.TickMs, WheelSlots: p.node.WheelSize,
		MaxBatchBytes: func() int { return int(p.config.Load().MaxMessageBytes) },
		Codec: func() (compression.Codec, compression.Level, bool) {
			return p.config.Load().Codec()
		},
		LastDeliveryMs: last,
		OnNowDone:      p.nowDone,
		OnRebuild:      spec.noteRead,
		OnFailure:      p.scheduleFailed,
		Replicated:     p.isReplica(),
		Logger:         p.Logger(), Manual: p.node.Manual,
	})
	if err != nil {
		return nil, fmt.Errorf("open schedule of partition %s: %w", p.Name(), err)
	}
	s := &stage{log: l, schedule: schedule, commanding: make(chan struct{}, commandsMax)}
	s.member = p.node.Committer.Join(l, func(end batch.Offset) { p.flushed(progress.Staging, end) })
	return s, nil
}

// start arms the schedule: from here on it delivers. A follower's first scheduled record can come
// before the partition's Start, and then both call it.
func (s *stage) start(p *Partition) {
	p.advanceSchedule(s)
	s.started.Do(s.schedule.Start)
}

// Start is called once recovery is complete. What an earlier life left to be read again at
// the next start counts towards the next checkpoint, so that crashes in a row do not add up.
func (p *Partition) Start() {
	tail := p.log.TailBytes()
	if s := p.stage.Load(); s != nil {
		tail += s.log.TailBytes()
	}
	if tail > 0 {
		p.mu.Lock()
		p.countTailLocked(int(tail))
		p.mu.Unlock()
	}
	if s := p.stage.Load(); s != nil {
		s.start(p)
	}
}

// learnTransactions finds out which transactions are open at the end of the partition log: those of
// the producer snapshot, and what has become of them and of others since. All of the log is
// durable. The window is complete but for its transactions.
func (p *Partition) learnTransactions(r *producers.Replay) error {
	if err := p.openAborted(r.Snapshot.AbortedEnd); err != nil {
		return err
	}
	for _, first := range p.mu.window.OpenTransactions() {
		p.mu.unstable.Begin(first)
	}
	if r.Transactional {
		from := max(r.Snapshot.Ends[progress.Visible], p.log.Start())
		err := eachTransactional(p.log, from, p.log.End(), func(b batch.Batch) error {
			if unsaved, err := p.replayTransactional(b); err != nil || unsaved < abortedUnsavedMax {
				return err
			}
			return p.aborted.Load().Save() // Without a snapshot, this may be all that the log has had.
		})
		if err != nil {
			return fmt.Errorf("replay transactions of partition %s: %w", p.Name(), err)
		}
	}
	p.mu.unstable.Passed(p.log.End())
	p.firstUnstable.Store(int64(p.mu.unstable.First()))
	return nil
}

// openAborted opens the transaction index as it was at the producer snapshot.
func (p *Partition) openAborted(end batch.Offset) error {
	aborted, err := txnindex.Open(p.node.FS, p.dir, end)
	if aborted != nil {
		p.aborted.Store(aborted)
	}
	if errors.Is(err, txnindex.ErrDamaged) {
		return p.rebuildAborted()
	}
	return err
}

// replayTransactional takes the next transactional batch of the partition log; of one with records,
// only the header. It returns what endLocked does.
func (p *Partition) replayTransactional(b batch.Batch) (unsaved int, err error) {
	id := b.ProducerID()
	if !p.mu.window.Knows(id) {
		return 0, nil // of nobody
	}
	if !b.IsControl() {
		p.beginLocked(id, b.BaseOffset())
		return 0, nil
	}
	m, ok, err := batch.ReadMarker(b)
	if err != nil || !ok {
		return 0, err
	}
	return p.endLocked(id, b.BaseOffset(), m), nil
}
