package group

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/lent"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// inflightMax bounds the messages with marks that are on their way to one follower.
const inflightMax = 64

// Group is one member's part of a group. Advance and Close are its owner's, one at a time. All else
// may be called by anybody: it touches the intake only.
type Group struct {
	o      Options
	intake intake

	raft  *raft.RawNode
	marks marks
	own   *ownLog
	inbox []*Message // taken from the intake, and not looked at yet
	now   tick

	// failed is what has ended it, in the middle of any step.
	failed error
	// round is what waits for the disk. While there is one, nothing else happens.
	round *round
	// whole is up to where the marks are durable with their bytes, durableCommit how much of the
	// commit index is.
	whole, durableCommit Index
	// durableVote is the term and vote that two separate writes hold: see repeatHeader.
	durableVote ballot
	// openedAt is the commit that the start has found. What is applied up to it is no news.
	openedAt Index
	// These ask for a round: one that syncs the own log, one that also writes the header.
	owesSync, owesHeader bool
	// metDropped says that a follower needs a mark whose bytes are gone.
	metDropped bool

	replicas replicaWork
	leader   leaderState
	health   health
	peers    map[MemberID]*peer // at most peersMax
	wanted   *wish              // nil: the members that there are
	haste    haste
	// witnesses could know this disk for an old one.
	witnesses witnesses
	// firstElection prefers the newest log after a start.
	firstElection firstElection
	// torn is not nil while a torn last write restricts this member's votes.
	torn     *tornWrite
	tiebreak tiebreak
	// heartbeats and logsInvalidAt belong to the validation of messages.
	heartbeats    heartbeatContexts
	logsInvalidAt tick
	// confirming is the one question to the others that is open, and confirmations counts them.
	confirming    *Confirmation
	confirmations uint64
	// copying is the index up to which a copy is under way, and fetch how far that is in this life.
	copying Index
	fetch   *fetch
}

// Status is what a member says of itself.
type Status struct {
	Condition Condition
	// Term is the newest durable term. No crash lowers it.
	Term Term
	// Leader is who leads as far as this member knows, or 0. Leads says that its own partitions do.
	Leader MemberID
	Leads  bool
	// Applied and Last are marks: the newest one that it knows to be committed, and that it has.
	Applied, Last    Index
	Voters, Learners []MemberID
	// InSync are the voters that have the newest mark, or had it lately. Only who leads knows them.
	InSync []MemberID
	// Changing says that the old voters still have a say.
	Changing bool
	// Lost are the members that have said that they are to be replaced.
	Lost []MemberID
	// IsSource says that another member copies from this one. What is compacted meanwhile, it has to
	// copy again.
	IsSource bool
	// AwaitsVoters is not empty while this member may not vote, because its last write before a crash
	// was torn or corrupt. It lists the voters that have yet to report their last entry, or that hold
	// entries which this member may have acknowledged.
	AwaitsVoters []MemberID
	// IsDispensable says that this member is damaged, and that it can be replaced although no majority
	// is in sync: an intact leader commits with the help of other damaged voters.
	IsDispensable bool
}

// Status returns that as of the last Advance. Nobody changes its lists.
func (g *Group) Status() Status {
	g.intake.mu.Lock()
	defer g.intake.mu.Unlock()
	return g.intake.mu.status
}

func (g *Group) publish() {
	s, applied := g.raft.BasicStatus(), g.marks.applied
	status := Status{
		Condition: g.condition(), Term: Term(s.GetTerm()), Leader: MemberID(s.Lead),
		Leads: g.leader.leads, Applied: applied.index, Last: g.marks.last(),
		Voters: applied.voters(), Learners: applied.learners(), Changing: applied.isJoint(),
		InSync: g.leader.inSync, IsDispensable: g.isDispensable(),
	}
	if status.Term != g.durableVote.term && !mutant.On(mutant.TermToldEarly) {
		// Clients remember the highest leader epoch that they have seen, and ignore lower ones.
		status.Term, status.Leader = g.durableVote.term, 0
	}
	if g.torn != nil {
		status.AwaitsVoters = g.torn.awaited
	}
	for id, p := range g.peers {
		if (p.condition == Damaged || p.condition == Outdated) && applied.has(id) {
			status.Lost = append(status.Lost, id)
		}
		status.IsSource = status.IsSource || g.now < p.copiesUntil
	}
	slices.Sort(status.Lost)
	g.intake.mu.Lock()
	defer g.intake.mu.Unlock()
	g.intake.mu.status = status
}

// turnsMax bounds the work of one Advance, so that other groups of its owner have their turn.
const turnsMax = 64

// Advance does all that can be done without waiting for the disk. With wantsCommit it has asked
// for a group commit: an owner whose committer has no goroutine runs that. An error is final: the
// process must end.
func (g *Group) Advance() (wantsCommit bool, err error) {
	if g.failed == nil {
		wantsCommit, g.failed = g.advance()
	}
	return wantsCommit, g.failed
}

func (g *Group) advance() (wantsCommit bool, err error) {
	defer g.publish()
	for range turnsMax {
		if g.round != nil {
			if err := g.finishRound(); err != nil {
				return false, err
			}
		}
		if g.round != nil {
			g.resignIfStuck()
			return g.round.isWritten && len(g.round.owed) > 0, nil
		}
		if err := g.turn(); err != nil {
			return false, err
		}
		if g.round == nil && len(g.inbox) == 0 {
			return false, nil
		}
	}
	g.intake.nudge()
	return false, nil
}

