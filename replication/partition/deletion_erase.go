package partition

import (
	"errors"
	"fmt"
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
	// eraseSoon is the wait after a start, which has enough to do, and before a retry.
	eraseSoon = time.Hour
)

// erasure is the state of EraseDeleted. The log itself shows what is left, so nothing is stored.
type erasure struct {
	due     time.Duration // on the scale of Clock.Elapsed, or 0; guarded by compacting
	problem atomic.Pointer[error]
}

// EraseDeleted removes the deleted batches of the first segment from the disk, if that is due.
func (p *Partition) EraseDeleted(throttle Throttle, quit <-chan struct{}) error {
	p.compacting.Lock()
	defer p.endCompacting()
	e, now := &p.erasure, p.node.Clock.Elapsed()
	if e.due == 0 {
		e.due = now + eraseSoon
	}
	if now < e.due || p.closed.Load() || p.inSnapshotTransfer() || p.isHeld() {
		return nil
	}
	if p.node.Reserve.Level() != space.Ample { // The copy needs space, and health asks for it.
		return nil
	}
	e.due = now + eraseSoon
	isDone, err := p.eraseHead(throttle, quit)
	if isDone {
		e.due = now + eraseEvery
	}
	if err == nil || errors.Is(err, errCompactionEnded) {
		e.problem.Store(nil)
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

// ErasureProblem returns an error if the last attempt of EraseDeleted has failed.
func (p *Partition) ErasureProblem() error {
	if problem := p.erasure.problem.Load(); problem != nil {
		return *problem
	}
	return nil
}

// eraseHead needs no settlement or producer snapshot, because the log's start has passed the
// batches only after those.
func (p *Partition) eraseHead(throttle Throttle, quit <-chan struct{}) (isDone bool, _ error) {
	// A tiered log can start above the visible records. Its copies of those are not deleted data.
	below := p.LogStart()
	hasHead, err := p.sealHead(below, quit)
	if err != nil || !hasHead {
		return err == nil, err
	}
	res, err := p.log.EraseHead(below, p.throttled(throttle))
	return err == nil && !res.Stale, err
}

// sealHead moves the recovery point out of a first segment that has deleted batches.
func (p *Partition) sealHead(below batch.Offset, quit <-chan struct{}) (hasHead bool, err error) {
	p.work.Lock()
	defer p.work.Unlock()
	if p.closed.Load() {
		return false, nil
	}
	if hasHead, err = p.log.SealHead(below); err != nil || !hasHead {
		return false, err
	}
	if err := p.checkpointLocked(quit); err != nil {
		return true, err
	}
	// In an idle log, the checkpoint has nothing to do.
	return true, p.log.CheckpointTo(p.log.RecoveryPoint())
}
