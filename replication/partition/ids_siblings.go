package partition

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file makes schedule IDs and message IDs apply to a whole topic. Siblings are the other
// partitions of the same topic. Propagation sends a batch's cancellations and replacements to the
// topic's other partitions.

// lockAndLookUp locks the schedule IDs and message IDs of a batch, and looks them up in the topic's
// other partitions. Those partitions cannot accept the IDs until release is called. The call may
// block and read the disk, so the caller must not hold a lock or memory that another batch could
// wait for.
func (p *Partition) lockAndLookUp(
	ctx context.Context, b batch.Batch, st *appendState,
) (release func(), err error) {
	release = func() {}
	all := st.allIDs()
	if len(all) == 0 {
		return release, nil
	}
	if err := p.awaitDetached(ctx, st); err != nil {
		return release, err
	}
	var remote []*recordid.LookupResult
	if n := p.siblings(); n.all() != nil {
		lookUp := func(ctx context.Context) ([]*recordid.LookupResult, error) {
			return p.lockAndLookUpRemote(ctx, b, st, n.locks, all)
		}
		leave := n.batches.enter()
		if remote, err = p.awaitSiblingLeaders(ctx, st, lookUp); err != nil {
			leave()
			return release, err
		}
		release = func() { n.unlock(all); leave() }
		// Load the partitions again, because some may have been added during the wait for the locks.
		err = p.lookUpInSiblings(ctx, b.ProducerID(), st, p.siblings().all())
	}
	if st.txnStaged {
		p.findIDsInTxn(b, &st.scheduleIDs)
	}
	st.mergeLookupResults(remote)
	if err == nil {
		err = p.findUnmatched(st)
	}
	if err == nil && !st.isRelease {
		err = p.findRecurringHere(ctx, &st.scheduleIDs)
	}
	if err != nil {
		release()
		return func() {}, err
	}
	return release, nil
}

// allIDs returns the keys of a batch's scheduled IDs, cancelled IDs and message IDs, in that order.
func (st *appendState) allIDs() []recordid.Key {
	if st.keys == nil {
		st.keys = recordid.Hashes(st.scheduleIDs.All())
		if st.messageIDs != nil {
			st.keys = append(st.keys, st.messageIDs.Hashes()...)
		}
	}
	return st.keys
}

// candidates returns the IDs of a batch that a local partition may have. messageIDs has indexes in
// st.messageIDs.
func (n *Siblings) candidates(st *appendState) (scheduleIDs []string, messageIDs []int) {
	all := st.scheduleIDs.All()
	for _, i := range n.currentSummary().Candidates(st.allIDs()) {
		if i >= len(all) {
			messageIDs = append(messageIDs, i-len(all))
		} else { // Before a transaction's commit, the lookup only serves the warnings.
			scheduleIDs = append(scheduleIDs, all[i])
		}
	}
	return scheduleIDs, messageIDs
}

// lookUpInSiblings looks up the IDs of a batch in the topic's other local partitions.
func (p *Partition) lookUpInSiblings(
	ctx context.Context, producer batch.ProducerID, st *appendState, others []*Partition,
) error {
	return p.siblings().lookUp(ctx, producer, st, others, p)
}

// lookUp looks up the IDs of a batch in all of others except p. p is nil if the request comes from
// another Raft group.
func (n *Siblings) lookUp(
	ctx context.Context, producer batch.ProducerID, st *appendState, others []*Partition, p *Partition,
) error {
	if err := n.checkAllOpen(others); err != nil {
		return err
	}
	scheduled, messageIDs := n.candidates(st)
	hashes, voiding := recordid.Hashes(scheduled), st.scheduleIDs.All()
	// The keys begin with those of the scheduled IDs, and the cancelled ones follow.
	keys := st.allIDs()[:len(st.scheduleIDs.Scheduled)+len(st.scheduleIDs.Cancelled)]
	newKeys := keys[:len(st.scheduleIDs.Scheduled)]
	for _, q := range others {
		if q == nil || q == p {
			continue
		}
		if err := q.awaitDetached(ctx, st); err != nil {
			return err
		}
		pending, err := q.findScheduleIDs(ctx, scheduled, hashes, st)
		if err != nil {
			return err
		}
		if len(voiding) > 0 {
			q.findJobs(voiding, keys, pending, &st.scheduleIDs)
		}
		if len(newKeys) > 0 && !st.txnStaged {
			if err := q.awaitCancellations(ctx, newKeys, st.isRelease); err != nil {
				return err
			}
		}
		if len(messageIDs) > 0 {
			if err := q.findMessageIDs(ctx, producer, st, messageIDs); err != nil {
				return err
			}
		}
	}
	err := findRecurringIn(ctx, others, &st.scheduleIDs)
	// The findings in a partition that has gone offline meanwhile may be incomplete.
	return cmp.Or(n.checkAllOpen(others), err)
}

