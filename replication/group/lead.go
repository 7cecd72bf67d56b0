package group

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/lent"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// leaderState is what a member keeps for being the leader. To be Raft's leader is not to lead yet:
// the partitions do so later, and may stop earlier.
type leaderState struct {
	leads bool
	// term is the last in which the partitions have led. They do so once in a term: what they had
	// appended and lost must not get the same epoch and offset again.
	term Term
	// elected is the last term in which it was Raft's leader.
	elected Term
	// handsOverAt is from when on it may begin another hand-over.
	handsOverAt tick
	// unmarked are the partitions that have grown since their last mark, by unmarkedBytes.
	unmarked      []PartitionID
	unmarkedBytes int64
	// movedAt is when a mark was last committed, or there was none that waited.
	movedAt tick
	// change is the newest change of members that it has proposed.
	change termStart
	// commitBefore is the commit index at the tick before: who has that much keeps up.
	commitBefore, commitNow Index
	// lastBefore is the newest mark at the tick before: who has that one is in sync.
	lastBefore Index
	inSync     []MemberID // never changed, only replaced
}

func (g *Group) isLeader() bool { return g.raft.BasicStatus().RaftState == raft.StateLeader }

// isInCharge says that it is the leader and has applied a mark of its own term. Then all marks that
// it had at its election are committed.
func (g *Group) isInCharge() bool {
	s := g.raft.BasicStatus()
	return s.RaftState == raft.StateLeader &&
		(Term(s.GetTerm()) == g.marks.applied.term() || mutant.On(mutant.LeadBeforeCommit))
}

// lead lets the partitions lead if they may, and proposes what there is.
func (g *Group) lead() error {
	g.checkLeadership()
	term, c := Term(g.raft.BasicStatus().GetTerm()), g.condition()
	if !g.isLeader() {
		return nil
	}
	if g.leader.elected != term {
		g.leader.elected, g.leader.movedAt, g.leader.handsOverAt = term, g.now, 0
	}
	switch {
	case c >= Copying, !g.leader.leads && g.leader.term == term && c != ClockOff:
		return g.giveUp() // An election follows, which it may win.
	case !g.isInCharge() && g.awaitsStartingVoters():
		g.leader.movedAt = g.now
		return nil
	case !g.isInCharge() && g.now-g.leader.movedAt > stallTicks:
		// Most have no room for the marks that it was elected with. One of them can lead without those.
		g.health.abstainsUntil = g.now + abstentionTicks
		return g.giveUp()
	case !g.isInCharge():
		return nil
	case !g.leader.leads && c != ClockOff && g.replicas.areCut() && len(g.replicas.untold) == 0 &&
		g.hasIntactQuorum(term):
		if err := g.beginLeading(term); err != nil {
			return err
		}
	}
	g.changeMembers()
	g.propose()
	return nil
}

// giveUp makes a follower of Raft's leader, at the first quiet moment.
func (g *Group) giveUp() error {
	if !g.isQuiet() {
		return nil
	}
	return g.restartRaft()
}

func (g *Group) beginLeading(term Term) error {
	if term > termMax {
		return fmt.Errorf("term %d is beyond Kafka's leader epochs", term)
	}
	g.leader.leads, g.leader.term, g.leader.movedAt = true, term, g.now
	if err := g.o.Host.Lead(batch.LeaderEpoch(term)); err != nil {
		g.resign(err.Error())
		return g.judge(err)
	}
	g.countInSync()
	g.o.Logger.Info("this member leads", zap.Uint64("term", uint64(term)))
	return nil
}

// checkLeadership resigns if the partitions lead and may not any more.
func (g *Group) checkLeadership() {
	if !g.leader.leads {
		return
	}
	s := g.raft.BasicStatus()
	if s.RaftState != raft.StateLeader || Term(s.GetTerm()) != g.leader.term {
		g.resign("its term is over")
	} else if c := g.condition(); c >= ClockOff {
		g.resign("its condition is: " + c.String())
	}
}

