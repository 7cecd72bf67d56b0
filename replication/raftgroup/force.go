package raftgroup

import (
	"encoding/binary"
	"errors"
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
)

// A forced recovery restarts a Raft group that has lost its quorum, in a new term T. It has two
// steps on each surviving member. Suspend sets the member's condition to StaleDisk in term T-1, so
// that its logs stop changing. Force installs a Raft snapshot in term T with one survivor as the
// only voter. The stored term shows which steps are done, so both are idempotent.
//
// Both methods must be called on the Raft goroutine. They return ErrBusy until their write is
// durable.
//
// A mark is a Raft entry that holds the new end offsets of some partitions, but not their batches.
// A position is a partition's end offsets plus its bounds, such as the log start offset.

// countSkipped is the number of Raft log offsets that a forced snapshot occupies. Peers remember
// the length of the log before the disk was restored, and would otherwise report it as stale again.
const countSkipped = 1 << 30

// marksSkipped moves the new leader's Raft index beyond that of every other surviving member. Such
// a member may have more marks than the leader, such as marks that add no records. If it was not
// forced, it would mistake them for the leader's.
const marksSkipped = 1 << 16

// endUnknown is the end of a partition that is offline while the Raft log is lost too. If its files
// return, they count as too short, and another recovery adopts them. With an end of 0, they would
// be truncated.
const endUnknown = 1 << 50

// ErrSuperseded means that a member is already in a later term than a recovery has planned for.
var ErrSuperseded = errors.New("superseded by another recovery")

// ForceOptions describes the outcome that a forced recovery has chosen.
type ForceOptions struct {
	Term Term
	// Leader becomes the only voter, and all its marks count as committed. The logs of every other
	// member that is forced must be prefixes of the leader's.
	Leader MemberID
	// Unopened lists the partitions whose files are missing or corrupt.
	Unopened []PartitionID
	// Amend, if not nil, may append to the logs and update the new snapshot's positions to match.
	Amend func(positions map[PartitionID]Position) error
}

// Suspend durably stops this member from participating until Force is called with term. A corrupt
// member stores no records anyway, and keeps its condition.
func (g *Group) Suspend(term Term) error {
	switch {
	case g.marks.term >= term:
		return ErrSuperseded
	case g.health.fault == Corrupt:
		return nil
	case !g.isIdle():
		return ErrBusy
	case g.isSuspendedFor(term):
		return nil
	}
	r := g.newRecord()
	r.term, r.vote, r.fault = term-1, 0, StaleDisk
	if err := g.writeAhead(r); err != nil {
		return raftLogError(err)
	}
	g.resign("a forced recovery has started")
	g.marks.term, g.marks.vote, g.health.fault, g.fetch = r.term, 0, StaleDisk, nil
	g.o.Logger.Warn("this member is suspended for a forced recovery; if the recovery is interrupted," +
		" run chronos cluster recover again")
	return g.restartAfterWrite()
}

func (g *Group) isSuspendedFor(term Term) bool {
	return g.marks.term == term-1 && g.health.fault == StaleDisk
}

// Force applies the decision of a recovery. It does nothing on a member that has applied it before,
// or that has joined the group since.
func (g *Group) Force(f ForceOptions) error {
	switch l := &g.marks; {
	case l.term == f.Term && g.write != nil:
		return ErrBusy
	case l.term >= f.Term,
		f.Leader != g.o.ID && !g.isSuspendedFor(f.Term) && g.health.fault != Corrupt:
		return nil
	}
	g.resign("a forced recovery has started")
	if !g.isIdle() || g.replicas.follow {
		return ErrBusy
	}
	s := g.forcedSnapshot(f)
	if f.Amend != nil {
		if err := f.Amend(s.positions); err != nil {
			return err
		}
	}
	for id := range s.positions {
		if r := g.onlineReplica(id); r != nil {
			if err := flush(r); err != nil {
				return err
			}
		}
	}
	// A follower may be in the middle of a snapshot transfer, which resumes with the new leader.
	return g.writeForcedSnapshot(s, f.Term, f.Leader != g.o.ID && g.copying > 0)
}

