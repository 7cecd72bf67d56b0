package raftgroup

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
	"github.com/chronosdb/chronosdb/log/base/bufpool"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file has the leader's side of replication. A mark is a Raft entry that holds the new end
// offsets of some partitions, but not their batches. Conditions are ordered: Healthy < NotServing <
// DiskFull < ClockSkewed < Copying < Corrupt < StaleDisk < Removed.

// leaderState is the state that only a leader uses.
//
// Leadership has three stages. Raft elects the member (isLeader). The member applies an entry of
// its own term (isEstablished). Finally its partitions become leaders and accept appends (leads).
// The partitions can also resign while Raft still regards the member as leader.
type leaderState struct {
	leads bool
	// term is the last term in which the partitions led. They lead at most once per term, so that the
	// epoch and offset of a truncated batch are never reused.
	term Term
	// elected is the last term in which this member was the Raft leader.
	elected Term
	// nextTransferAt is the earliest tick for another leadership transfer.
	nextTransferAt tick
	// unmarked lists the partitions that have changed since their last mark. unmarkedBytes is the size
	// of their appends.
	unmarked      []PartitionID
	unmarkedBytes int64
	// progressAt is the last tick at which a mark was committed or none was outstanding.
	progressAt tick
	// change identifies the last membership change that this member proposed.
	change termStart
	// commitAtPrevTick and commitAtTick are the commit indexes at the previous and the latest tick. A
	// follower that has reached commitAtPrevTick is caught up.
	commitAtPrevTick, commitAtTick Index
	// lastAtPrevTick is the last index at the previous tick. A follower at that index is in sync.
	lastAtPrevTick Index
	inSync         []MemberID // shared with Status, so never modified in place
	members        memberProgress
	combining      combining
}

func (g *Group) isLeader() bool { return g.raft.BasicStatus().RaftState == raft.StateLeader }

// isEstablished reports whether this member is the Raft leader and has applied an entry of its own
// term. All entries that it had when it was elected are then committed.
func (g *Group) isEstablished() bool {
	s := g.raft.BasicStatus()
	return s.RaftState == raft.StateLeader && Term(s.GetTerm()) == g.marks.applied.term()
}

// lead does the Raft leader's work. It steps down if it cannot serve, makes the partitions leaders
// when that is safe, and proposes membership changes and marks.
func (g *Group) lead() error {
	g.checkLeadership()
	g.resignIfSealed()
	term, c := Term(g.raft.BasicStatus().GetTerm()), g.condition()
	if !g.isLeader() {
		return nil
	}
	if g.leader.elected != term {
		g.leader.elected, g.leader.progressAt, g.leader.nextTransferAt = term, g.now, 0
	}
	switch {
	case c >= Copying, !g.leader.leads && g.leader.term == term && c != ClockSkewed && !g.isSealed():
		// This member lacks data (Copying or worse), or its partitions have resigned and need a new term
		// to lead again. In the second case it may win the next election.
		return g.stepDown()
	case !g.isEstablished() && g.awaitsStartingVoters():
		g.leader.progressAt = g.now
		return nil
	case !g.isEstablished() && g.now-g.leader.progressAt > stallTicks:
		// A majority probably has no disk space for this leader's uncommitted marks. Abstain, so that a
		// member without those marks can be elected.
		g.health.abstainsUntil = g.now + abstentionTicks
		return g.stepDown()
	case !g.isEstablished():
		return nil
	case g.isSealed():
	case !g.leader.leads && c != ClockSkewed && g.replicas.areTruncated() &&
		len(g.replicas.commits) == 0 &&
		g.hasIntactQuorum(term):
		if err := g.beginLeading(term); err != nil {
			return err
		}
	}
	g.changeMembers()
	g.propose()
	return nil
}

// stepDown turns the Raft leader into a follower if Raft is idle. Otherwise lead calls it again.
func (g *Group) stepDown() error {
	if !g.isIdle() {
		return nil
	}
	err := g.restartRaft()
	if err == nil {
		g.campaignAfterSeal()
	}
	return err
}

func (g *Group) beginLeading(term Term) error {
	if term > termMax {
		return fmt.Errorf("term %d exceeds the maximum Kafka leader epoch", term)
	}
	g.leader.leads, g.leader.term, g.leader.progressAt = true, term, g.now
	g.mailbox.quorumLevel.Store(uint32(g.quorumLevel())) // The partitions may deliver at once.
	if err := g.o.Host.Lead(batch.LeaderEpoch(term)); err != nil {
		g.resign(err.Error())
		return g.handleError(err)
	}
	g.updateISR()
	g.o.Logger.Info("this member became the leader", zap.Uint64("term", uint64(term)))
	return nil
}

