package group

import (
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// errLater leaves a message in the inbox until the next round is over.
var errLater = errors.New("the message has to wait for a round")

// readInbox takes the messages in their order, up to one that has to wait. It stops when that has
// taken long, so that a round answers those so far: the first batch of a log makes its files, and
// thousands of them would keep a follower silent until its leader gives up.
func (g *Group) readInbox() error {
	until := g.intake.ticksWaiting() + heartbeatTicks
	for len(g.inbox) > 0 && g.round == nil && g.intake.ticksWaiting() < until {
		err := g.take(g.inbox[0])
		if errors.Is(err, errLater) {
			return nil
		}
		if errors.Is(err, errInvalidMessage) {
			g.logInvalid(g.inbox[0].From, err)
			err = nil
		}
		g.inbox[0].Return()
		g.inbox[0], g.inbox = nil, g.inbox[1:]
		if err := g.judge(err); err != nil {
			return err
		}
	}
	return nil
}

// take takes one message. With an error that passes it is as if it had been lost.
func (g *Group) take(m *Message) error {
	if m.To != g.o.ID || m.From == 0 || m.From == g.o.ID {
		return nil // It is for an earlier life of this broker's disk.
	}
	if m.Version != formatVersion {
		return fmt.Errorf("%w: member %d sends messages of version %d; run the same version everywhere",
			ErrFormat, m.From, m.Version)
	}
	if err := g.validate(m); err != nil && !mutant.On(mutant.MessagesUnchecked) {
		return err
	}
	g.hear(m)
	switch body := m.Body.(type) {
	case *Hello:
		g.takeHello(m.From, body)
		return nil
	case *Dismissal:
		g.lose(Out, fmt.Errorf("member %d says so", m.From))
		return nil
	case *LastEntryRequest:
		return g.handleLastEntryRequest(m.From, body)
	case *LastEntryResponse:
		g.handleLastEntryResponse(m.From, body)
		g.noteLastEntry(m.From, body.Last)
		return nil
	}
	if g.health.lost >= Outdated {
		if body, ok := m.Body.(*Raft); ok && body.GetType() == pb.MsgHeartbeat {
			g.tiebreak.leader, g.tiebreak.leaderUntil = m.From, g.now+silenceTicks
		}
		return nil
	}
	switch body := m.Body.(type) {
	case *Raft:
		if body.GetType() == pb.MsgAppResp && m.Condition >= Damaged && !g.usesTiebreakers() &&
			Term(body.GetTerm()) <= g.marks.term {
			return nil // A damaged member does not hold the bytes that it acknowledges.
		}
		return g.takeRaft(body)
	case *CopyAsk:
		return g.offerCopy(m.From, body)
	case *CopyOffer:
		return g.takeOffer(m.From, body)
	case *PieceAsk:
		return g.sendPiece(m.From, body)
	case *Piece:
		return g.takePiece(m.From, body)
	default:
		return fmt.Errorf("%w: member %d sends a %T", ErrFormat, m.From, body)
	}
}

// takeRaft lets Raft have a message, unless this member cannot keep what Raft would answer.
func (g *Group) takeRaft(m *Raft) error {
	term := g.raft.BasicStatus().GetTerm()
	switch t := m.GetType(); {
	case m.GetTerm() < term:
	case g.asksJoinerToVote(m.Message), g.witnesses.holdsBack(m.Message), g.refusesVote(m.Message),
		g.candidateLacksCommit(m.Message), g.awaitsNewerLog(m.Message):
		return nil
	case t == pb.MsgTimeoutNow && g.condition() != Fit:
		return nil
	case t == pb.MsgHeartbeat && Index(m.GetCommit()) > g.marks.last():
		if g.torn != nil && g.peerKind(MemberID(m.GetFrom())) != PeerExempt {
			return nil // The next LastEntryRequest makes that leader start a new term.
		}
		g.lose(Outdated, fmt.Errorf("member %d knows that it had mark %d, and it has %d", m.GetFrom(),
			m.GetCommit(), g.marks.last()))
		return nil
	case t == pb.MsgApp || t == pb.MsgSnap:
		if m.GetTerm() > term || t == pb.MsgSnap {
			// Whatever becomes of the message, its sender leads; and this member does not.
			g.step(&pb.Message{Type: pb.MsgHeartbeat.Enum(), From: m.From, To: m.To, Term: m.Term})
		}
		if g.acceptsAsTiebreaker(m) {
			g.fetch = nil // A damaged member repeats its request only when the leader does.
		} else if g.condition() >= Copying {
			return nil
		}
		if t == pb.MsgApp {
			return g.takeMarks(m)
		}
		at := m.GetSnapshot().GetMetadata()
		if g.lacks(Index(at.GetIndex()), Term(at.GetTerm())) {
			g.beginFetch(MemberID(m.GetFrom()), Term(m.GetTerm()))
			return nil
		}
	}
	g.step(m.Message)
	return nil
}

func (g *Group) step(m *pb.Message) {
	_ = g.raft.Step(m) // What Raft refuses is a lost message, such as one of a former member.
	g.checkLeadership()
}

// lacks says whether a mark that is committed is not among this member's.
func (g *Group) lacks(i Index, t Term) bool {
	return i > Index(g.raft.BasicStatus().GetCommit()) && !g.marks.has(i, t)
}

// takeMarks appends the bytes of new marks, and only then gives those to Raft, which could not take
// them back. So a mark whose bytes find no room is a lost message.
func (g *Group) takeMarks(m *Raft) error {
	l, entries, before := &g.marks, m.GetEntries(), Index(m.GetIndex())
	if g.leavesOtherHistory(MemberID(m.GetFrom()), EntryID{Term(m.GetLogTerm()), before}) {
		return nil
	}
	if m.GetIndex() < g.raft.BasicStatus().GetCommit() || !l.has(before, Term(m.GetLogTerm())) {
		if before > l.last() {
			// A leader that counts on marks which a torn write has lost would repeat this message at once.
			g.requestLastEntries()
		}
		g.step(m.Message) // It takes nothing, and says where it is.
		return nil
	}
	if len(m.Bytes) != len(entries) {
		return fmt.Errorf("%w: %d marks come with the bytes of %d", ErrFormat, len(entries), len(m.Bytes))
	}
	g.fetch = nil // The leader has the marks after all.
	known := 0
	for known < len(entries) && l.has(before+1+Index(known), Term(entries[known].GetTerm())) {
		known++
	}
	fresh, err := g.decodeMarks(before+Index(known), entries[known:])
	if err != nil {
		return err
	}
	if known < len(entries) && before+Index(known) < l.last() {
		return g.cutMarks(before + Index(known))
	}
	taken, err := g.appendMarks(fresh, m.Bytes[known:])
	if err != nil && len(taken) == 0 {
		return err
	}
	g.step(&pb.Message{
		Type: m.Type, From: m.From, To: m.To, Term: m.Term, Index: m.Index, LogTerm: m.LogTerm,
		Commit: m.Commit, Entries: entries[:known+len(taken)],
	})
	for _, one := range taken {
		l.add(one)
	}
	return err
}

// appendMarks appends the bytes of marks, and returns those of which all are there.
func (g *Group) appendMarks(list []*mark, bytes []MarkBytes) (taken []*mark, err error) {
	if g.health.lost == Damaged {
		g.tiebreak.lacksBytes = g.tiebreak.lacksBytes ||
			slices.ContainsFunc(list, func(m *mark) bool { return len(m.steps) > 0 })
		return list, nil
	}
	if len(list) > 0 && !g.replicas.areCut() {
		if err := g.tendReplicas(); err != nil {
			return nil, err
		}
		if !g.replicas.areCut() {
			return nil, ErrBusy
		}
	}
	for i, m := range list {
		if err := g.appendBytes(m, bytes[i]); err != nil {
			if mutant.On(mutant.RaftBeforeBytes) {
				return append(taken, &mark{entry: m.entry}), nil
			}
			for k := range m.steps {
				g.replicas.cut[m.steps[k].partition] = struct{}{}
			}
			return taken, err
		}
		taken = append(taken, m)
	}
	return taken, nil
}

func (g *Group) appendBytes(m *mark, bytes MarkBytes) error {
	if len(bytes) != len(m.steps) {
		return fmt.Errorf("%w: mark %d has %d partitions, and the bytes of %d", log.ErrBadBatch,
			m.index(), len(m.steps), len(bytes))
	}
	for i := range m.steps {
		s := &m.steps[i]
		if g.o.Host.IsDeleted(s.partition) {
			continue
		}
		if s.from != s.to && len(bytes[i][0])+len(bytes[i][1]) == 0 {
			return errDeletedThere
		}
		r, err := g.replica(s.partition)
		if err == nil && endsOf(r) != s.from {
			return fmt.Errorf("%w: mark %d continues partition %d at %d, and it ends at %d", log.ErrBadBatch,
				m.index(), s.partition, s.from, endsOf(r))
		}
		for _, kind := range kinds {
			if err == nil && s.from[kind] < s.to[kind] {
				err = g.appendTo(r, kind, bytes[i][kind], 0)
			}
		}
		if err != nil {
			return err
		}
		if ends := endsOf(r); ends != s.to {
			return fmt.Errorf("%w: with mark %d partition %d ends at %d, not at %d", log.ErrBadBatch,
				m.index(), s.partition, ends, s.to)
		}
	}
	return nil
}

// cutMarks drops the marks behind an index, which the leader does not have: first durably, and then
// their bytes. It returns errLater, so that the message which asks for it is taken after that.
func (g *Group) cutMarks(keep Index) error {
	if !g.isQuiet() {
		return errLater
	}
	r := g.newRecord()
	r.keep, r.whole = keep, min(g.whole, keep)
	if err := g.writeAhead(r); err != nil {
		return ownError(err)
	}
	for _, m := range g.marks.behind(keep) {
		for i := range m.steps {
			g.replicas.cut[m.steps[i].partition] = struct{}{}
		}
	}
	g.marks.cut(keep)
	g.whole = r.whole
	if err := g.restartRaft(); err != nil {
		return err
	}
	return errLater
}