// forcedSnapshot returns the snapshot that replaces all marks. A follower's snapshot is older than
// any mark of the leader, so the follower starts a snapshot transfer from its own end offsets.
func (g *Group) forcedSnapshot(f ForceOptions) *RaftSnapshot {
	s := initialSnapshot([]MemberID{f.Leader})
	s.positions = g.storedPositions(g.marks.last())
	if f.Leader != g.o.ID {
		s.members = &pb.ConfState{Voters: s.members.Voters, Learners: []uint64{uint64(g.o.ID)}}
		return s
	}
	for _, id := range f.Unopened {
		if g.copying == lostLogCopying {
			s.positions[id] = Position{Ends: Ends{endUnknown, endUnknown}}
		}
	}
	s.index = g.marks.last() + marksSkipped
	s.terms = []termStart{{f.Term, s.index}}
	return s
}

// writeForcedSnapshot replaces all marks with s and clears every condition that kept this member
// from participating. A torn-write restriction ends by itself, because the other voters are
// removed.
func (g *Group) writeForcedSnapshot(s *RaftSnapshot, term Term, isCopying bool) error {
	r := g.newRecord()
	r.base, r.keep, r.commit, r.durable = s, 0, s.index, s.index
	r.term, r.vote, r.fault, r.copying = term, 0, Healthy, 0
	if isCopying {
		r.copying = s.index
	}
	start := g.raftLog.End()
	if err := g.raftLog.writeSkipping(r); err != nil {
		return raftLogError(err)
	}
	g.raftLog.participant.Dirty()
	g.write = &readyWrite{
		isWritten: true, syncs: true, targets: []syncTarget{{log: g.raftLog.Log, end: g.raftLog.End()}},
		onDurable: func() error { return g.trimRaftLog(start) },
	}
	g.marks.resetTo(s)
	g.marks.term, g.marks.vote = term, 0
	g.durable, g.durableCommit, g.copying, g.fetch = s.index, s.index, r.copying, nil
	g.health.fault, g.health.abstainsUntil, g.barrier = Healthy, 0, startupBarrier{}
	g.tiebreak = tiebreak{allowedAt: g.now + silenceTicks}
	for _, p := range g.peers {
		p.applied, p.votesFrom = 0, 0
	}
	g.replicas = newReplicaWork()
	g.replicas.truncateAll = !isCopying
	g.replicas.queueAllCommits(s)
	g.o.Logger.Warn("a forced recovery has restarted this replica group",
		zap.Any("voters", s.voters()),
		zap.Uint64("term", uint64(term)))
	return g.restartAfterWrite()
}

// restartAfterWrite ends a step of a forced recovery. It restarts Raft and returns ErrBusy, because
// the write is not durable yet.
func (g *Group) restartAfterWrite() error {
	if invariant.Enabled {
		g.checked.allowForcedRecovery()
	}
	g.mailbox.signal()
	g.failed = g.restartRaft()
	if g.failed != nil {
		return g.failed
	}
	return ErrBusy
}

// writeSkipping appends a record in a batch that spans countSkipped offsets, like a compacted
// batch.
func (l *raftLog) writeSkipping(r *record) error {
	const lastOffsetDeltaAt = 23 // in the header of a Kafka record batch
	builder := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: batch.NoTimestamp}.NoProducer())
	err := builder.Append(batch.RecordFields{TimestampMs: batch.NoTimestamp, Value: r.appendTo(nil)})
	var b batch.Batch
	if err == nil {
		b, err = builder.Build(nil)
	}
	if err != nil {
		return fmt.Errorf("encode a Raft log record: %w", err)
	}
	binary.BigEndian.PutUint32(b[lastOffsetDeltaAt:], countSkipped-1)
	b.SealCRC()
	_, _, err = l.Append(b, 0)
	return err
}