// checkLeadership resigns if the partitions are leaders but no longer may be.
func (g *Group) checkLeadership() {
	if !g.leader.leads {
		return
	}
	s := g.raft.BasicStatus()
	if s.RaftState != raft.StateLeader || Term(s.GetTerm()) != g.leader.term {
		g.resign("the leader's term has ended")
	} else if c := g.condition(); c >= ClockSkewed {
		g.resign("the member's condition is " + c.String())
	}
}

// resign ends the partitions' leadership and schedules the truncation of their logs to the last
// mark. It does not change Raft's state.
func (g *Group) resign(why string) {
	if !g.leader.leads {
		return
	}
	g.o.Host.Resign()
	g.leader = leaderState{term: g.leader.term, elected: g.leader.elected, change: g.leader.change}
	g.replicas.follow, g.replicas.truncateAll = true, true
	g.endReadIndex(false)
	g.mailbox.takeAppended(nil)
	g.mailbox.release(math.MaxInt64)
	g.mailbox.signal()
	g.o.Logger.Info("this member is no longer the leader", zap.String("why", why))
}

// resignIfStuck resigns if the write in flight has stalled. The other members will have elected a
// new leader by then.
func (g *Group) resignIfStuck() {
	if g.mailbox.queuedTicks() > stallTicks || g.o.Stalls.Stall() > 0 {
		g.resign("disk writes have stalled")
	}
}

// propose proposes one mark for all partitions that have changed. Raft drops proposals during a
// leadership transfer. The partitions then stay in unmarked, and the next call retries.
func (g *Group) propose() {
	st := &g.leader
	if !st.leads || g.isChanging() {
		return
	}
	appended, bytes := g.mailbox.takeAppended(st.unmarked)
	slices.Sort(appended)
	st.unmarked, st.unmarkedBytes = slices.Compact(appended), st.unmarkedBytes+bytes
	g.pacing.written += bytes
	if len(st.unmarked) == 0 || g.awaitsMoreAppends() {
		return
	}
	deltas := g.deltasOf(st.unmarked)
	if g.mailbox.hasCorruption() {
		// The bounds may come from a partition that has just gone offline. The next processInput handles
		// the report.
		return
	}
	if g.o.HoldsMarks != nil && g.o.HoldsMarks() {
		// This is checked after deltasOf, so that no mark has a batch that was appended during a hold.
		return
	}
	if len(deltas) == 0 { // The previous mark already covers these appends.
		g.mailbox.release(st.unmarkedBytes)
	} else if g.raft.Propose(encodeMark(deltas, st.unmarkedBytes)) == nil {
		g.noteProposal()
	} else {
		return
	}
	st.unmarked, st.unmarkedBytes = st.unmarked[:0], 0
}

// deltasOf returns how the given partitions have changed since the last mark.
func (g *Group) deltasOf(partitions []PartitionID) []partitionDelta {
	deltas := make([]partitionDelta, 0, len(partitions))
	for _, id := range partitions {
		r := g.o.Host.Replica(id)
		if r == nil || g.skipsPartition(id) {
			continue
		}
		before, now := g.marks.newest[id], r.Position()
		s := partitionDelta{partition: id, from: before.Ends, to: now.Ends}
		if now.Bounds != before.Bounds {
			s.bounds = now.Bounds
		}
		if s.from != s.to || s.bounds != "" {
			deltas = append(deltas, s)
		}
	}
	return deltas
}

// onApplied updates the leader's state for an applied mark, and logs membership changes.
func (g *Group) onApplied(m *mark) {
	g.reportCommit(m)
	g.leader.progressAt = g.now
	if g.leader.leads && m.term() == g.leader.term {
		g.mailbox.release(m.batchBytes)
		g.timeCommit(m)
	}
	if m.members != nil && g.leader.leads {
		g.updateISR() // Otherwise new voters would be out of sync until the next tick.
	}
	if m.members != nil && m.index() > g.openedAt {
		g.trackPromotions(m.index())
		s := g.marks.applied
		g.o.Logger.Info("replica group membership changed", zap.Any("voters", s.voters()),
			zap.Any("learners", s.learners()), zap.Bool("joint", s.isJoint()))
	}
}

