package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file looks up, replaces and cancels record IDs in siblings that belong to other Raft groups.
// Siblings are the other partitions of the same topic.

// RemotePartitions calls the leaders of those partitions of a topic that belong to other Raft
// groups. Each call returns within seconds and is safe to retry.
type RemotePartitions interface {
	// Has reports whether a partition belongs to another Raft group, or is not yet known to this node.
	Has(index int32) bool
	// Exists reports whether the topic has other Raft groups.
	Exists() bool
	// Lookup calls Siblings.TryLookup or HandleLookup in the other Raft groups that may have an ID.
	Lookup(ctx context.Context, l *recordid.Lookup) ([]*recordid.LookupResult, error)
	// ForgetDirectory resets the directory of the local Raft group, as after a change of its leader.
	// It does not block.
	ForgetDirectory()
	// ResetDirectories returns when no directory of the topic has an earlier listing of the local
	// Raft group.
	ResetDirectories(ctx context.Context) error
	// ApplyRemote calls Partition.ApplyRemote on each partition that is a key of commands.
	ApplyRemote(ctx context.Context, commands map[int32][]staging.Command) error
	// Adopt calls Partition.Adopt on a partition.
	Adopt(ctx context.Context, index int32, stored [][]byte) error
	// Release calls Partition.ReleaseBefore on the partition that at refers to.
	Release(producer batch.ProducerID, at staging.SupersededRef) error
}

// NewGroupSiblings returns the Siblings for a topic's partitions in one Raft group. Batches always
// lock their IDs, even in a single-partition topic, because another Raft group may learn of added
// partitions first.
func NewGroupSiblings() *Siblings {
	n := NewSiblings()
	_ = n.fastPath.Disable(context.Background()) // cannot block: no batch is in flight yet
	return n
}

// SetRemote provides access to the other Raft groups. It must be called before Set.
func (n *Siblings) SetRemote(remote RemotePartitions) { n.remote.Store(&remote) }

func (n *Siblings) hasRemote() bool {
	remote := n.remote.Load()
	return remote != nil && (*remote).Exists()
}

func (n *Siblings) isRemote(index int32) bool {
	remote := n.remote.Load()
	return remote != nil && (*remote).Has(index)
}

// lockAndLookUpRemote locks the IDs of a batch in this Raft group, and looks them up in the other
// Raft groups. After a lock conflict it unlocks, waits for the other batch and retries. It
// succeeds only when st.previous has ended. No ID remains locked after an error.
func (p *Partition) lockAndLookUpRemote(
	ctx context.Context, b batch.Batch, st *appendState, locks *recordid.Locks, all []recordid.Key,
) ([]*recordid.LookupResult, error) {
	for {
		if !locks.Lock(ctx, p.index, all, p.ended) {
			return nil, p.interruptedError(ctx)
		}
		found, err := p.lookUpRemote(ctx, b, st, recordid.CheckLocks)
		// The connection's previous batch may be waiting, through other batches, for these locks.
		if err == nil && (st.previous == nil || locks.HoldUntil(all, st.previous.done)) {
			return found, nil
		}
		locks.Unlock(all)
		if err == nil {
			st.previous.wait()
		}
		if errors.Is(err, recordid.ErrBusy) {
			_, err = p.lookUpRemote(ctx, b, st, recordid.WaitOnly)
		}
		if err != nil {
			return nil, err
		}
	}
}

// lookUpRemote looks up the IDs of a batch in the topic's other Raft groups, if there are any.
func (p *Partition) lookUpRemote(
	ctx context.Context, b batch.Batch, st *appendState, mode recordid.LockMode,
) ([]*recordid.LookupResult, error) {
	l := &recordid.Lookup{
		LockMode: mode, Header: b[:batch.HeaderBytes], IsTxnStaged: st.txnStaged,
		Scheduled: st.scheduleIDs.Scheduled, Cancelled: st.scheduleIDs.Cancelled,
	}
	if st.messageIDs != nil {
		l.MessageIDs = st.messageIDs.IDs()
	}
	return p.sendLookup(ctx, l)
}

func (p *Partition) sendLookup(
	ctx context.Context, l *recordid.Lookup,
) ([]*recordid.LookupResult, error) {
	n := p.siblings()
	known := len(n.all()) // It is read first, because SetRemote precedes Set.
	remote := n.remote.Load()
	if remote == nil {
		return nil, nil
	}
	if err := p.CheckPartitionCount(known); err != nil {
		return nil, err
	}
	found, err := (*remote).Lookup(ctx, l)
	if err == nil || errors.Is(err, recordid.ErrBusy) || errors.Is(err, ErrMessageIDClaimed) {
		return found, err
	}
	// The remote error is not wrapped. A client would apply an error such as "not leader" to this
	// partition.
	return nil, fmt.Errorf("%w: a batch with schedule IDs or message IDs needs a leader for every partition of topic %s, and one has not responded (%v); retry the batch, and run chronos doctor if this lasts",
		errSiblingLeader, p.topic, err.Error())
}

