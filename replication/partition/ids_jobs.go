package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/idfilter"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file extends a batch's cancellations and replacements to the delivered records that share
// groups have not finished, which are jobs. Each partition that may have such a job stores a
// cutoff, and queues ask for it before each attempt. See "Jobs" in timer/DESIGN.md.

// voiding is what a batch needs in order to void jobs.
type voiding struct {
	// isOn is set if the batch may void jobs, and the node serves share groups.
	isOn bool
	// here and elsewhere say that this partition and others may get cutoffs.
	here, elsewhere bool
	unpinned        timer.Unpinned
}

// scheduleWithQueues returns the schedule, or nil if the partition cannot have a job.
func (p *Partition) scheduleWithQueues() *timer.Schedule {
	if s := p.Schedule(); s != nil && s.HasQueues() {
		return s
	}
	return nil
}

// findJobs adds to n.Jobs the IDs that may have a job in this partition, or a pending record that
// may become one. n belongs to a batch for another partition.
func (p *Partition) findJobs(ids []string, hashes []uint64, pending []string, n *recordid.Batch) {
	s := p.scheduleWithQueues()
	if s == nil {
		return
	}
	here := staging.SupersededRef{Partition: p.index, Before: p.nextPosition()}
	add := func(id string) {
		if n.Jobs == nil {
			n.Jobs = map[string][]staging.SupersededRef{}
		}
		n.Jobs[id] = recordid.AppendRef(n.Jobs[id], here)
	}
	for _, i := range s.MayHaveJobs(ids, hashes) {
		add(ids[i])
	}
	for _, id := range pending {
		add(id)
	}
	n.Marks = p.appendOwnMark(n.Marks, s)
}

// nextPosition returns a position after those of all staged records. There must be a staging log.
func (p *Partition) nextPosition() entry.Position {
	return entry.Position{Epoch: p.LeaderEpoch(), Offset: p.staging.Load().log.End()}
}

// awaitCancellations waits until this partition has propagated its cancellations of the hashed IDs.
// A unique queue would otherwise drop the new job as a duplicate of one that is then cancelled.
func (p *Partition) awaitCancellations(ctx context.Context, hashes []uint64, isRelease bool) error {
	if !p.propagatesCutoffs.Load() {
		return nil
	}
	var end batch.Offset
	sorted := slices.Sorted(slices.Values(hashes))
	isAmong := func(hash uint64) bool { _, ok := slices.BinarySearch(sorted, hash); return ok }
	p.mu.Lock()
	for i := len(p.mu.unpropagated) - 1; i >= 0 && end == 0; i-- {
		if u := &p.mu.unpropagated[i]; slices.ContainsFunc(u.cancelsJobs, isAmong) {
			end = u.ack.WaitOffset
		}
	}
	p.mu.Unlock()
	if end == 0 {
		return nil
	}
	if isRelease { // Consumers and a shutdown wait for its commit marker.
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, releaseTimeout)
		defer cancel()
	}
	err := p.awaitOriginals(ctx, dedup.Ends{progress.Staging: end})
	if err == nil {
		err = p.awaitPropagated(ctx, end)
	}
	if err != nil && isRelease {
		return fmt.Errorf("%w: a cancellation in partition %s has not reached the other partitions yet; "+
			"retry the marker", ErrReleasing, p.Name())
	}
	return err
}

// lookUpJobs is lockAndLookUp and planVoiding. A reader of the trail waits for release.
func (p *Partition) lookUpJobs(
	ctx context.Context, b batch.Batch, st *appendState,
) (release func(), err error) {
	if !st.voiding.isOn {
		return p.lockAndLookUp(ctx, b, st)
	}
	leave := p.trail.enter()
	unlock, err := p.lockAndLookUp(ctx, b, st)
	release = func() { unlock(); leave() }
	if err == nil {
		err = p.planVoiding(st)
	}
	if err != nil {
		release()
		return func() {}, err
	}
	return release, nil
}

