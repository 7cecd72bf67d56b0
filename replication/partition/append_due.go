package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/dueids"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// A single record that is due at once is a job from its acceptance on, although it is pending until
// its delivery. This file keeps a later record with its schedule ID from replacing it in that
// moment. See "Due records with one ID" in timer/DESIGN.md.

// dueCheck is the result of keepDueLocked.
type dueCheck struct {
	// For errUndelivered, either waitsFor or inherited is set. ids belongs to inherited.
	waitsFor    batch.Offset
	inherited   *dueids.Inherited
	ids         []uint64
	isRewritten bool
	// followsPause is set for errUndelivered if the batch waits for a pause instead.
	followsPause bool
}

// errUndelivered tells the caller to run awaitKept without mu, and then to stage the batch again.
var errUndelivered = errors.New("a due record with the same schedule ID is not delivered yet")

// keepDueLocked returns the form in which a staged batch may be appended, and updates its info.
// The error may be errUndelivered or errRecovering.
func (p *Partition) keepDueLocked(
	staged batch.Batch, info *staging.Info, st *appendState,
) (batch.Batch, error) {
	st.due = dueCheck{}
	if len(info.IDHashes) == 0 {
		return staged, nil
	}
	due, s := &p.mu.dueIDs, p.Schedule()
	isRecovering := s.IsRecovering()
	inherited, hasRecords := p.inheritedLocked(), len(info.IDHashes) > info.Cancels
	if hasRecords && inherited != nil && inherited.MayHavePending(info.IDHashes) {
		st.due.inherited, st.due.ids = inherited, info.IDHashes
		return nil, errUndelivered
	}
	isUndelivered := func(hash uint64) bool { return due.PendingEnd(hash) > 0 }
	if !info.RepeatsDueID() && (due.IsEmpty() || !slices.ContainsFunc(info.IDHashes, isUndelivered)) {
		return staged, nil
	}
	if isRecovering && hasRecords { // A pause or a resume may be unread.
		return nil, errRecovering
	}
	if p.mu.pauses > 0 && len(info.IDHashes) > info.Cancels {
		st.due.followsPause = true
		return nil, errUndelivered
	}
	// While deliveries are suspended, a due record is pending like any other.
	delivers := !s.IsPaused() && p.trustsClock() && p.hasRoom()
	k := staging.Keeping{
		UndeliveredEnd: due.PendingEnd, MayDetach: delivers,
		FindVoids: st.findVoids(func([]byte) bool { return true }),
		Here:      staging.SupersededRef{Partition: p.index, Before: p.nextPosition()},
	}
	if !delivers {
		k.UndeliveredEnd = func(uint64) batch.Offset { return 0 }
	}
	kept, err := staging.KeepDue(staged, info, k)
	if kept.WaitsFor > 0 {
		st.due.waitsFor = kept.WaitsFor
		return nil, errUndelivered
	}
	st.due.isRewritten = true
	return kept.Batch, err
}

// inheritedLocked returns the IDs of the earlier leaders' batches, if their due records are about
// to be delivered. Otherwise it returns nil.
func (p *Partition) inheritedLocked() *dueids.Inherited {
	inherited := p.mu.dueIDs.Inherited()
	if inherited == nil || !p.IsRecovering() && !p.hasRoom() {
		return nil
	}
	return inherited
}

// trackDueLocked remembers the due records of an appended batch until they are delivered.
func (p *Partition) trackDueLocked(end batch.Offset, info *staging.Info, st *appendState) {
	if info.DueNow > 0 {
		p.mu.dueAt = p.timeInOrderLocked(info.DueNowAt)
		p.mu.dueEnd = end
	}
	if st.due.isRewritten {
		p.mu.dueIDs.Forget(info.IDHashes)
	}
	p.mu.dueIDs.Add(end, info.DueIDs, info.Detached)
	if len(info.Detached) > 0 {
		p.Schedule().ExpectJobs(info.Detached...)
	}
	if info.HasDetachedCutoff {
		p.Schedule().ExpectUnfencedCutoffs(end)
	}
}

// awaitReplaced waits until this partition has delivered the due records that a batch for another
// partition would replace. ids have been found pending here.
func (p *Partition) awaitReplaced(ctx context.Context, ids []string, st *appendState) error {
	if len(ids) == 0 || st.txnStaged || p.mu.dueIDs.IsEmpty() {
		return nil
	}
	isCancelled := make(map[string]bool, len(st.scheduleIDs.Cancelled))
	for _, id := range st.scheduleIDs.Cancelled {
		isCancelled[id] = true
	}
	replaced := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return isCancelled[id] })
	return p.awaitIDs(ctx, recordid.Hashes(replaced), false, st)
}

// awaitDetached waits until this partition has delivered the detached records that a batch for any
// partition cancels. A cancellation reaches them only as jobs.
func (p *Partition) awaitDetached(ctx context.Context, st *appendState) error {
	cancelled := st.scheduleIDs.Cancelled
	if len(cancelled) == 0 || st.txnStaged || !p.mu.dueIDs.MayHaveDetached() {
		return nil
	}
	return p.awaitIDs(ctx, recordid.Hashes(cancelled), true, st)
}