// turn takes the input, and begins a round if anything is to be written, sent or applied.
func (g *Group) turn() error {
	if g.copying == 0 && (g.metDropped || g.oldHalf() > g.marks.base.index) {
		// No new input until Raft is quiet: under load it never is by itself.
		if err := g.beginRound(); err != nil || g.round != nil {
			return err
		}
	}
	in := input{}
	if len(g.inbox) == 0 {
		in = g.intake.take()
		g.inbox = in.messages
	}
	if err := g.takeOrders(&in); err != nil {
		return err
	}
	// Messages come before ticks: after a pause, the leader has not been silent.
	for _, step := range []func() error{g.tendReplicas, g.readInbox} {
		if err := step(); err != nil {
			return err
		}
	}
	if g.round != nil {
		g.give(func(later *input) { later.ticks += in.ticks })
		return nil
	}
	for range min(in.ticks, electionTicks) {
		if err := g.tick(); err != nil {
			return err
		}
	}
	for _, step := range []func() error{g.checkTornWrite, g.releaseHeld} {
		if err := step(); err != nil {
			return err
		}
	}
	g.standInHaste()
	if err := g.lead(); err != nil {
		return err
	}
	g.confirm()
	return g.beginRound()
}

func (g *Group) takeOrders(in *input) error {
	if in.wanted != nil {
		g.wanted = in.wanted
	}
	if in.aside != nil {
		if g.health.isAside = *in.aside; g.health.isAside && g.isLeader() {
			g.handOver(g.heirs(g.o.ID))
		}
	}
	for _, id := range in.gone {
		g.miss(id)
	}
	if (in.wanted != nil || in.aside != nil) && g.o.Prefers {
		g.hurry(0)
	}
	if in.heir != 0 && g.isLeader() {
		g.raft.TransferLeader(uint64(in.heir))
	}
	return g.judge(in.trouble)
}

func (g *Group) tick() error {
	g.now++
	// Who must not lead is ticked all the same, and its requests for votes are thrown away: else it
	// would believe in a dead leader for ever, and refuse its vote.
	if c := g.condition(); c < Outdated && (c < Copying || !mutant.On(mutant.UnfitNotTicked)) {
		g.raft.Tick()
	}
	if g.raft.BasicStatus().Lead != raft.None {
		g.health.leaderAt = g.now
	}
	g.owesSync = g.owesSync || g.marks.commit > g.durableCommit
	if g.now%heartbeatTicks == 0 {
		g.greet()
		g.judgeClock()
		g.requestLastEntries()
	}
	g.tickTiebreak()
	g.recallDamage()
	g.tickLeader()
	if g.now%electionTicks == 0 {
		if err := g.judge(g.own.keepReserve()); err != nil {
			return err
		}
	}
	return g.tickFetch()
}

// restartRaft makes Raft anew from the marks, as a start does: a follower that knows no leader. It
// is how marks are cut or replaced, and how a leader gives up. Raft must have nothing ready.
func (g *Group) restartRaft() error {
	applied := g.marks.applied.index
	if mutant.On(mutant.MembersNotReplayed) {
		applied = g.marks.commit
	}
	logger, err := zap.NewStdLogAt(g.o.Logger, zap.DebugLevel)
	if err != nil {
		return err
	}
	g.raft, err = raft.NewRawNode(&raft.Config{
		ID: uint64(g.o.ID), Storage: &g.marks, Applied: uint64(applied),
		ElectionTick: electionTicks, HeartbeatTick: heartbeatTicks, PreVote: true, CheckQuorum: true,
		MaxSizePerMsg: uint64(g.o.MessageBytes), MaxInflightMsgs: inflightMax,
		MaxCommittedSizePerReady: math.MaxUint64,

		DisableProposalForwarding: true, StepDownOnRemoval: true,
		Logger: &raft.DefaultLogger{Logger: logger},
	})
	return err
}

// isQuiet says that the marks in memory are all that Raft knows, and are written: restartRaft would
// lose nothing.
func (g *Group) isQuiet() bool { return g.round == nil && !g.raft.HasReady() }

// send puts a body into a message.
func (g *Group) send(to MemberID, body Body, loans ...*lent.Loan) {
	for _, l := range loans {
		l.Share()
	}
	m := &Message{
		Version: formatVersion, From: g.o.ID, To: to, Condition: g.condition(),
		Count: g.own.FlushedEnd(), Body: body, Loans: loans,
	}
	if p := g.peers[to]; p != nil {
		m.Seen = p.count
	}
	g.o.Transport.Send(m)
}

// newRecord returns one that changes nothing.
func (g *Group) newRecord() *record {
	l := &g.marks
	r := &record{keep: l.last(), header: header{
		member: g.o.ID, term: l.term, vote: l.vote, commit: l.commit, whole: g.whole,
		copying: g.copying,
	}}
	// Who is out is told again. Who is alone has its logs checked again: they may have been restored.
	if lost := g.health.lost; lost != Out && (lost != Damaged || !g.isAlone()) {
		r.lost = g.health.lost
	}
	if g.tiebreak.lacksBytes {
		// As during a copy, a start must not compare the marks with the logs.
		r.copying = max(r.copying, 1)
	}
	for _, id := range slices.Sorted(maps.Keys(g.peers)) {
		r.counts = append(r.counts, memberCount{id, g.peers[id].count})
	}
	return r
}

// Close ends the member's part; the partitions lead no more. It comes before theirs.
func (g *Group) Close() error {
	g.resign("the member stops")
	g.intake.close()
	g.publish()
	if err := g.own.close(); err != nil && !errors.Is(err, log.ErrClosed) {
		return fmt.Errorf("close the group's log: %w", err)
	}
	return nil
}