// resign ends the partitions' leadership. What they have behind the newest mark will be cut.
func (g *Group) resign(why string) {
	if !g.leader.leads {
		return
	}
	g.o.Host.Resign()
	g.leader = leaderState{term: g.leader.term, elected: g.leader.elected, change: g.leader.change}
	g.replicas.follow, g.replicas.cutAll = true, !mutant.On(mutant.LoserKeepsTail)
	g.endConfirmation(false)
	g.intake.takeGrown(nil)
	g.intake.release(math.MaxInt64)
	g.intake.nudge()
	g.o.Logger.Info("this member leads no more", zap.String("why", why))
}

// resignIfStuck is for a round that does not end. Others will have elected by now.
func (g *Group) resignIfStuck() {
	if g.intake.ticksWaiting() > stallTicks || g.o.Stalls.Stall() > 0 {
		g.resign("its disk takes nothing")
	}
}

// propose makes a mark of the partitions that have grown. Raft drops it while the lead is being
// handed over; then they stay unmarked, and the next turn tries again.
func (g *Group) propose() {
	st := &g.leader
	if !st.leads || g.isChanging() && !mutant.On(mutant.MarksBesideChange) {
		return
	}
	grown, bytes := g.intake.takeGrown(st.unmarked)
	slices.Sort(grown)
	st.unmarked, st.unmarkedBytes = slices.Compact(grown), st.unmarkedBytes+bytes
	if len(st.unmarked) == 0 {
		return
	}
	steps := g.stepsOf(st.unmarked)
	if g.intake.hasDamage() && !mutant.On(mutant.BrokenMarked) {
		return // The bounds may be those of a partition that has gone offline. The next turn judges it.
	}
	if len(steps) == 0 { // The mark before has caught what they had appended.
		g.intake.release(st.unmarkedBytes)
	} else if g.raft.Propose(encodeMark(steps, st.unmarkedBytes)) != nil {
		return
	}
	st.unmarked, st.unmarkedBytes = st.unmarked[:0], 0
}

// stepsOf returns how far partitions have come since the newest mark.
func (g *Group) stepsOf(partitions []PartitionID) []step {
	steps := make([]step, 0, len(partitions))
	for _, id := range partitions {
		r := g.o.Host.Replica(id)
		if r == nil || g.isLeftOut(id) {
			continue
		}
		before, now := g.marks.newest[id], r.Position()
		if mutant.On(mutant.PairTorn) && now.Ends[progress.Visible] > before.Ends[progress.Visible] {
			now.Ends[progress.Staging] = before.Ends[progress.Staging]
			g.Grown(id, 0)
		}
		s := step{partition: id, from: before.Ends, to: now.Ends}
		if now.Bounds != before.Bounds {
			s.bounds = now.Bounds
		}
		if s.from != s.to || s.bounds != "" {
			steps = append(steps, s)
		}
	}
	return steps
}

// applied takes note of a mark that was committed.
func (g *Group) applied(m *mark) {
	g.leader.movedAt = g.now
	if g.leader.leads && m.term() == g.leader.term {
		g.intake.release(m.bytes)
	}
	if m.members != nil && g.leader.leads {
		g.countInSync() // Else new voters would count as behind until the next tick.
	}
	if m.members != nil && m.index() > g.openedAt {
		s := g.marks.applied
		g.o.Logger.Info("the group has other members", zap.Any("voters", s.voters()),
			zap.Any("learners", s.learners()), zap.Bool("joint", s.isJoint()))
	}
}