// tickLeader runs the leader's periodic checks: stalled commits, leadership transfers, the ISR and
// abandoned snapshot transfers.
func (g *Group) tickLeader() {
	st := &g.leader
	st.commitAtPrevTick, st.commitAtTick = st.commitAtTick, g.marks.commit
	if g.marks.applied.index == g.marks.last() && len(st.unmarked) == 0 {
		st.progressAt = g.now
	}
	if g.now-st.progressAt > stallTicks {
		// A quorum responds to heartbeats but stores no entries. Resigning releases background jobs that
		// wait for a commit, which would otherwise block other Raft groups.
		g.resign("timeout waiting for a quorum to commit")
	}
	if !g.isLeader() {
		return
	}
	if g.condition() != Healthy || g.limitsAppends(g.o.ID) {
		g.transferToAny(g.successors(g.o.ID))
	} else if g.o.PreferLeaders && !g.handOverIfDrained() {
		g.transferToPreferred()
	}
	if st.leads {
		g.updateISR()
		st.members = g.trackMembers()
	}
	st.lastAtPrevTick = g.marks.last()
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		// The receiver of a snapshot may have crashed. Raft sends it no more entries until the transfer
		// is reported as failed.
		if p.State == tracker.StateSnapshot && g.now >= g.peer(MemberID(id)).copyingUntil {
			g.raft.ReportSnapshot(id, raft.SnapshotFailure)
		}
	})
}

// transferToAny transfers leadership to the first of voters that is healthy and caught up, and
// reports whether there is one. Attempts are spaced out so that marks commit between them. A
// transferee that receives no messages then falls behind and is not chosen again.
func (g *Group) transferToAny(voters []MemberID) (found bool) {
	i := slices.IndexFunc(voters, g.canTakeOver)
	if i >= 0 && g.now >= g.leader.nextTransferAt {
		g.leader.nextTransferAt = g.now + transferTicks
		g.raft.TransferLeader(uint64(voters[i]))
	}
	return i >= 0
}

func (g *Group) canTakeOver(id MemberID) bool {
	return id != g.o.ID && g.isCaughtUp(id) && g.peer(id).condition == Healthy &&
		!g.limitsAppends(id)
}

// isCaughtUp reports whether a member is alive and has the commit index of the previous tick.
func (g *Group) isCaughtUp(id MemberID) (ok bool) {
	if id == g.o.ID {
		return true
	}
	if p := g.peer(id); !p.isAlive(g.now) || p.condition >= Copying {
		return false
	}
	g.raft.WithProgress(func(other uint64, _ raft.ProgressType, p tracker.Progress) {
		if MemberID(other) == id {
			ok = p.State == tracker.StateReplicate && Index(p.Match) >= g.leader.commitAtPrevTick
		}
	})
	return ok
}

// updateISR recomputes the in-sync voters. Reaching the commit index is enough, because under
// steady load a follower that responds a tick late never has the last mark.
func (g *Group) updateISR() {
	enough := max(min(g.leader.lastAtPrevTick, g.marks.commit), 1)
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if MemberID(id) == g.o.ID {
			return
		}
		switch other := g.peer(MemberID(id)); {
		case Index(p.Match) >= enough:
			other.inSyncUntil = g.now + LagTicks
		case !other.isAlive(g.now) || other.condition == NotServing:
			other.inSyncUntil = 0 // The grace period is for slow followers, not absent ones.
		}
	})
	g.leader.inSync = slices.DeleteFunc(g.marks.applied.voters(), func(id MemberID) bool {
		p := g.peers[id]
		return id != g.o.ID &&
			(p == nil || !p.isAlive(g.now) || p.condition >= Copying || g.now >= p.inSyncUntil)
	})
}

// isLeaderMessage reports whether m is of a type that only a leader sends. These messages need not
// wait for the leader's sync, because Raft counts the leader toward the quorum only after that
// sync.
func isLeaderMessage(m *pb.Message) bool {
	t := m.GetType()
	return t == pb.MsgApp || t == pb.MsgHeartbeat || t == pb.MsgSnap
}