// mergeLookupResults adds the results from other Raft groups to the results of the local lookup.
func (st *appendState) mergeLookupResults(all []*recordid.LookupResult) {
	if len(all) == 0 {
		return
	}
	n, ids := &st.scheduleIDs, st.scheduleIDs.All()
	for _, f := range all {
		n.Superseded = mergeRefs(n.Superseded, ids, f.Superseded)
		n.InTxn, n.Jobs = mergeRefs(n.InTxn, ids, f.InTxn), mergeRefs(n.Jobs, ids, f.Jobs)
		n.Marks = append(n.Marks, f.Marks...)
		for i, partition := range f.Recurring {
			if uint(i) < uint(len(ids)) {
				n.AddRecurring(ids[i], partition)
			}
		}
		for _, i := range f.Duplicates {
			if st.messageIDs != nil && uint(i) < uint(len(st.messageIDs.IDs())) {
				st.messageIDs.MarkRemote(i)
			}
		}
	}
}

func mergeRefs(
	byID map[string][]staging.SupersededRef, ids []string, more map[int][]staging.SupersededRef,
) map[string][]staging.SupersededRef {
	if byID == nil && len(more) > 0 {
		byID = map[string][]staging.SupersededRef{}
	}
	for i, refs := range more {
		if uint(i) < uint(len(ids)) {
			byID[ids[i]] = slices.SortedFunc(slices.Values(slices.Concat(byID[ids[i]], refs)),
				func(a, b staging.SupersededRef) int { return cmp.Compare(a.Partition, b.Partition) })
		}
	}
	return byID
}

// HandleLookup serves an ID lookup from another Raft group. If a local batch has locked one of the
// IDs, it waits when mayWait is set, and otherwise returns recordid.ErrBusy.
func (n *Siblings) HandleLookup(
	ctx context.Context, l *recordid.Lookup, mayWait bool,
) (*recordid.LookupResult, error) {
	first, err := n.leadership(l)
	if err == nil {
		err = first.storeCount(ctx, len(n.all()))
	}
	if err != nil {
		return nil, err
	}
	// A deposed leader would miss the IDs that its successor has accepted, so a quorum must confirm
	// the leadership before the result is returned.
	readIndex := first.p.group().ReadIndex()
	found := &recordid.LookupResult{}
	if l.Declared != nil {
		found.Continued, err = respondToDeclared(ctx, n.all(), l.Declared)
	} else {
		found, err = n.runLookup(ctx, first, l, mayWait)
	}
	if err != nil || l.LockMode == recordid.WaitOnly {
		return found, err
	}
	return found, first.await(ctx, readIndex)
}