// tickLeader looks at what time does to a leader.
func (g *Group) tickLeader() {
	st := &g.leader
	st.commitBefore, st.commitNow = st.commitNow, g.marks.commit
	if g.marks.applied.index == g.marks.last() && len(st.unmarked) == 0 {
		st.movedAt = g.now
	}
	if g.now-st.movedAt > stallTicks && !mutant.On(mutant.StalledLeaderStays) {
		// Most answer, and take nothing. Nobody shall wait for that: jobs that do hold up other groups.
		g.resign("nothing gets committed")
	}
	if !g.isLeader() {
		return
	}
	if g.condition() != Fit {
		g.handOver(g.heirs(g.o.ID))
	} else if g.o.Prefers {
		g.returnLead()
	}
	if st.leads {
		g.countInSync()
	}
	st.lastBefore = g.marks.last()
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		// Who was told to copy may have died, and nobody says so. Raft would send it nothing more.
		isOver := p.State == tracker.StateSnapshot && g.now >= g.peer(MemberID(id)).copiesUntil
		if isOver && !mutant.On(mutant.CopyUnreported) {
			g.raft.ReportSnapshot(id, raft.SnapshotFailure)
		}
	})
}

// handOver gives the lead to the first of some voters that is fit and keeps up, if there is one.
// After one that has failed, marks get through: an heir that hears nothing then keeps up no more.
func (g *Group) handOver(voters []MemberID) (found bool) {
	i := slices.IndexFunc(voters, func(id MemberID) bool {
		return id != g.o.ID && g.keepsUp(id) && g.peer(id).condition == Fit
	})
	if i >= 0 && g.now >= g.leader.handsOverAt {
		g.leader.handsOverAt = g.now + handOverTicks
		g.raft.TransferLeader(uint64(voters[i]))
	}
	return i >= 0
}

// keepsUp says whether a member is there and has nearly all marks.
func (g *Group) keepsUp(id MemberID) (ok bool) {
	if id == g.o.ID {
		return true
	}
	if p := g.peer(id); !p.isHere(g.now) || p.condition >= Copying {
		return false
	}
	g.raft.WithProgress(func(other uint64, _ raft.ProgressType, p tracker.Progress) {
		if MemberID(other) == id {
			ok = p.State == tracker.StateReplicate && Index(p.Match) >= g.leader.commitBefore
		}
	})
	return ok
}

// countInSync finds out who is. What is committed is enough: under steady load, followers that
// answer after a tick never have the newest mark.
func (g *Group) countInSync() {
	enough := max(min(g.leader.lastBefore, g.marks.commit), 1)
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if MemberID(id) == g.o.ID {
			return
		}
		switch other := g.peer(MemberID(id)); {
		case Index(p.Match) >= enough:
			other.inSyncUntil = g.now + LagTicks
		case (!other.isHere(g.now) || other.condition == Aside) && !mutant.On(mutant.ReturnerInSync):
			other.inSyncUntil = 0 // The grace is for a slow follower, not for one that has been away.
		}
	})
	g.leader.inSync = slices.DeleteFunc(g.marks.applied.voters(), func(id MemberID) bool {
		p := g.peers[id]
		return id != g.o.ID &&
			(p == nil || !p.isHere(g.now) || p.condition >= Copying || g.now >= p.inSyncUntil)
	})
}

// isLeaders says whether only a leader sends such a message. It need not wait for the leader's own
// disk: the leader counts itself as any follower, when it has synced.
func isLeaders(m *pb.Message) bool {
	t := m.GetType()
	return t == pb.MsgApp || t == pb.MsgHeartbeat || t == pb.MsgSnap
}