// awaitIDs waits for the delivery of the detached records with the hashed IDs, or of the others.
func (p *Partition) awaitIDs(
	ctx context.Context, hashes []uint64, isDetached bool, st *appendState,
) error {
	if len(hashes) == 0 {
		return nil
	}
	err := p.withinRelease(ctx, st.isRelease, func(ctx context.Context) error {
		inherited, end := p.undelivered(hashes, isDetached)
		if err := p.awaitInherited(ctx, inherited, hashes, isDetached); err != nil || end == 0 {
			return err
		}
		return p.awaitDue(ctx, end)
	})
	if p.closed.Load() {
		return nil // The lookup or the append fails, with the error for its own partition.
	}
	return err
}

// undelivered returns what awaitIDs has to wait for: the IDs of earlier leaders or nil, and a
// staging offset of this leader or 0.
func (p *Partition) undelivered(
	hashes []uint64, isDetached bool,
) (_ *dueids.Inherited, end batch.Offset) {
	p.mu.Lock()
	defer p.mu.Unlock()
	endOf := p.mu.dueIDs.PendingEnd
	if isDetached {
		endOf = p.mu.dueIDs.DetachedEnd
	}
	for _, hash := range hashes {
		end = max(end, endOf(hash))
	}
	return p.inheritedLocked(), end
}

// awaitInherited waits for the delivery of the earlier leaders' due records, if one of them may
// have one of the hashed IDs. inherited may be nil.
func (p *Partition) awaitInherited(
	ctx context.Context, inherited *dueids.Inherited, hashes []uint64, isDetached bool,
) error {
	if inherited == nil {
		return nil
	}
	readCtx, mayHave := ctx, inherited.MayHavePending
	if p.node.Manual { // Like a recovery, the read then runs in the caller.
		readCtx = context.WithoutCancel(ctx)
	}
	if isDetached {
		mayHave = inherited.MayHaveDetached
	}
	if err := inherited.Read(readCtx, p.logOf(progress.Staging)); err != nil || !mayHave(hashes) {
		return err
	}
	if err := p.AwaitSchedule(ctx); err != nil {
		return err
	}
	return p.awaitDue(ctx, inherited.End())
}

// awaitKept waits for what keepDueLocked has named.
func (p *Partition) awaitKept(ctx context.Context, check *dueCheck) error {
	if check.followsPause {
		return p.awaitPauses(ctx)
	}
	if check.inherited != nil {
		return p.awaitInherited(ctx, check.inherited, check.ids, false)
	}
	return p.awaitDue(ctx, check.waitsFor)
}

// withinRelease runs wait. It limits the time of a release, because consumers and a shutdown wait
// for the commit marker.
func (p *Partition) withinRelease(
	ctx context.Context, isRelease bool, wait func(context.Context) error,
) error {
	if !isRelease {
		return wait(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	if err := wait(ctx); err == nil || ctx.Err() == nil {
		return err
	}
	return fmt.Errorf("%w: partition %s has not delivered an earlier record with the same "+
		"schedule ID yet; retry the marker", ErrReleasing, p.Name())
}

// awaitDue waits until the due records below a staging offset are delivered and committed, or until
// deliveries are suspended.
func (p *Partition) awaitDue(ctx context.Context, end batch.Offset) error {
	isOver := func() bool { return p.mu.dueIDs.HasPassed(end) || !p.hasRoom() }
	if p.node.Manual {
		return p.stepWhileDue(ctx, isOver)
	}
	p.node.Committer.Wake() // A request may have deferred the commit of its earlier batches.
	if p.node.FsyncMode == log.Periodic {
		// Only durable records are delivered, and the next fsync may be a long time away.
		if err := p.flushLogs(); err != nil {
			return p.appendError(err)
		}
	}
	if ok, err := p.await(ctx.Done(), isOver); ok || err != nil {
		return err
	}
	return p.interruptedError(ctx)
}

// dueStepsMax bounds stepWhileDue.
const dueStepsMax = 16

// stepWhileDue replaces the background goroutines in manual mode. A caller whose context has ended
// runs them itself. No time passes here, so a wait for a clock that has stepped back ends like a
// request that has timed out. isOver runs with mu held.
func (p *Partition) stepWhileDue(ctx context.Context, isOver func() bool) error {
	for steps := 0; ; steps++ {
		p.mu.Lock()
		ok := isOver()
		p.mu.Unlock()
		if ok {
			return nil
		}
		if ctx.Err() != nil || steps == dueStepsMax {
			return cmp.Or(ctx.Err(), context.DeadlineExceeded)
		}
		if err := p.node.CommitOnce(); err != nil {
			return err
		}
		if _, err := p.Schedule().Step(); err != nil {
			return err
		}
	}
}