// findScheduleIDs adds to st the IDs that may have a pending record in this partition, and returns
// them. st belongs to a batch for another partition.
func (p *Partition) findScheduleIDs(
	ctx context.Context, ids []string, hashes []uint64, st *appendState,
) (found []string, _ error) {
	s, n := p.staging.Load(), &st.scheduleIDs
	if s == nil || len(ids) == 0 {
		return nil, nil
	}
	// A release always guesses, because consumers and a shutdown wait for its commit marker. So
	// does a transaction's batch without cancellations, which can only miss a warning.
	neverWaits := st.isRelease || st.txnStaged && len(n.Cancelled) == 0
	if !neverWaits && !s.schedule.MayGuess(len(ids)) {
		// If this partition closes instead, the lookup reports every ID, which is safe.
		if err := p.AwaitSchedule(ctx); err != nil && !p.closed.Load() {
			return nil, err
		}
	}
	var before entry.Position
	err := s.schedule.EachPendingID(ids, hashes, func(i int) {
		found = append(found, ids[i])
		if n.Superseded == nil {
			n.Superseded = map[string][]staging.SupersededRef{}
		}
		if before == (entry.Position{}) {
			before = p.nextPosition()
		}
		here := staging.SupersededRef{Partition: p.index, Before: before}
		n.Superseded[ids[i]] = recordid.AppendRef(n.Superseded[ids[i]], here)
	})
	if err != nil {
		return nil, p.lookupError(err)
	}
	return found, p.awaitReplaced(ctx, found, st)
}

// findMessageIDs finds the message IDs of another partition's batch that this partition already
// has. A duplicate may be dropped only after its original is committed and propagated, so the
// function waits for both.
func (p *Partition) findMessageIDs(
	ctx context.Context, producer batch.ProducerID, st *appendState, indexes []int,
) error {
	ttlMs := st.cfg.DedupTTLMs
	res, err := p.ids.LookupRemote(st.messageIDs, indexes, producer,
		p.nowFor(ttlMs), ttlMs)
	if err != nil {
		return p.lookupError(err)
	}
	if res.Claimed != "" {
		return p.claimedError(res.Claimed)
	}
	if err := p.awaitOriginals(ctx, res.Originals); err != nil {
		return err
	}
	return p.awaitPropagated(ctx, res.Originals[progress.Staging])
}

// claimedError rejects a message ID that belongs to an open transaction.
func (p *Partition) claimedError(id string) error {
	return fmt.Errorf("%w: %q in partition %s; retry the batch until that transaction has ended",
		ErrMessageIDClaimed, id, p.Name())
}

// awaitOriginals waits until both logs are committed up to ends.
func (p *Partition) awaitOriginals(ctx context.Context, ends dedup.Ends) error {
	for i, end := range ends {
		kind := progress.LogKind(i)
		if end == 0 || int64(end) <= p.hw[kind].Load() {
			continue
		}
		durable, err := p.awaitDurable(kind, p.logOf(kind), end, ctx.Done())
		if err != nil {
			return err
		}
		if !durable {
			return p.interruptedError(ctx)
		}
	}
	return nil
}

