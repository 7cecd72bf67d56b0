package group

import (
	"encoding/binary"
	"errors"
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// A forced recovery to a term T has two steps on each surviving member. Suspend makes the member
// outdated in term T-1, so that its logs no longer change. Force gives it a state in term T in
// which one survivor is the only voter. The term says which steps are done, so both may be
// repeated.
//
// Both methods are for the group's owner. They return ErrBusy until their write is durable.

// countSkipped is how many offsets of the Raft log a forced state takes. Peers remember how long
// the log was before its disk was restored, and would report the member as outdated again.
const countSkipped = 1 << 30

// marksSkipped puts the leader's state beyond the marks of every other survivor. Those may have
// more marks without records, and one that was not forced would take its own for the leader's.
const marksSkipped = 1 << 16

// ErrSuperseded means that a member is already in a later term than a recovery has planned for.
var ErrSuperseded = errors.New("another recovery has come in between")

// Forcing is the decision of a forced recovery.
type Forcing struct {
	Term Term
	// Leader becomes the only voter, and all its marks count as committed. The logs of every other
	// member that is forced must be prefixes of the leader's.
	Leader MemberID
	// Amend, if not nil, may change the positions of the new state, and append to the logs for that.
	Amend func(positions map[PartitionID]Position) error
}

// Suspend stops this member, also through restarts, until it is forced to a term. A damaged member
// stores no records anyway, and keeps its condition.
func (g *Group) Suspend(term Term) error {
	switch {
	case g.marks.term >= term:
		return ErrSuperseded
	case g.health.lost == Damaged:
		return nil
	case !g.isQuiet():
		return ErrBusy
	case g.isSuspendedFor(term):
		return nil
	}
	r := g.newRecord()
	r.term, r.vote, r.lost = term-1, 0, Outdated
	if err := g.writeAhead(r); err != nil {
		return ownError(err)
	}
	g.resign("a forced recovery begins")
	g.marks.term, g.marks.vote, g.health.lost, g.fetch = r.term, 0, Outdated, nil
	g.o.Logger.Warn("this member is suspended for a forced recovery; if the recovery is interrupted," +
		" run chronos cluster recover again")
	return g.restartAfterWrite()
}

func (g *Group) isSuspendedFor(term Term) bool {
	return g.marks.term == term-1 && g.health.lost == Outdated
}

// Force applies the decision of a recovery. It does nothing on a member that has applied it before,
// or that has joined the group since.
func (g *Group) Force(f Forcing) error {
	switch l := &g.marks; {
	case l.term == f.Term && g.round != nil:
		return ErrBusy
	case l.term >= f.Term,
		f.Leader != g.o.ID && !g.isSuspendedFor(f.Term) && g.health.lost != Damaged:
		return nil
	}
	g.resign("a forced recovery begins")
	if !g.isQuiet() || g.replicas.follow {
		return ErrBusy
	}
	s := g.forcedState(f)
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
	// The logs of a follower may be in the middle of a copy, which goes on with the new leader.
	return g.writeForcedState(s, f.Term, f.Leader != g.o.ID && g.copying > 0)
}

// forcedState returns the state that replaces all marks. A follower's state is older than any mark
// of the leader, so the follower asks for a copy, which continues where its logs end.
func (g *Group) forcedState(f Forcing) *State {
	s := firstState([]MemberID{f.Leader})
	s.positions = g.heldPositions(g.marks.last())
	if f.Leader != g.o.ID {
		s.members = &pb.ConfState{Voters: s.members.Voters, Learners: []uint64{uint64(g.o.ID)}}
		return s
	}
	s.index = g.marks.last() + marksSkipped
	s.terms = []termStart{{f.Term, s.index}}
	return s
}

// writeForcedState replaces all marks by a state, and ends every condition that kept this member
// from taking part. The wait after a torn write ends by itself, because the other voters are gone.
func (g *Group) writeForcedState(s *State, term Term, isCopying bool) error {
	r := g.newRecord()
	r.base, r.keep, r.commit, r.whole = s, 0, s.index, s.index
	r.term, r.vote, r.lost, r.copying = term, 0, Fit, 0
	if isCopying {
		r.copying = s.index
	}
	start := g.own.End()
	if err := g.own.writeSkipping(r); err != nil {
		return ownError(err)
	}
	g.own.member.Dirty()
	g.round = &round{
		isWritten: true, syncs: true, owed: []owedEnd{{log: g.own.Log, end: g.own.End()}},
		then: func() error { return g.trimOwnLog(start) },
	}
	g.marks.beginWith(s)
	g.marks.term, g.marks.vote = term, 0
	g.whole, g.durableCommit, g.copying, g.fetch = s.index, s.index, r.copying, nil
	g.health.lost, g.health.abstainsUntil, g.witnesses = Fit, 0, witnesses{}
	g.tiebreak = tiebreak{from: g.now + silenceTicks}
	for _, p := range g.peers {
		p.applied = 0
	}
	g.replicas = newReplicaWork()
	g.replicas.cutAll = !isCopying
	g.replicas.tellAll(s)
	g.o.Logger.Warn("a forced recovery has restarted this group", zap.Any("voters", s.voters()),
		zap.Uint64("term", uint64(term)))
	return g.restartAfterWrite()
}

// restartAfterWrite returns ErrBusy, because the write is not durable yet.
func (g *Group) restartAfterWrite() error {
	g.intake.nudge()
	if g.failed = g.restartRaft(); g.failed != nil {
		return g.failed
	}
	return ErrBusy
}

// writeSkipping appends a record in a batch that spans countSkipped offsets, as a batch does from
// which compaction has removed records.
func (l *ownLog) writeSkipping(r *record) error {
	const lastOffsetDeltaAt = 23 // in the header of a Kafka record batch
	builder := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: batch.NoTimestamp}.NoProducer())
	err := builder.Append(batch.RecordFields{TimestampMs: batch.NoTimestamp, Value: r.appendTo(nil)})
	var b batch.Batch
	if err == nil {
		b, err = builder.Build(nil)
	}
	if err != nil {
		return fmt.Errorf("make a record of the group's log: %w", err)
	}
	if !mutant.On(mutant.RecoveryKeepsCount) {
		binary.BigEndian.PutUint32(b[lastOffsetDeltaAt:], countSkipped-1)
		b.SealCRC()
	}
	_, _, err = l.Append(b, 0)
	return err
}
