package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Log is the local side of a partition. No method calls the store.
type Log interface {
	// Facts returns nil unless this node leads the partition.
	Facts() (*Facts, error)
	// Read appends verified batches to dst. It returns none at r.Bound, or if the next does not fit.
	Read(dst []byte, r ReadRequest) ([]byte, error)
	// Aborted returns the aborted transactions that overlap batches which were read after f.
	Aborted(f *Facts, from, to batch.Offset) ([]Aborted, error)
	// Commit makes next durable on a quorum. It fails with ErrSuperseded unless the epoch and the root
	// are still those of f. It keeps a start that has advanced since f.
	Commit(ctx context.Context, f *Facts, next State) error
	// Trim applies local retention.
	Trim(ctx context.Context)
}

// Partition is the remote side of a partition on this node. It is safe for concurrent use.
type Partition struct {
	s      *Service
	log    Log
	topic  string
	index  int32
	logger *zap.Logger

	outline atomic.Pointer[outline] // nil until the leader has read the manifest
	viewed  atomic.Pointer[State]   // see withView
	turns   atomic.Int32            // of all readers; it spares local reads the cache's lock

	uploader  uploader
	collector collector

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		streaks      [streaksMax]streak
		epoch        batch.LeaderEpoch // to which the status belongs
		waitingBytes int64
		overdue      stopwatch
		// These are the results of the last upload round and the last collection.
		uploadErr, collectErr error
		damage                []damage // at most damageMax
		found                 spans    // see noteForeign
		foundIn               areaEpoch
	}
}

// outline is the part of the manifest that the leader keeps in memory, so that retention and leader
// epochs need no store. It is immutable.
type outline struct {
	*manifest
	state State
	// oldest has the objects of the first page, or that page if it cannot be read.
	oldest []Entry
	// isLost is set if the root, which has no visible records, cannot be read.
	isLost bool
}

func (o *outline) entries() []Entry {
	return slices.Concat(o.oldest, o.Pages[min(len(o.Pages), 1):], o.Objects)
}

// stamp returns that of the root. A lost root vouches for no object.
func (o *outline) stamp() Stamp {
	if o.isLost {
		return Stamp{}
	}
	return parseName(o.state.Root).Stamp
}

// first returns the oldest object, or the zero value.
func (o *outline) first() Entry { return cmp.Or(cmp.Or(o.oldest...), cmp.Or(o.Objects...)) }

// hasObjectBelow reports whether the first object lies wholly below an offset.
func (o *outline) hasObjectBelow(start batch.Offset) bool {
	first := o.first()
	return first.Name != "" && first.End <= start
}

// stopwatch measures for how long a condition has held.
type stopwatch struct {
	since     time.Duration
	isRunning bool
}

func (w *stopwatch) set(holds bool, now time.Duration) {
	if holds != w.isRunning {
		*w = stopwatch{now, holds}
	}
}

func (w *stopwatch) read(now time.Duration) time.Duration {
	if !w.isRunning {
		return 0
	}
	return now - w.since
}

// NewPartition returns the remote side of a partition. It needs no closing.
func (s *Service) NewPartition(l Log, topic string, index int32) *Partition {
	return &Partition{
		s: s, log: l, topic: topic, index: index,
		logger: s.o.Logger.WithLazy(zap.String("topic", topic), zap.Int32("partition", index)),
	}
}

// outlineOf returns what is known of the objects of s, which may be nothing.
func (p *Partition) outlineOf(s State) *outline {
	if o := p.outline.Load(); o != nil && o.state.Area == s.Area && o.state.End <= s.End {
		return o
	}
	return &outline{manifest: &manifest{}}
}

// ExpiredBelow returns the offset below which total retention deletes remote records.
func (p *Partition) ExpiredBelow(s State, r Retention) batch.Offset {
	return expiredBelow(s, p.outlineOf(s).entries(), r)
}

// UploadedBefore returns an offset below which all records were uploaded before a time.
func (p *Partition) UploadedBefore(s State, t clock.UnixMs) (end batch.Offset) {
	o := p.outlineOf(s)
	for _, entries := range [][]Entry{o.oldest, o.Pages, o.Objects} {
		for i := 0; i < len(entries) && entries[i].UploadedAt < t; i++ {
			end = max(end, entries[i].End)
		}
	}
	return end
}

// EpochAt returns the leader epoch of a remote record, or -1 if the manifest is not known.
func (p *Partition) EpochAt(s State, offset batch.Offset) batch.LeaderEpoch {
	if o := p.outlineOf(s); offset < o.state.End {
		return o.epochAt(offset)
	}
	return batch.NoLeaderEpoch
}

// EpochEnd is like log.Log.EpochEnd. ok is false unless a later epoch is known to be uploaded.
func (p *Partition) EpochEnd(
	s State, e batch.LeaderEpoch,
) (_ batch.LeaderEpoch, end batch.Offset, ok bool) {
	epochs := p.outlineOf(s).Epochs
	i := sort.Search(len(epochs), func(i int) bool { return epochs[i].Epoch > e })
	if e < 0 || i == len(epochs) {
		return e, 0, false
	}
	if i > 0 {
		e = epochs[i-1].Epoch
	}
	return e, epochs[i].Start, true
}

// Status describes the remote side of a partition. Only the leader knows more than the State.
type Status struct {
	State
	// WaitingBytes is the size of the local records that are not uploaded yet.
	WaitingBytes int64
	// Overdue is how long an upload has been due without progress.
	Overdue time.Duration
	// UploadProblem says why uploads make no progress, CollectProblem why garbage stays, and Damage
	// which offsets cannot be read. Each may be empty.
	UploadProblem, CollectProblem, Damage string
}

// slowUpload is the time after which an upload that has not failed counts as a problem.
const slowUpload = 30 * time.Second

// Status returns the status without I/O.
func (p *Partition) Status(s State) Status {
	now := p.s.o.Clock.Elapsed()
	p.mu.Lock()
	defer p.mu.Unlock()
	status := Status{State: s, WaitingBytes: p.mu.waitingBytes, Overdue: p.mu.overdue.read(now)}
	if err := p.mu.uploadErr; err != nil || status.Overdue > slowUpload {
		status.UploadProblem = cmp.Or(err, errors.New("the store is slow or does not respond")).Error()
	}
	if p.mu.collectErr != nil {
		status.CollectProblem = p.mu.collectErr.Error()
	}
	for _, d := range p.mu.damage {
		if d.End > s.Start && status.Damage == "" {
			status.Damage = fmt.Sprintf("%v; put the object back, or delete the records before offset %d",
				d.err, d.End)
		}
	}
	return status
}

// report stores the result of a job in last, which mu guards, and logs when failures begin and end.
func (p *Partition) report(job string, last *error, err error) {
	p.mu.Lock()
	hadFailed := *last != nil
	*last = err
	p.mu.Unlock()
	switch {
	case p.s.ctx.Err() != nil:
	case err != nil && !hadFailed:
		p.logger.Warn(job+" makes no progress, and will be retried", zap.Error(err))
	case err == nil && hadFailed:
		p.logger.Info(job + " works again")
	}
}
