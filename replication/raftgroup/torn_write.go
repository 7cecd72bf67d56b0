package raftgroup

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"go.uber.org/zap"
)

// Startup cannot distinguish a write that a crash interrupted from a finished write that was
// corrupted later. In the second case the member may have acknowledged the lost marks, and voting
// by its shorter log could elect a leader that lacks committed records.
//
// A member that has dropped a torn write therefore follows leaders as usual, but does not vote
// until it knows a bound: an entry at least as new as everything that it may have acknowledged. It
// then votes only for candidates that have reached the bound. The restriction ends when the local
// log reaches the bound. Each of these is a valid bound:
//   - the member's last mark, if only the batches of that mark were torn;
//   - the last entry of a current leader;
//   - the most up-to-date of the last entries that the voters report, once all have responded.
//
// A mark is a Raft entry that holds the new end offsets of some partitions, but not their batches.

// lostRecordsMax limits the Raft log records that share one sync, and that a torn write can
// therefore lose. Peers may have seen them in Message.Count, so the member pads its log with this
// many records. If more are missing, the peers report its disk as stale.
const lostRecordsMax = 8

// EntryID identifies an entry of the Raft log.
type EntryID struct {
	Term  Term
	Index Index
}

// isBefore compares two logs by their last entries, as an election does.
func (e EntryID) isBefore(other EntryID) bool {
	return cmp.Or(cmp.Compare(e.Term, other.Term), cmp.Compare(e.Index, other.Index)) < 0
}

// tornWrite is the state of a member whose votes are restricted after a torn write.
type tornWrite struct {
	// nonce distinguishes responses to this run's requests from delayed older responses.
	nonce uint64
	// bound is the lowest known bound, or nil.
	bound     *EntryID
	responses map[MemberID]*LastEntryResponse // at most peersMax
	awaited   []MemberID                      // shared with Status, so never modified in place
}

func (t *tornWrite) lowerBound(e EntryID) {
	if t.bound == nil || e.isBefore(*t.bound) {
		t.bound = &e
	}
}

func (g *Group) isGone(id MemberID) bool { return g.o.IsGone != nil && g.o.IsGone(id) }

// loadTornWrite begins the restriction if the Raft log's directory has the torn file.
func (g *Group) loadTornWrite() error {
	fileExists, bound, err := readTornFile(g.o.Log.FS, g.o.Dir)
	if err != nil || !fileExists {
		return err
	}
	var nonce [8]byte
	_, _ = rand.Read(nonce[:]) // It never fails.
	g.torn = &tornWrite{
		nonce: binary.LittleEndian.Uint64(nonce[:]), bound: bound,
		responses: map[MemberID]*LastEntryResponse{},
	}
	// A sole voter cannot get the entries back, so it does not pad its log. A learner that has seen
	// the entries must be able to report the disk as stale.
	if bound != nil || slices.Equal(g.marks.decidingVoters(), []MemberID{g.o.ID}) {
		return nil
	}
	for range lostRecordsMax {
		if err := g.writeAhead(g.newRecord()); err != nil {
			return g.handleLogError(err)
		}
	}
	return nil
}

func (g *Group) otherVoters(voters []MemberID) []MemberID {
	return without(voters, []MemberID{g.o.ID})
}

// newestLog returns the newest last entry that is known, and the voters according to that log. A
// member that has missed a membership change learns of the new voters in this way.
func (g *Group) newestLog() (EntryID, []MemberID) {
	last, voters := g.marks.idOf(g.marks.last()), g.marks.decidingVoters()
	for _, id := range sortedKeys(g.torn.responses) {
		if r := g.torn.responses[id]; last.isBefore(r.Last) {
			last, voters = r.Last, r.Voters
		}
	}
	return last, g.otherVoters(voters)
}

// requestLastEntries queries the voters and the leader after a torn write. It is called
// periodically, because a peer may truncate its log and so lower the bound.
func (g *Group) requestLastEntries() {
	if g.torn == nil || g.health.fault >= StaleDisk {
		return
	}
	_, ids := g.newestLog()
	if leader := MemberID(g.raft.BasicStatus().Lead); leader != 0 && !slices.Contains(ids, leader) {
		ids = append(ids, leader)
	}
	for _, id := range ids {
		if !g.isGone(id) {
			g.send(id, &LastEntryRequest{Nonce: g.torn.nonce, Last: g.marks.last()})
		}
	}
}

