package raftgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// This file creates a member or recovers it at startup. A mark is a Raft entry that holds the new
// end offsets of some partitions, but not their batches. A replica is blank if it cannot rebuild
// its producer state, as after Replica.Reset.

// ErrOtherMember means that the directory holds the Raft log of another member.
var ErrOtherMember = errors.New("the disk belongs to another member")

// Open recovers a member from its Raft log, or creates one. The host's partitions must already be
// open as followers. The first Advance truncates their logs to the last mark and tells them the
// committed offsets.
//
// Open fails on a corrupt Raft log unless Options.SurvivesCorruptLog is set. If partition data is
// missing, Open succeeds and the member is Corrupt.
func Open(o Options) (*Group, error) {
	o.ensureDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	if o.SurvivesCorruptLog {
		return openDespiteCorruption(o)
	}
	return openIntact(o)
}

func openIntact(o Options) (*Group, error) {
	// Check before creating the directory, which would make a single node's disk look like a member's.
	if _, err := o.Log.FS.Stat(o.Dir); errors.Is(err, fs.ErrNotExist) && o.Inherits == nil {
		if err := checkNewMember(&o); err != nil {
			return nil, fmt.Errorf("create the replica group in %s: %w", o.Dir, err)
		}
	}
	return open(o, (*Group).recover)
}

// open opens the Raft log and calls load to initialize the member from it.
func open(o Options, load func(g *Group) error) (*Group, error) {
	g := &Group{o: o, peers: map[MemberID]*peer{}, replicas: newReplicaWork()}
	g.regroup.seal = o.Seal
	g.marks.sendBudget, g.tiebreak.allowedAt = g.sendBudget, silenceTicks
	g.mailbox.wake = task.NewSignal()
	g.mailbox.mu.appended = map[PartitionID]struct{}{}
	own, err := openRaftLog(&o, g.Flushed)
	if err != nil {
		return nil, err
	}
	g.raftLog = own
	if err = load(g); err == nil {
		err = g.loadTornWrite()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open the replica group in %s: %w", o.Dir, err), own.close())
	}
	g.initBarrier()
	g.publish()
	g.mailbox.signal()
	return g, nil
}

func (g *Group) recover() error {
	f, err := g.raftLog.read()
	if err != nil {
		return err
	}
	if f.base == nil && g.o.Inherits != nil {
		return g.inherit()
	}
	if f.base == nil {
		return g.create()
	}
	if f.member != g.o.ID {
		return fmt.Errorf("%w: it holds member %d, but this is member %d; start the broker with its "+
			"original identity or with an empty disk",
			ErrOtherMember, f.member, g.o.ID)
	}
	l := &g.marks
	l.resetTo(f.base)
	for _, m := range f.marks {
		l.add(m)
	}
	l.term, l.vote, g.durableVote = f.term, f.vote, f.previousVote
	g.barrier.awaitsUnknown = true
	g.tiebreak.lacksBatches = f.fault == Corrupt && f.copying > 0
	l.commit = max(l.commit, f.commit)
	g.copying, g.durable = f.copying, l.last()
	for _, c := range f.counts {
		g.peers[c.id] = &peer{count: c.count}
	}
	// A member that has accepted marks without their batches (as a tiebreaker) stays corrupt: its logs
	// may have the right end offsets but other records.
	if f.fault == Corrupt && !g.tiebreak.lacksBatches && g.o.IsVerified {
		f.fault, g.needsHeader = Healthy, true
	}
	if f.fault != Healthy {
		g.setFault(f.fault, errors.New("detected by a previous run"))
	} else if g.copying == 0 { // During a snapshot transfer the logs do not match the marks.
		if err := g.checkReplicas(max(f.durable, f.base.index)); err != nil {
			return err
		}
	}
	g.durableCommit = min(l.commit, f.commit)
	g.openedAt = g.durableCommit
	g.replicas.queueAllCommits(l.applied)
	return g.restartRaft()
}

