package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file finds the records of a batch whose parents were cancelled. See "Chains" in
// timer/DESIGN.md.

// parentCheck is the state of the lookup of a batch's parents.
type parentCheck struct {
	hashes []uint64 // of the successors' IDs, sorted
	// isStale is set if another batch of the partition has used one of the IDs since the lookup
	// began. Partition.mu guards it.
	isStale bool
	orphans map[staging.Successor]bool
}

// watchParents lets later batches make the lookup stale, until stop is called. The batches of one
// partition share the lock of an ID, so a cancellation can come between the lookup and the append.
func (p *Partition) watchParents(st *appendState) (stop func()) {
	check := &parentCheck{isStale: true}
	for _, s := range st.scheduleIDs.Successors {
		check.hashes = append(check.hashes, staging.HashIDString(s.ID))
	}
	slices.Sort(check.hashes)
	st.parents = check
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.parentChecks = append(p.mu.parentChecks, check)
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.mu.parentChecks = slices.DeleteFunc(p.mu.parentChecks,
			func(c *parentCheck) bool { return c == check })
	}
}

// outdateParentsLocked is called with the hashed IDs of each batch that takes effect.
func (p *Partition) outdateParentsLocked(hashes []uint64) {
	for _, check := range p.mu.parentChecks {
		check.isStale = check.isStale || slices.ContainsFunc(hashes, func(hash uint64) bool {
			_, isAmong := slices.BinarySearch(check.hashes, hash)
			return isAmong
		})
	}
}

// outdateAllParentsLocked is called for a cancellation by prefix that ends at a staging offset.
func (p *Partition) outdateAllParentsLocked(end batch.Offset) {
	p.mu.prefixEnd, p.mu.prefixEpoch = end, p.LeaderEpoch()
	for _, check := range p.mu.parentChecks {
		check.isStale = true
	}
}

// prefixWatchesMax bounds the watches of a partition. The loss of one costs a cancellation a round.
const prefixWatchesMax = 16

// prefixWatch tells a cancellation by prefix whether a chain has grown since its last round.
type prefixWatch struct {
	prefix string
	// quietFrom is a position from which the partition has accepted no successor with the prefix.
	quietFrom entry.Position
}

// watchPrefixLocked is called before a cancellation by prefix is appended, and returns quietFrom.
func (p *Partition) watchPrefixLocked(prefix string) entry.Position {
	w, all := prefixWatch{prefix, p.nextPosition()}, p.mu.prefixWatches
	if i := slices.IndexFunc(all, func(w prefixWatch) bool { return w.prefix == prefix }); i >= 0 {
		if all[i].quietFrom.Epoch == w.quietFrom.Epoch { // Otherwise another leader has come between.
			w = all[i]
		}
		all = slices.Delete(all, i, i+1)
	} else if len(all) == prefixWatchesMax {
		all = slices.Delete(all, 0, 1)
	}
	all = append(all, w)
	p.mu.prefixWatches = all
	return w.quietFrom
}

// noteSuccessorsLocked is called before each attempt to append a batch whose parents are known.
func (p *Partition) noteSuccessorsLocked(st *appendState) {
	for i := range p.mu.prefixWatches {
		w := &p.mu.prefixWatches[i]
		if slices.ContainsFunc(st.scheduleIDs.Successors, func(s staging.Successor) bool {
			return strings.HasPrefix(s.ID, w.prefix) && !st.parents.orphans[s]
		}) {
			w.quietFrom = p.nextPosition()
		}
	}
}

// awaitPrefixes waits until the index has the cancellations by prefix, which no fence announces.
func (p *Partition) awaitPrefixes(ctx context.Context) error {
	p.mu.Lock()
	end, epoch := p.mu.prefixEnd, p.mu.prefixEpoch
	p.mu.Unlock()
	if end == 0 || epoch != p.LeaderEpoch() {
		return nil
	}
	if _, applied := p.Schedule().Progress(); applied >= end {
		return nil
	}
	if err := p.awaitTrail(ctx, end); err != nil {
		return err
	}
	return p.UpdateIndex(ctx, "")
}

// lookUpParents asks the parents' partitions for their cutoffs. The caller has the locks of the
// IDs, and lockAndLookUp has waited for the cancellations of the other partitions.
func (p *Partition) lookUpParents(ctx context.Context, b batch.Batch, st *appendState) error {
	p.mu.Lock()
	st.parents.isStale = false
	p.mu.Unlock()
	q := &recordid.Declared{}
	for _, s := range st.scheduleIDs.Successors {
		q.IDs, q.Parents = append(q.IDs, s.ID), append(q.Parents, s.Parent)
	}
	limited, cancel := context.WithTimeout(ctx, declareWaitMax)
	defer cancel()
	st.options.Origin.startCommit()
	var responses []*recordid.Continued
	err := p.awaitIDsPropagated(limited, q.IDs)
	if err == nil {
		responses, err = p.broadcastDeclared(limited, b, q)
	}
	if err != nil && ctx.Err() == nil &&
		(limited.Err() != nil || errors.Is(err, timer.ErrIndexBehind)) {
		return fmt.Errorf("%w: cannot look up the cancelled jobs of topic %s (%v); retry the batch",
			ErrStorage, p.topic, err.Error())
	}
	if err != nil {
		return err
	}
	st.parents.orphans = make(map[staging.Successor]bool, len(q.IDs))
	for i, s := range st.scheduleIDs.Successors {
		isCancelled, isKnown := recordid.IsParentCancelled(responses, i)
		if !isKnown {
			return p.unknownParentError(s.Parent.Partition)
		}
		st.parents.orphans[s] = isCancelled
	}
	return nil
}

func (p *Partition) unknownParentError(index int32) error {
	if n := p.siblings(); n.isRemote(index) || int(index) < len(n.all()) {
		return fmt.Errorf("%w: %s names partition %d of topic %s, which has no leader; retry "+
			"the batch", ErrStorage, batch.HeaderScheduleParent, index, p.topic)
	}
	return &batch.ControlError{Header: batch.HeaderScheduleParent, Reason: fmt.Sprintf(
		"names partition %d, which topic %s lacks; write the job's own partition", index, p.topic)}
}

// addParents adds to a response whether each parent in this partition was cancelled.
func (p *Partition) addParents(
	ctx context.Context, q *recordid.Declared, response *recordid.Continued,
) error {
	for i, parent := range q.Parents {
		if parent.Partition != p.index {
			continue
		}
		if err := p.awaitPrefixes(ctx); err != nil {
			return err
		}
		cutoffs, err := p.Cutoffs([]byte(q.IDs[i]))
		if err != nil {
			return err
		}
		if response.Parents == nil {
			response.Parents = map[int]bool{}
		}
		response.Parents[i] = cutoffs.Cancels(parent.Position)
	}
	return nil
}
