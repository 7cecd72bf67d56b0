package group

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// health is what makes a member's Condition.
type health struct {
	lost      Condition // Damaged, Outdated or Out; else Fit
	fullUntil tick
	// unreadableUntil is how long it avoids leadership because a read has failed.
	unreadableUntil tick
	clock           clockVerdict
	// leaderAt is when it last knew of a leader, warnedAt when it last told of bad bytes.
	leaderAt, warnedAt    tick
	abstainsUntil         tick // it asks for no votes
	recallAt              tick // from when on damage that was told is final
	isAside, isDamageTold bool
	isWaitLogged          bool // the wait after a torn write
}

func (g *Group) condition() Condition {
	switch h := &g.health; {
	case h.lost != Fit:
		return h.lost
	case g.copying > 0:
		return Copying
	case h.clock == clockOff:
		return ClockOff
	case g.now < h.fullUntil:
		return Full
	case h.isAside, g.torn != nil,
		g.now < h.unreadableUntil && !mutant.On(mutant.UnreadableLeaderStays):
		return Aside
	}
	return Fit
}

// maySend throws away the requests for votes of a member that must not lead. One that had better
// not asks late: it may be the only one whose marks can win, and on full disks somebody has to move
// the logs' starts.
func (g *Group) maySend(m *pb.Message) bool {
	c := g.condition()
	if t := m.GetType(); t != pb.MsgPreVote && t != pb.MsgVote {
		return c < Outdated
	}
	if g.now < g.health.abstainsUntil || g.torn != nil {
		return false
	}
	return c == Fit || c < Copying && g.now-g.health.leaderAt > reluctanceTicks
}

// lose makes a condition final, and says so in one line.
func (g *Group) lose(c Condition, why error) {
	if g.health.lost >= c {
		return
	}
	g.health.lost, g.owesHeader, g.fetch = c, c != Out, nil
	g.checkLeadership()
	switch c {
	case Damaged:
		g.o.Logger.Error("this member's disk is damaged: it votes, and takes and leads nothing until it"+
			" is repaired or rebuilt", zap.Error(why))
	case Outdated:
		g.o.Logger.Error("this member's disk is older than it was, or a recovery was interrupted: it"+
			" takes no part until it is rebuilt, or until chronos cluster recover has run", zap.Error(why))
	default:
		g.o.Logger.Info("this member is out of the group; its data may be deleted", zap.Error(why))
	}
}

// isAlone says that this member is the only voter. Nobody could lead in its place, so damage costs
// one partition, as on a single node.
func (g *Group) isAlone() bool {
	l, isOther := &g.marks, func(id uint64) bool { return MemberID(id) != g.o.ID }
	return slices.Equal(l.applied.voters(), []MemberID{g.o.ID}) &&
		!slices.ContainsFunc(l.applied.members.VotersOutgoing, isOther) &&
		!slices.ContainsFunc(l.behind(l.applied.index), addsVoter)
}

// addsVoter says whether a mark does, or may.
func addsVoter(m *mark) bool {
	change, err := m.change()
	return err != nil || slices.ContainsFunc(change.GetChanges(),
		func(one *pb.ConfChangeSingle) bool { return one.GetType() == pb.ConfChangeAddNode })
}

// recallDamage ends the patience with a partition that is offline, once others can serve it. Until
// they have heard that the change is over, they commit nothing without the one old voter, and a
// damaged member takes no marks.
func (g *Group) recallDamage() {
	h, l := &g.health, &g.marks
	if !h.isDamageTold {
		return
	}
	if l.applied.isJoint() || slices.Equal(l.applied.voters(), []MemberID{g.o.ID}) {
		h.recallAt = g.now + silenceTicks
	}
	if g.now < h.recallAt {
		return
	}
	h.isDamageTold = false
	// The host does not list what it could not open.
	if slices.ContainsFunc(slices.AppendSeq(g.o.Host.Partitions(), maps.Keys(l.newest)),
		func(id PartitionID) bool { return g.o.Host.IsOffline(id) && !g.o.Host.IsDeleted(id) }) {
		g.lose(Damaged, errors.New("a partition went offline while this member had the only copy"))
	}
}

// isLeftOut says that nothing is to be done for a partition, and nothing waited for.
func (g *Group) isLeftOut(id PartitionID) bool {
	return g.o.Host.IsDeleted(id) || g.o.Host.IsOffline(id) && g.isAlone()
}

// isDamage is true for a wrong checksum or structure, and false for a read error.
func isDamage(err error) bool { return errors.Is(err, log.ErrCorrupt) }

// judge takes the error of a step that can be tried again or left out. It returns one that is
// final.
func (g *Group) judge(err error) error {
	switch {
	case err == nil, errors.Is(err, ErrBusy), errors.Is(err, errNoReplica),
		errors.Is(err, errDropped), errors.Is(err, log.ErrOffsetOutOfRange):
	case log.IsReadError(err): // The node logs it.
		g.health.unreadableUntil = g.now + unreadableTicks
	case log.IsTransient(err):
		if g.now >= g.health.fullUntil {
			g.o.Logger.Warn("this member's disk is full, or it has no file handles: it lags, and leads"+
				" only if no other can; make room", zap.Error(err))
		}
		g.health.fullUntil = g.now + fullTicks
	case errors.Is(err, log.ErrFailed):
		return err
	case isDamage(err) && g.isAlone():
		if !g.health.isDamageTold {
			g.o.Logger.Error("the only copy of a partition is damaged: the others go on, and no new member"+
				" gets whole; restore it, or delete its topic", zap.Error(err))
		}
		g.health.isDamageTold, g.health.recallAt = true, g.now+silenceTicks
	case isDamage(err):
		g.lose(Damaged, err)
	case errors.Is(err, log.ErrBadBatch):
		if g.health.warnedAt == 0 || g.now-g.health.warnedAt > stallTicks {
			g.o.Logger.Warn("bytes from the leader are not what it has marked; they are asked for again",
				zap.Error(err))
			g.health.warnedAt = g.now + 1
		}
	default:
		return err
	}
	return nil
}

// judgeOwn is judge for an error of the own log.
func (g *Group) judgeOwn(err error) error { return g.judge(ownError(err)) }

// ownError makes damage of the own log final: a member that cannot write its vote must not vote.
func ownError(err error) error {
	if isDamage(err) {
		return fmt.Errorf("%w: the group's log: %w", log.ErrFailed, err)
	}
	return err
}

// appendTo appends another member's batches, but not into the space that the reserve has freed.
func (g *Group) appendTo(r Replica, kind progress.LogKind, batches []byte, gapsBelow Offset) error {
	if !g.own.hasReserve {
		return fmt.Errorf("%w: there is none for the reserve of the group's log", log.ErrNoSpace)
	}
	return r.Append(kind, batches, gapsBelow)
}

// hear notes what every message says of its sender, and of this member.
func (g *Group) hear(m *Message) {
	g.witnesses.excuse(m.From)
	p := g.peer(m.From)
	p.heardUntil, p.condition, p.count = g.now+silenceTicks, m.Condition, max(p.count, m.Count)
	if own := g.own.FlushedEnd(); m.Seen > own && !mutant.On(mutant.OldDiskTrusted) {
		g.lose(Outdated, fmt.Errorf("member %d has seen %d records of its log, and it has %d", m.From,
			m.Seen, own))
	}
}
