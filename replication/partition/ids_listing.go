package partition

import (
	"context"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file lists the IDs of a topic's partitions in one Raft group for the topic's directories.
// See "The directory" in cluster/DESIGN.md.

// messageIDsPerPage is the number of message IDs that a listing reads at once.
const messageIDsPerPage = 4096

// EmptyLookup returns a lookup that only checks the leadership and stores the partition count.
func EmptyLookup() *recordid.Lookup {
	return &recordid.Lookup{LockMode: recordid.IgnoreLocks, Header: emptyHeader[:]}
}

var emptyHeader [batch.HeaderBytes]byte

// Remote returns the argument of SetRemote, or nil.
func (n *Siblings) Remote() RemotePartitions {
	if remote := n.remote.Load(); remote != nil {
		return *remote
	}
	return nil
}

// ResetDirectories follows the lowering of the floor to forgotten jobs, which the topic's
// directories may lack. Each operation that begins afterwards stores their cutoffs itself.
func (p *Partition) ResetDirectories(ctx context.Context) error {
	if !p.siblings().hasRemote() {
		return nil
	}
	return p.siblings().Remote().ResetDirectories(ctx)
}

// Listing lists the IDs of the local partitions within one leadership.
type Listing struct {
	Leadership
	n     *Siblings
	parts []*Partition
}

// NewListing fails unless the local partitions lead, and can list their IDs now.
func (n *Siblings) NewListing() (*Listing, error) {
	first, err := n.leadership(EmptyLookup())
	if err != nil {
		return nil, err
	}
	if err := n.checkAllOpen(n.all()); err != nil {
		return nil, err
	}
	l := &Listing{Leadership: first, n: n}
	for _, p := range n.all() {
		if p == nil {
			continue
		}
		l.parts = append(l.parts, p)
		// Each partition is asked, so that all of them prepare at the same time.
		if !p.IsStagingEmpty() && !p.Schedule().CanListIDs(p.LogStart()) {
			err = timer.ErrUnlistable
		}
	}
	return l, err
}

// Count estimates the number of IDs.
func (l *Listing) Count() (ids int64) {
	for _, p := range l.parts {
		ids += idSource{p, false}.CountIDs() + idSource{p, true}.CountIDs()
	}
	return ids
}

// EndRound returns a function that reports whether all batches that have locked IDs so far have
// been appended or rejected.
func (l *Listing) EndRound() (haveLeft func() bool) { return l.n.batches.endRound() }

// Each calls add with every ID that the partitions had before the call, and returns the marks below
// which it has left out the jobs. id is valid only during the call.
func (l *Listing) Each(add func(id []byte) error) (marks []staging.Mark, err error) {
	for _, p := range l.parts {
		if err := p.listMessageIDs(add); err != nil {
			return nil, err
		}
		if p.IsStagingEmpty() {
			continue
		}
		p.mu.Lock()
		unfinished := min(p.resumeOffsetLocked(), p.mu.producerState.TxnStaged.From())
		p.mu.Unlock()
		mark, err := p.Schedule().ListIDs(p.LogStart(), unfinished, add)
		if err != nil {
			return nil, err
		}
		if mark.End > 0 {
			mark.Partition, mark.LogStart = p.index, p.LogStart()
			marks = append(marks, mark)
		}
	}
	// What a partition has reported may be incomplete if it has gone offline meanwhile.
	return marks, l.n.checkAllOpen(l.n.all())
}

func (p *Partition) listMessageIDs(add func(id []byte) error) error {
	for from := ""; ; {
		ids, next, ok := p.ids.ScanIDs(from, messageIDsPerPage)
		if !ok {
			return fmt.Errorf("%w: cannot read the message IDs of partition %s", ErrStorage, p.Name())
		}
		for _, id := range ids {
			if err := add([]byte(id)); err != nil {
				return err
			}
		}
		if from = next; from == "" {
			return nil
		}
	}
}

// LockUnpinned makes the topic's directories learn the IDs that have no pin in this partition. A
// dead letter from elsewhere can bring such an ID. The caller pins them before it calls release.
func (p *Partition) LockUnpinned(ctx context.Context, ids []string) (release func(), err error) {
	if !p.siblings().hasRemote() {
		return func() {}, nil
	}
	st := &appendState{epoch: p.LeaderEpoch(), cfg: p.config.Load(), isRelease: true}
	st.scheduleIDs.Scheduled = slices.DeleteFunc(slices.Clone(ids), func(id string) (isPinned bool) {
		if s := p.Schedule(); s != nil {
			isPinned, _ = s.IsPinned(id) // A needless lookup does no harm.
		}
		return isPinned || len(id) > staging.CommandIDMax
	})
	return p.lockAndLookUp(ctx, emptyHeader[:], st)
}