// sendAsLeader sends the leader messages among messages, and attaches each mark's batches.
func (g *Group) sendAsLeader(messages []*pb.Message) error {
	var read map[Index]loadedMark // Caught-up followers share one read of each mark.
	defer func() {
		for _, loaded := range read {
			loaded.buffer.Release()
		}
	}()
	for _, m := range messages {
		to := MemberID(m.GetTo())
		if !isLeaderMessage(m) || !g.isLeader() || Term(m.GetTerm()) != g.marks.term {
			continue
		}
		switch p := g.peer(to); {
		case m.GetType() == pb.MsgHeartbeat:
			g.heartbeats.record(m)
		case p.condition >= Corrupt:
			g.sendToTiebreaker(m)
			continue
		case m.GetType() == pb.MsgSnap:
			p.copyingUntil = g.now + silenceTicks
		case p.condition == Copying:
			continue
		}
		if read == nil && len(m.GetEntries()) > 0 {
			read = map[Index]loadedMark{}
		}
		bytes, buffers, err := g.batchesOf(m.GetEntries(), read)
		if err == nil {
			g.send(to, &Raft{Message: m, Batches: bytes}, buffers...)
		} else if err := g.handleError(err); err != nil {
			return err
		}
	}
	return nil
}

// errDropped means that retention, compaction or staging-log cleaning has changed a mark's batches.
var errDropped = errors.New("the batches of a mark were deleted or compacted")

// loadedMark holds the batches of a mark and the pooled buffer that they were read into.
type loadedMark struct {
	bytes  MarkBatches
	buffer *bufpool.Ref
}

// batchesOf returns the batches of entries. It reads them from the logs and caches them in read.
func (g *Group) batchesOf(
	entries []*pb.Entry, read map[Index]loadedMark,
) (all []MarkBatches, buffers []*bufpool.Ref, err error) {
	all = make([]MarkBatches, len(entries))
	for i, e := range entries {
		index := Index(e.GetIndex())
		loaded, ok := read[index]
		if !ok {
			if loaded, err = g.loadMark(g.marks.at(index)); errors.Is(err, errDropped) {
				g.needsCompaction = true
			}
			if err != nil {
				return nil, nil, err
			}
			read[index] = loaded
		}
		all[i] = loaded.bytes
		if loaded.buffer != nil {
			buffers = append(buffers, loaded.buffer)
		}
	}
	return all, buffers, nil
}

const (
	// A read from a partition's log has at least the size of its whole mark, within these bounds.
	readAheadMin, readAheadMax = 256, 4 << 10
	// readBufferMax caps the initial buffer, which is sized from the mark's estimate and can grow.
	readBufferMax = 64 << 20
)

func (g *Group) loadMark(m *mark) (loadedMark, error) {
	if len(m.deltas) == 0 {
		return loadedMark{}, nil
	}
	bytes := make(MarkBatches, len(m.deltas))
	size := int(min(m.batchBytes, readBufferMax))
	ahead := min(max(size, readAheadMin), readAheadMax)
	buf := bufpool.Get(size + ahead)[:0]
	buffer := bufpool.NewRef(buf)
	readSize := max(size/len(m.deltas), ahead)
	for i := range m.deltas {
		s := &m.deltas[i]
		if g.o.Host.IsDeleted(s.partition) {
			continue
		}
		r, err := g.replica(s.partition)
		for _, kind := range kinds {
			if err == nil && s.from[kind] < s.to[kind] {
				n := len(buf)
				buf, err = readIntact(buf, r.Log(kind), s.from[kind], s.to[kind], readSize)
				bytes[i][kind] = slices.Clip(buf[n:])
			}
		}
		if err != nil {
			return loadedMark{}, err
		}
	}
	return loadedMark{bytes, buffer}, nil
}

// readIntact appends the batches in [from, to) to dst. It returns errDropped if they may have
// changed since they were appended, because a follower that received cleaned batches could miss a
// cancellation.
func readIntact(dst []byte, l *log.Log, from, to Offset, readSize int) (_ []byte, err error) {
	for next := from; next < to && err == nil; readSize *= 2 {
		n := len(dst)
		dst, err = l.Read(dst, log.ReadRequest{From: next, Bound: to, MaxBytes: readSize, MinOne: true})
		if len(dst) == n {
			break
		}
		for rest := dst[n:]; len(rest) > 0; rest = rest[batch.Batch(rest).Length():] {
			next = batch.Batch(rest).LastOffset() + 1
		}
	}
	// Check after the read: a log advances this offset before it drops any data.
	if from < droppedBelow(l) {
		return dst, errDropped
	}
	return dst, err
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	keys := slices.AppendSeq(make([]K, 0, len(m)), maps.Keys(m))
	slices.Sort(keys)
	return keys
}