// planVoiding completes st.voiding after the lookups, and prepares the trail for the batch.
func (p *Partition) planVoiding(st *appendState) error {
	v, n := &st.voiding, &st.scheduleIDs
	if !v.isOn || st.txnStaged {
		return nil
	}
	s := p.scheduleWithQueues()
	v.here, v.elsewhere = s != nil, len(n.Jobs) > 0
	if v.here || v.elsewhere {
		n.SupersedeJobs()
	}
	if v.here {
		n.Marks, v.unpinned = p.appendOwnMark(n.Marks, s), s.FindUnpinned(n.All())
	}
	return p.storeMarks(n.Marks)
}

// findVoidsLocked is findVoids for a batch that is built under mu.
func (st *appendState) findVoidsLocked(s *timer.Schedule) staging.FindVoids {
	if !st.voiding.here {
		return st.findVoids(nil)
	}
	return st.findVoids(func(id []byte) bool {
		id = batch.WithoutQuotes(id)
		return s.MayHaveJobBy(st.voiding.unpinned, id, idfilter.HashBytes(id))
	})
}

// findVoids returns staging.Plan.FindVoids. The result of mayHaveJob holds only under mu.
func (st *appendState) findVoids(mayHaveJob func(id []byte) bool) staging.FindVoids {
	if !st.voiding.here && !st.voiding.elsewhere {
		return nil
	}
	return func(id []byte) (v staging.Voids) {
		if st.voiding.here && mayHaveJob(id) {
			v |= staging.VoidsHere
		}
		if len(st.scheduleIDs.Jobs[string(id)]) > 0 {
			v |= staging.VoidsElsewhere
		}
		return v
	}
}

// jobCheck rules out jobs for a batch that is built without mu, during which a delivery may create
// one.
type jobCheck struct {
	s *timer.Schedule
	// isCautious rules out nothing, so that a second attempt cannot fail.
	isCautious bool
	ruledOut   []uint64
	pins       timer.PinVersion // from before the first check
}

func (c *jobCheck) mayHaveJob(id []byte) bool {
	id = batch.WithoutQuotes(id)
	hash := idfilter.HashBytes(id)
	if c.isCautious || c.s.MayHaveJob(id, hash) {
		return true
	}
	c.ruledOut = append(c.ruledOut, hash)
	return false
}

// mayHaveMissedMark reports whether the partition may have forgotten jobs since the lookup for a
// propagated command. The trail of its batch does not cover those.
func (p *Partition) mayHaveMissedMark(s *timer.Schedule, lookup entry.Position) bool {
	if lookup.Epoch != p.LeaderEpoch() {
		lookup.Offset = 0
	}
	return s.HasMarkedSince(lookup.Offset)
}

// holdsLocked reports whether the batch may still be appended.
func (c *jobCheck) holdsLocked() bool { return !c.s.MayHaveGotJob(c.ruledOut, c.pins) }

// withJobCheck calls try, and again if that returns timer.ErrFenced.
func withJobCheck(s *timer.Schedule, try func(*jobCheck) error) error {
	if err := try(&jobCheck{s: s, pins: s.PinVersion()}); !errors.Is(err, timer.ErrFenced) {
		return err
	}
	return try(&jobCheck{s: s, isCautious: true})
}

// fenceLocked announces a batch that this partition has accepted, and that ends at an offset.
func (p *Partition) fenceLocked(end batch.Offset, info *staging.Info) {
	p.overtakeLocked(info.IDHashes)
	p.outdateParentsLocked(info.IDHashes)
	p.fenceScheduleLocked(end, info)
}

// fenceScheduleLocked is fenceLocked for a propagation. That overtakes no declaration, whose lookup
// waits for it.
func (p *Partition) fenceScheduleLocked(end batch.Offset, info *staging.Info) {
	s := p.staging.Load().schedule
	s.Fence(end, info.IDHashes)
	if info.Voids&staging.VoidsHere != 0 {
		s.ExpectCutoffs(end)
	}
}