// TryLookup is like HandleLookup, but waits only for the disk's reads. It returns nil if it fails
// or would have to wait. The result counts only if a quorum confirms the leader of term.
func (n *Siblings) TryLookup(l *recordid.Lookup, term raftgroup.Term) *recordid.LookupResult {
	first, err := n.leadership(l)
	if err != nil || raftgroup.Term(first.epoch) != term || !first.p.hasCount(len(n.all())) {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	found, err := n.runLookup(ctx, first, l, false)
	if err != nil || first.p.checkLeader(first.epoch) != nil {
		return nil
	}
	return found
}

// leadership checks that all local partitions can serve a lookup, and returns the first.
func (n *Siblings) leadership(l *recordid.Lookup) (Leadership, error) {
	parts := n.all()
	i := slices.IndexFunc(parts, func(p *Partition) bool { return p != nil })
	if i < 0 || len(l.Header) != batch.HeaderBytes {
		return Leadership{}, fmt.Errorf("%w: no partition of the topic is open on this broker",
			ErrUnknownPartition)
	}
	first := parts[i].InEpoch(parts[i].LeaderEpoch())
	for _, p := range parts {
		// After a regroup the partition may lead again, but with other locks than those of n.
		if p != nil && (p.checkServing(first.epoch) != nil || p.siblings() != n) {
			return first, p.notLeader()
		}
	}
	return first, nil
}

// runLookup checks the locks on the IDs of another Raft group's batch, and then the partitions.
func (n *Siblings) runLookup(
	ctx context.Context, first Leadership, l *recordid.Lookup, mayWait bool,
) (*recordid.LookupResult, error) {
	st := &appendState{cfg: first.p.config.Load(), txnStaged: l.IsTxnStaged}
	st.scheduleIDs.Scheduled, st.scheduleIDs.Cancelled = l.Scheduled, l.Cancelled
	if len(l.MessageIDs) > 0 {
		st.messageIDs = dedup.NewQuery(l.MessageIDs)
	}
	waits := mayWait || l.LockMode == recordid.WaitOnly
	switch {
	case l.LockMode == recordid.IgnoreLocks:
	case n.locks.AwaitFree(ctx, st.allIDs(), waits):
	case waits:
		return nil, ctx.Err()
	default:
		return nil, recordid.ErrBusy
	}
	if l.LockMode == recordid.WaitOnly {
		return &recordid.LookupResult{}, nil
	}
	// Load the partitions again, because some may have been added during the wait for the locks.
	if err := n.lookUp(ctx, batch.Batch(l.Header).ProducerID(), st, n.all(), nil); err != nil {
		return nil, err
	}
	if l.IsTxnStaged {
		findInTxn(l.Header, &st.scheduleIDs, n.all(), nil)
	}
	return st.lookupResult(), nil
}

// lookupResult converts the findings of a lookup into its response. An ID that occurs twice in the
// batch is reported once.
func (st *appendState) lookupResult() *recordid.LookupResult {
	n := &st.scheduleIDs
	f := &recordid.LookupResult{}
	if st.messageIDs != nil {
		f.Duplicates = st.messageIDs.Remote()
	}
	f.Superseded, f.InTxn, f.Jobs = byIndex(n.Superseded, n), byIndex(n.InTxn, n), byIndex(n.Jobs, n)
	f.Recurring, f.Marks = byIndex(n.Recurring, n), n.Marks
	return f
}

// byIndex moves the values of byID to a map by the index of the ID in n.
func byIndex[V any](byID map[string]V, n *recordid.Batch) map[int]V {
	if len(byID) == 0 {
		return nil
	}
	found := make(map[int]V, len(byID))
	for i, id := range n.All() {
		if v, ok := byID[id]; ok {
			found[i] = v
			delete(byID, id)
		}
	}
	return found
}

// propagateRemote sends commands to the partitions in other Raft groups, and waits until they are
// committed there.
func (p *Partition) propagateRemote(propagations []staging.Propagation) error {
	byPartition := map[int32][]staging.Command{}
	for _, prop := range propagations {
		if p.siblings().isRemote(prop.Partition) {
			byPartition[prop.Partition] = append(byPartition[prop.Partition], prop.Command)
		}
	}
	if len(byPartition) == 0 {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if !p.node.Manual {
		// Cancel the RPC when the leadership ends, because the partition cannot become a follower
		// (Follow) during a propagation. The goroutine also ends when this function returns.
		go func() {
			_, _ = p.await(ctx.Done(), func() bool { return false })
			cancel()
		}()
	}
	epoch := p.LeaderEpoch()
	err := (*p.siblings().remote.Load()).ApplyRemote(ctx, byPartition)
	return cmp.Or(p.checkLeader(epoch), p.remoteError(err))
}

func (p *Partition) releaseRemote(producer batch.ProducerID, at staging.SupersededRef) error {
	return p.remoteError((*p.siblings().remote.Load()).Release(producer, at))
}

// remoteError turns any error from another Raft group into a transient error.
func (p *Partition) remoteError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: another partition of topic %s is unavailable: %v", ErrStorage, p.topic,
		err.Error())
}

// ApplyRemote appends the cancellations and replacements that a partition in another Raft group
// propagates, and waits until they are committed.
func (p *Partition) ApplyRemote(ctx context.Context, commands []staging.Command) error {
	epoch := p.LeaderEpoch()
	for i := range commands {
		if c := &commands[i]; !c.Op.IsPropagated() && !c.Op.VoidsByID() ||
			len(c.ID) > staging.CommandIDMax {
			return fmt.Errorf("%w: command %d is not a valid propagated cancellation or replacement",
				batch.ErrInvalid, i)
		}
	}
	if p.staging.Load() == nil {
		// There is nothing to cancel. Either the record that the sender saw was truncated, or this node
		// is a deposed leader.
		return p.InEpoch(epoch).Confirm(ctx)
	}
	end, err := p.appendPropagated(commands)
	if err == nil {
		err = p.awaitStagingDurable(end, ctx.Done())
	}
	return cmp.Or(err, p.checkLeader(epoch))
}

// ReleaseBefore releases (makes effective) the batches that a committing transaction has staged
// here before at.Before, and waits until they are committed. A partition in another Raft group
// calls it before it releases a later batch with the same schedule ID.
func (p *Partition) ReleaseBefore(
	ctx context.Context, producer batch.ProducerID, at staging.SupersededRef,
) error {
	l := p.InEpoch(p.LeaderEpoch())
	if err := p.releaseBefore(producer, at.Before, p.node.Clock.Elapsed(), ctx.Done()); err != nil {
		return err
	}
	return l.Confirm(ctx)
}
