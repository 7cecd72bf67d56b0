package partition

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/space"
)

// This file erases deleted records whose segment also has visible ones.

const (
	// eraseEvery limits the cost to one segment in that time, however often the log start moves. It
	// leaves some retries before a day is over.
	eraseEvery = 20 * time.Hour
	// eraseSoon is the wait after a start, which has enough to do, and for disk space.
	eraseSoon = 5 * time.Minute
	// eraseRetry is the wait after an attempt that may have copied most of a segment.
	eraseRetry = time.Hour
)

// erasure is the state of SealDeleted and EraseDeleted. The log itself shows what is left, so
// nothing is stored. The times are on the scale of Clock.Elapsed.
type erasure struct {
	problem atomic.Pointer[error]

	// Partition.compacting guards the rest.
	due    time.Duration // or 0 before the first check
	first  batch.Offset  // the base of the first segment
	seenAt time.Duration // when that was last checked
	below  batch.Offset  // the log start for which it was sealed
}

// isDue gives each new first segment the time to be deleted whole, as it is in a busy log. None of
// its records was deleted while another segment was the first.
func (e *erasure) isDue(first batch.Offset, now time.Duration) bool {
	switch {
	case e.due == 0:
		e.due = now + eraseSoon
	case first != e.first:
		e.due = e.seenAt + eraseEvery
		e.problem.Store(nil)
	}
	e.first, e.seenAt = first, now
	return now >= e.due
}

// SealDeleted ends the appends to a first segment whose deleted batches are due to be erased. It
// reports whether EraseDeleted should follow.
func (p *Partition) SealDeleted(quit <-chan struct{}) (isSealed bool, _ error) {
	p.compacting.Lock()
	defer p.endCompacting()
	e, now := &p.erasure, p.node.Clock.Elapsed()
	if p.closed.Load() || !e.isDue(p.log.FirstSegment(), now) || p.inSnapshotTransfer() {
		return false, nil
	}
	// A tiered log can start above the visible records. Its copies of those are not deleted data.
	e.due, e.below = now+eraseRetry, p.LogStart()
	hasHead, err := p.sealHead(e.below, quit)
	if err != nil || !hasHead {
		return false, p.endErasure(err == nil, err)
	}
	return true, nil
}

// EraseDeleted removes the batches that SealDeleted has found from the disk. It needs no settlement
// or producer snapshot, because the log's start has passed them only after those.
func (p *Partition) EraseDeleted(throttle Throttle) error {
	p.compacting.Lock()
	defer p.endCompacting()
	if p.closed.Load() || p.inSnapshotTransfer() {
		return nil
	}
	// Other partitions have been rewritten since SealDeleted, so the room may be gone.
	if _, err := p.log.SealHead(p.erasure.below, p.roomForCopy()); err != nil {
		return p.endErasure(false, err)
	}
	res, err := p.log.EraseHead(p.erasure.below, p.throttled(throttle))
	return p.endErasure(err == nil && !res.Stale, err)
}

// endErasure records the outcome of an attempt, and returns the error that fails the job.
func (p *Partition) endErasure(isDone bool, err error) error {
	e := &p.erasure
	if isDone {
		e.due = e.seenAt + eraseEvery
	}
	if err == nil || errors.Is(err, errCompactionEnded) {
		e.problem.Store(nil)
		return nil
	}
	if errors.Is(err, space.ErrFull) {
		e.due = e.seenAt + eraseSoon
		e.problem.Store(new(fmt.Errorf("partition %s lacks the disk space to rewrite its first segment",
			p.Name())))
		return nil
	}
	e.problem.Store(new(fmt.Errorf("partition %s cannot rewrite its first segment", p.Name())))
	if errors.Is(err, log.ErrCorrupt) || log.IsReadError(err) {
		// Deleted bytes must not take a partition offline. Reads and the scrub find the other ones.
		p.Logger().Warn("cannot erase deleted records; will retry", zap.Error(err))
		return nil
	}
	return err
}

// ErasureProblem returns an error if the last attempt to erase deleted records has failed.
func (p *Partition) ErasureProblem() error {
	if problem := p.erasure.problem.Load(); problem != nil {
		return *problem
	}
	return nil
}

// roomForCopy returns how much a rewrite may take without making the disk short of space.
func (p *Partition) roomForCopy() int64 {
	if p.node.Reserve == nil {
		return math.MaxInt64
	}
	return p.node.Reserve.Usage().Room()
}

// sealHead moves the recovery point out of a first segment that has deleted batches.
func (p *Partition) sealHead(below batch.Offset, quit <-chan struct{}) (hasHead bool, err error) {
	p.work.Lock()
	defer p.work.Unlock()
	if p.closed.Load() {
		return false, nil
	}
	if hasHead, err = p.log.SealHead(below, p.roomForCopy()); err != nil || !hasHead {
		return false, err
	}
	if err := p.checkpointLocked(quit); err != nil {
		return true, err
	}
	// In an idle log, the checkpoint has nothing to do.
	return true, p.log.CheckpointTo(p.log.RecoveryPoint())
}