// findUnmatched finds the cancelled IDs that match no record and no job in any partition.
func (p *Partition) findUnmatched(st *appendState) error {
	n := &st.scheduleIDs
	if len(n.Cancelled) == 0 {
		return nil
	}
	known := map[string]bool{}
	for _, id := range n.Scheduled {
		known[id] = true
	}
	if s := p.staging.Load(); s != nil {
		err := s.schedule.EachPendingID(n.Cancelled, recordid.Hashes(n.Cancelled), func(i int) {
			known[n.Cancelled[i]] = true
		})
		if err != nil {
			return p.lookupError(err)
		}
	}
	s := p.scheduleWithQueues()
	// Without a queue, a delivered record is no job yet. The cancellation still reaches it as one.
	hasQueue := st.voiding.isOn && (s == nil || s.HasGroups())
	for _, id := range n.Cancelled {
		_, inTxn := n.InTxn[id]
		mayHaveJob := hasQueue &&
			(len(n.Jobs[id]) > 0 || s != nil && s.MayHaveJob([]byte(id), staging.HashIDString(id)))
		if !inTxn && !known[id] && len(n.Superseded[id]) == 0 && !mayHaveJob {
			n.Unmatched = append(n.Unmatched, id)
		}
	}
	return nil
}

// Siblings connects the partitions of a topic. Clients may send records with the same schedule ID
// or message ID to different partitions, so each partition must be able to lock an ID and look it
// up in the others.
//
// A single node has one Siblings for each topic. A cluster has one for each topic and Raft group,
// which reaches the other Raft groups through RemotePartitions.
type Siblings struct {
	locks   *recordid.Locks
	batches batchRounds // those that have or await locks
	// parts holds the topic's partitions by index, with nil for a partition that could not be opened.
	// It is set before any of them is served. A single-partition topic does not need it.
	parts    atomic.Pointer[[]*Partition]
	fastPath *recordid.FastPath
	summary  atomic.Pointer[siblingSummary] // nil until the next lookup
	// remote reaches the partitions in other Raft groups, which are nil in parts. It is nil on a
	// single node.
	remote atomic.Pointer[RemotePartitions]
	outage outage
	// changing is a semaphore that serializes pausing, resuming and adding partitions, so that a new
	// partition cannot miss a pause. It is acquired before the manager's admin lock, and may be held
	// while the disk is full.
	changing chan struct{}
}

// NewSiblings returns the Siblings of a topic. The caller opens the partitions and then calls Set.
func NewSiblings() *Siblings {
	return &Siblings{
		locks: recordid.NewLocks(), fastPath: recordid.NewFastPath(), changing: make(chan struct{}, 1),
	}
}

// Set installs the partitions by index, with nil for a partition that could not be opened.
func (n *Siblings) Set(parts []*Partition) { n.parts.Store(&parts) }

// Hold prevents other callers from pausing or resuming the topic, or adding partitions, until
// release is called.
func (n *Siblings) Hold(ctx context.Context) (release func(), err error) {
	select {
	case n.changing <- struct{}{}:
		return func() { <-n.changing }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for another change of the topic: %w", ctx.Err())
	}
}

// TryHold is the non-blocking form of Hold.
func (n *Siblings) TryHold() (release func(), ok bool) {
	select {
	case n.changing <- struct{}{}:
		return func() { <-n.changing }, true
	default:
		return nil, false
	}
}

// DisableFastPath makes all later batches lock their IDs, and waits for the batches in flight that
// did not. It must be called, under Hold, before a second partition is added.
func (n *Siblings) DisableFastPath(ctx context.Context) error { return n.fastPath.Disable(ctx) }

// begin registers a batch in flight with the single-partition fast path. It must be called before
// the batch checks for other partitions. The caller calls end after the append.
func (n *Siblings) begin() (end func()) {
	if n.all() == nil && n.fastPath.Enter() {
		return n.fastPath.Leave
	}
	return func() {}
}

// checkAllOpen returns a transient error while a local partition is offline. If IDs were accepted
// without that partition, it would later deliver records that had been replaced or cancelled.
func (n *Siblings) checkAllOpen(parts []*Partition) error {
	for i, q := range parts {
		if q == nil && !n.isRemote(int32(i)) || q != nil && q.closed.Load() {
			return siblingOfflineError(int32(i))
		}
	}
	return nil
}

func siblingOfflineError(index int32) error {
	return fmt.Errorf("%w: schedule IDs and message IDs need every partition of their topic, and "+
		"partition %d is offline; retry when it is back, and run chronos doctor if this lasts",
		ErrSiblingOffline, index)
}

// all returns the topic's partitions, or nil while the single-partition fast path applies.
func (n *Siblings) all() []*Partition {
	if parts := n.parts.Load(); parts != nil && (len(*parts) > 1 || n.fastPath.IsDisabled()) {
		return *parts
	}
	return nil
}