// handleLastEntryRequest responds in any condition, because a stale disk may have the only copy of
// an entry.
//
// The exception is a member that has lost its Raft log. Its partitions may still hold the only copy
// of acknowledged records, but it knows no entry for them. It does not respond, so that the
// requester waits for a leader or a forced recovery.
func (g *Group) handleLastEntryRequest(from MemberID, r *LastEntryRequest) error {
	if g.hasLostRaftLog() {
		return nil
	}
	hasLostEntries := false
	if g.isLeader() {
		g.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
			hasLostEntries = hasLostEntries || MemberID(id) == from && Index(p.Match) > r.Last
		})
	}
	if hasLostEntries {
		// Within a term, Raft never sends an acknowledged entry again.
		if !g.isIdle() {
			return errLater
		}
		g.resign("a follower has lost entries that it had acknowledged")
		if err := g.restartRaft(); err != nil {
			return err
		}
	}
	response := &LastEntryResponse{
		Nonce: r.Nonce, Last: g.marks.idOf(g.marks.last()), Voters: g.marks.decidingVoters(),
	}
	if g.isLeader() {
		response.LeaderTerm = Term(g.raft.BasicStatus().GetTerm())
	}
	g.send(from, response)
	return nil
}

func (g *Group) handleLastEntryResponse(from MemberID, r *LastEntryResponse) {
	t := g.torn
	if t == nil || r.Nonce != t.nonce || t.responses[from] == nil && len(t.responses) >= peersMax {
		return
	}
	t.responses[from] = r
	// r.Last may omit a new leader's own first entry, but it covers all older entries.
	if r.LeaderTerm != 0 && r.LeaderTerm >= g.marks.term {
		t.lowerBound(r.Last)
	}
}

// checkTornWrite updates the bound, and ends the restriction when this member has reached it.
func (g *Group) checkTornWrite() error {
	t := g.torn
	if t == nil {
		return nil
	}
	newest, voters := g.newestLog()
	awaited := slices.DeleteFunc(voters, func(id MemberID) bool {
		return t.responses[id] != nil || g.isGone(id)
	})
	if len(awaited) == 0 {
		t.lowerBound(newest)
	}
	own := g.marks.idOf(g.durable)
	if t.bound != nil && !own.isBefore(*t.bound) {
		return g.endTornWrite()
	}
	for id, r := range t.responses {
		if own.isBefore(r.Last) && (!g.isReachable(id) || g.isFaulty(id)) {
			// This peer has the missing entries but cannot be elected.
			awaited = append(awaited, id)
		}
	}
	slices.Sort(awaited)
	if g.raft.BasicStatus().Lead != raft.None {
		awaited = nil // The leader is about to end the wait.
	}
	t.awaited = awaited
	if len(awaited) > 0 && g.now >= campaignDelayTicks && !g.health.isWaitLogged {
		g.health.isWaitLogged = true
		g.o.Logger.Warn("this member's last write before a crash was torn or corrupt, and may have been"+
			" acknowledged; it does not vote until these members are back and intact. Start their"+
			" brokers, or run chronos cluster recover if their disks are lost", zap.Any("members", awaited))
	}
	return nil
}

func (g *Group) endTornWrite() error {
	if err := removeTornFile(g.o.Log.FS, g.o.Dir); err != nil {
		return g.handleError(err)
	}
	g.torn = nil
	g.o.Logger.Info("this member has every entry that its torn last write may have held")
	if g.o.PreferLeaders {
		g.scheduleCampaign(0)
	}
	return nil
}

// refusesVote reports whether a message asks for a vote that the restriction forbids.
func (g *Group) refusesVote(m *pb.Message) bool {
	if t := m.GetType(); g.torn == nil || t != pb.MsgPreVote && t != pb.MsgVote {
		return false
	}
	candidate := EntryID{Term(m.GetLogTerm()), Index(m.GetIndex())}
	return g.torn.bound == nil || candidate.isBefore(*g.torn.bound)
}