// create initializes a new member and writes the first record of its Raft log.
func (g *Group) create() error {
	first := initialSnapshot(g.o.InitialVoters)
	if err := checkNewMember(&g.o); err != nil {
		return err
	}
	if g.o.AdoptsAt != 0 {
		first.terms[0].term = g.o.AdoptsAt
		for _, id := range g.o.Host.Partitions() {
			first.positions[id] = g.o.Host.Replica(id).Position()
		}
		g.replicas.queueAllCommits(first)
	}
	g.marks.resetTo(first)
	g.marks.term, g.durableVote.term, g.durable = first.term(), first.term(), first.index
	r := g.newRecord()
	r.base = first
	if err := g.writeAhead(r); err != nil {
		return err
	}
	return g.restartRaft()
}

// FirstState is the state with which all members of a restored Raft group start.
type FirstState struct {
	// Term must be above all leader epochs in the partitions' logs.
	Term             Term
	Voters, Learners []MemberID
	Positions        map[PartitionID]Position
}

// Create durably writes the Raft log of a member whose partitions already have the given positions.
// Open then treats shorter logs as corrupt. o.Dir must not exist. Create uses only the options ID,
// Dir and Log.
func Create(o Options, s FirstState) error {
	o.ensureDefaults()
	first := initialSnapshot(s.Voters)
	first.terms[0].term, first.positions = s.Term, s.Positions
	for _, id := range slices.Sorted(slices.Values(s.Learners)) {
		first.members.Learners = append(first.members.Learners, uint64(id))
	}
	l, err := log.Open(o.Dir, o.Log)
	if err != nil {
		return err
	}
	own := &raftLog{Log: l}
	_, err = own.write(&record{
		base: first, keep: first.index,
		member: o.ID, term: s.Term, commit: first.index, durable: first.index,
	})
	return errors.Join(err, l.Close())
}

// checkNewMember fails if the partitions of a new member already have records, because no mark
// covers them and they would be truncated. With Options.AdoptsAt, records of earlier epochs are
// allowed.
func checkNewMember(o *Options) error {
	for _, id := range o.Host.Partitions() {
		r := o.Host.Replica(id)
		for _, kind := range kinds {
			if r == nil || endsOf(r)[kind] == 0 ||
				o.AdoptsAt != 0 && int64(r.Log(kind).LastEpoch()) < int64(o.AdoptsAt) {
				continue
			}
			return fmt.Errorf("%w: partition %d has records but the Raft log is missing; start with an "+
				"empty disk to rejoin as a new member", log.ErrCorrupt, id)
		}
	}
	return nil
}

// checkReplicas compares the marks with the partitions' logs at startup.
//
// A power failure can preserve any part of an unfinished group commit. Batches without a mark are
// truncated, and marks without their batches are dropped. Corruption of a finished commit looks the
// same, so dropped marks are recorded as a torn write. Marks up to durable are known to have been
// synced and may have been acknowledged, so missing batches there mean corruption.
func (g *Group) checkReplicas(durable Index) error {
	l := &g.marks
	keep, missingErr := g.lastWithBatches()
	if missingErr != nil && keep < durable || errors.Is(missingErr, errUnknownPartition) {
		errors.As(missingErr, &g.health.wrongEpoch)
		g.setFault(Corrupt, missingErr)
		return nil
	}
	if keep = max(keep, l.base.index); keep < l.last() {
		if err := recordTornBatches(g.o.Log.FS, g.o.Dir, l.idOf(l.last())); err != nil {
			return err
		}
		g.o.Logger.Info("dropping Raft entries whose batches were torn by a crash",
			zap.Uint64("from", uint64(keep+1)), zap.Uint64("to", uint64(l.last())))
		l.truncate(keep)
		// The truncation must be durable before other batches are written at the same offsets.
		g.durable, l.commit, g.needsHeader = keep, min(l.commit, keep), true
	}
	if err := g.raiseCommit(); err != nil {
		g.setFault(Corrupt, err)
		return nil
	}
	g.replicas.truncateAll = true
	return nil
}