// sendAsLeader sends those messages, each mark with its bytes.
func (g *Group) sendAsLeader(messages []*pb.Message) error {
	var read map[Index]readMark // Followers that keep up get the same ones.
	defer func() {
		for _, one := range read {
			one.loan.Return()
		}
	}()
	for _, m := range messages {
		to := MemberID(m.GetTo())
		if !isLeaders(m) || !g.isLeader() || Term(m.GetTerm()) != g.marks.term {
			continue
		}
		switch p := g.peer(to); {
		case m.GetType() == pb.MsgHeartbeat:
			g.heartbeats.record(m)
		case p.condition >= Damaged:
			g.sendToTiebreaker(m)
			continue
		case m.GetType() == pb.MsgSnap:
			p.copiesUntil = g.now + silenceTicks
		case p.condition == Copying:
			continue
		}
		if read == nil && len(m.GetEntries()) > 0 {
			read = map[Index]readMark{}
		}
		bytes, loans, err := g.bytesOf(m.GetEntries(), read)
		if err == nil {
			g.send(to, &Raft{Message: m, Bytes: bytes}, loans...)
		} else if err := g.judge(err); err != nil {
			return err
		}
	}
	return nil
}

// errDropped means that retention, a compaction or a cleaning has been at the bytes of a mark.
var errDropped = errors.New("the bytes of a mark are not as they were")

// readMark is the bytes of a mark.
type readMark struct {
	bytes MarkBytes
	loan  *lent.Loan
}

// bytesOf returns the bytes of marks, from read or from the logs.
func (g *Group) bytesOf(
	entries []*pb.Entry, read map[Index]readMark,
) (all []MarkBytes, loans []*lent.Loan, err error) {
	all = make([]MarkBytes, len(entries))
	for i, e := range entries {
		index := Index(e.GetIndex())
		one, ok := read[index]
		if !ok {
			if one, err = g.read(g.marks.at(index)); errors.Is(err, errDropped) {
				g.metDropped = true
			}
			if err != nil {
				return nil, nil, err
			}
			read[index] = one
		}
		if all[i] = one.bytes; one.loan != nil {
			loans = append(loans, one.loan)
		}
	}
	return all, loans, nil
}

const (
	// readAheadMin is how much is read of a log at least, in search of a mark's end.
	readAheadMin = 4 << 10
	// readBufferMax bounds the buffer that is allocated on the word of a mark's size. It can grow.
	readBufferMax = 64 << 20
)

func (g *Group) read(m *mark) (readMark, error) {
	if len(m.steps) == 0 {
		return readMark{}, nil
	}
	bytes := make(MarkBytes, len(m.steps))
	size := int(min(m.bytes, readBufferMax))
	buf := lent.Take(size + readAheadMin)[:0]
	loan := lent.Of(buf)
	usual := max(size/len(m.steps), readAheadMin)
	for i := range m.steps {
		s := &m.steps[i]
		if g.o.Host.IsDeleted(s.partition) {
			continue
		}
		r, err := g.replica(s.partition)
		for _, kind := range kinds {
			if err == nil && s.from[kind] < s.to[kind] {
				n := len(buf)
				buf, err = readIntact(buf, r.Log(kind), s.from[kind], s.to[kind], usual)
				bytes[i][kind] = slices.Clip(buf[n:])
			}
		}
		if err != nil {
			return readMark{}, err
		}
	}
	return readMark{bytes, loan}, nil
}

// readIntact appends the batches between two offsets to dst, if they are as they were appended. A
// follower that got what a cleaning has left of them would never hear of a cancel.
func readIntact(dst []byte, l *log.Log, from, to Offset, usual int) (_ []byte, err error) {
	for next := from; next < to && err == nil; usual *= 2 {
		n := len(dst)
		dst, err = l.Read(dst, log.ReadRequest{From: next, Bound: to, MaxBytes: usual, MinOne: true})
		if len(dst) == n {
			break
		}
		for rest := dst[n:]; len(rest) > 0; rest = rest[batch.Batch(rest).Length():] {
			next = batch.Batch(rest).LastOffset() + 1
		}
	}
	// Asked afterwards: a log says so before it drops anything.
	if from < droppedBelow(l) && !mutant.On(mutant.MarksOutliveBytes) {
		return dst, errDropped
	}
	return dst, err
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	keys := slices.AppendSeq(make([]K, 0, len(m)), maps.Keys(m))
	slices.Sort(keys)
	return keys
}