// errUnknownPartition cannot result from a crash, because the metadata of a partition is durable
// before its first mark. Dropping that mark would truncate the partition when it is known again.
var errUnknownPartition = errors.New("is missing from the metadata")

// lastWithBatches returns the last Raft index up to which the partitions' logs have the batches of
// all marks. The index is valid even with an error: the error then describes the data that is
// missing for the next index.
func (g *Group) lastWithBatches() (Index, error) {
	l := &g.marks
	lacks := func(id PartitionID, want Ends, term Term) error {
		r := g.o.Host.Replica(id)
		switch {
		case g.skipsPartition(id):
			return nil
		case r == nil && !g.o.Host.IsOffline(id):
			return fmt.Errorf("partition %d %w", id, errUnknownPartition)
		case r == nil:
			return fmt.Errorf("partition %d is missing", id)
		case r.IsBlank():
			return fmt.Errorf("partition %d has lost its producer snapshot", id)
		case !endsOf(r).Covers(want):
			return fmt.Errorf("the logs of partition %d end at %d, expected at least %d", id, endsOf(r),
				want)
		}
		return checkEpochs(id, r, want, term)
	}
	for id, at := range l.base.positions {
		if err := lacks(id, at.Ends, l.base.term()); err != nil {
			return l.base.index - 1, err
		}
	}
	for _, m := range l.list {
		for i := range m.deltas {
			if err := lacks(m.deltas[i].partition, m.deltas[i].to, m.term()); err != nil {
				return m.index() - 1, err
			}
		}
	}
	return l.last(), nil
}

// WrongEpochError reports that a log's epoch history has too high a leader epoch at an offset.
// Startup reads the latest epochs from the batches, and no CRC covers that field.
type WrongEpochError struct {
	Partition PartitionID
	Kind      progress.LogKind
	Offset    Offset
}

// Error implements error.
func (e *WrongEpochError) Error() string {
	return fmt.Sprintf("a batch of partition %d at or before offset %d has a corrupt leader epoch",
		e.Partition, e.Offset)
}

// checkEpochs fails if a batch below ends has a leader epoch above term, the term of the mark that
// covers it.
func checkEpochs(id PartitionID, r Replica, ends Ends, term Term) error {
	for _, kind := range kinds {
		if l := r.Log(kind); l != nil && ends[kind] > l.Start() &&
			int64(l.EpochAt(ends[kind]-1)) > int64(term) {
			return &WrongEpochError{id, kind, ends[kind] - 1}
		}
	}
	return nil
}

// raiseCommit advances the commit index to cover the producer snapshots, which contain only
// committed data.
//
// The commit index is synced lazily. Suppose that mark 10 commits, a partition writes a producer
// snapshot and deletes that mark's batches, and a power failure resets the commit index to 8. As
// leader, this member could neither send mark 10 nor offer a Raft snapshot that covers it.
func (g *Group) raiseCommit() error {
	l := &g.marks
	snapshotEnds := map[PartitionID]Ends{}
	for _, id := range g.o.Host.Partitions() {
		if r := g.o.Host.Replica(id); r != nil && !l.base.positions[id].Ends.Covers(r.SnapshotEnds()) {
			snapshotEnds[id] = r.SnapshotEnds()
		}
	}
	for _, m := range l.list {
		for i := range m.deltas {
			s := &m.deltas[i]
			if ends, ok := snapshotEnds[s.partition]; !ok || !s.to.Covers(ends) {
				continue
			}
			delete(snapshotEnds, s.partition)
			l.commit = max(l.commit, m.index())
		}
	}
	for id, ends := range snapshotEnds {
		return fmt.Errorf(
			"the producer snapshot of partition %d covers offsets up to %d, beyond the Raft log", id, ends)
	}
	return nil
}
