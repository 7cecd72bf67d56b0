package group

import (
	"fmt"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// round is one write to the own log, and what follows once it is durable.
type round struct {
	ready     *raft.Ready // nil: the write is none of Raft's
	isWritten bool
	syncs     bool
	// repeats says that the header has to be written a second time, and isRepeated that it was.
	repeats, isRepeated bool
	owed                []owedEnd // must be durable
	then                func() error
}

// owedEnd is up to where a log must be durable.
type owedEnd struct {
	log *log.Log
	end Offset
	of  PartitionID // unless it is the own log
}

// isOwed says whether a round still waits for that. The log of a deleted partition may never get
// there.
func (g *Group) isOwed(o owedEnd) bool {
	return o.log.FlushedEnd() < o.end && (o.log == g.own.Log || !g.o.Host.IsDeleted(o.of))
}

// beginRound takes what Raft has ready. If there is nothing, it does what needs a quiet moment.
func (g *Group) beginRound() error {
	if g.round != nil {
		return nil
	}
	r := &round{syncs: g.owesSync || g.owesHeader, repeats: g.owesHeader}
	switch {
	case g.raft.HasReady():
		r.ready = new(g.raft.Ready())
		r.syncs = r.syncs || r.ready.MustSync
		if err := g.takeReady(r.ready); err != nil {
			return err
		}
	case r.syncs:
	case g.copying > 0:
		return g.endCopy()
	default:
		return g.forgetMarks()
	}
	g.round, g.owesSync = r, false
	return nil
}

// takeReady puts vote, commit index and a leader's new marks into memory, and sends what need not
// wait for the disk.
func (g *Group) takeReady(ready *raft.Ready) error {
	l := &g.marks
	if hard := ready.HardState; !raft.IsEmptyHardState(hard) {
		l.term, l.vote, l.commit = Term(hard.GetTerm()), MemberID(hard.GetVote()), Index(hard.GetCommit())
	}
	for _, e := range ready.Entries {
		if Index(e.GetIndex()) <= l.last() {
			continue // A follower has it already: see takeMarks.
		}
		m, err := decodeMark(e)
		if err != nil {
			return err
		}
		l.add(m)
	}
	for _, s := range ready.ReadStates {
		g.confirmed(s.RequestCtx)
	}
	return g.sendAsLeader(ready.Messages)
}

// finishRound ends the round, if all that it waits for is durable.
func (g *Group) finishRound() error {
	r := g.round
	if !r.isWritten {
		if err := g.writeRound(r); err != nil || !r.isWritten {
			return err
		}
	}
	for len(r.owed) > 0 && !g.isOwed(r.owed[0]) {
		r.owed = r.owed[1:]
	}
	if len(r.owed) > 0 {
		return nil
	}
	if r.syncs {
		g.whole, g.durableCommit = g.marks.last(), g.marks.commit
	}
	vote := ballot{g.marks.term, g.marks.vote}
	if (r.repeats || vote != g.durableVote) && !r.isRepeated && !mutant.On(mutant.VoteWrittenOnce) {
		return g.repeatHeader(r)
	}
	g.round, g.durableVote = nil, vote
	if r.then != nil {
		return r.then()
	}
	if r.ready == nil {
		return nil
	}
	for _, m := range r.ready.Messages {
		if !isLeaders(m) && g.maySend(m) {
			g.send(MemberID(m.GetTo()), &Raft{Message: m})
		}
	}
	if err := g.apply(r.ready.CommittedEntries); err != nil {
		return err
	}
	g.raft.Advance(*r.ready)
	return nil
}

// ballot is a term, and the vote that was cast in it.
type ballot struct {
	term Term
	vote MemberID
}

// repeatHeader extends a round by a second write. A start drops a corrupt last write as a torn one.
// Peers can return the marks that it held, but not a vote, nor a record that allowed this member to
// delete something. Rounds that only append or commit marks are never repeated.
func (g *Group) repeatHeader(r *round) error {
	if _, err := g.own.write(g.newRecord()); err != nil {
		return g.judgeOwn(err)
	}
	r.isRepeated, r.owed = true, []owedEnd{{log: g.own.Log, end: g.own.End()}}
	g.own.member.Dirty()
	return nil
}

// writeRound appends the round's record, and asks the group commit for it and for the bytes of its
// marks. Raft cannot take back what it has ready: on a full disk this is tried until it succeeds.
func (g *Group) writeRound(r *round) error {
	var ready raft.Ready
	if r.ready != nil {
		ready = *r.ready
	}
	record := g.newRecord()
	record.keep, record.entries = g.marks.last()-Index(len(ready.Entries)), ready.Entries
	at := g.own.End()
	if g.owesHeader || len(ready.Entries) > 0 || !raft.IsEmptyHardState(ready.HardState) {
		if _, err := g.own.write(record); err != nil {
			return g.judgeOwn(err)
		}
	}
	r.isWritten, g.owesHeader = true, false
	for _, m := range g.marks.behind(record.keep) {
		if m.written = at; !g.tiebreak.lacksBytes {
			r.owe(m, g.o.Host)
		}
	}
	if r.syncs {
		r.owed = append(r.owed, owedEnd{log: g.own.Log, end: g.own.End()})
		g.own.member.Dirty()
	}
	// Who waits for older marks need not wait for this sync, too.
	committed, n := ready.CommittedEntries, 0
	for n < len(committed) && Index(committed[n].GetIndex()) <= g.whole {
		n++
	}
	return g.apply(committed[:n])
}

// owe lets the round wait for the bytes of a mark.
func (r *round) owe(m *mark, host Host) {
	for i := range m.steps {
		s := &m.steps[i]
		replica := host.Replica(s.partition)
		if replica == nil || s.from == s.to {
			continue
		}
		replica.Enlist()
		for _, kind := range kinds {
			if s.to[kind] > s.from[kind] {
				r.owed = append(r.owed, owedEnd{replica.Log(kind), s.to[kind], s.partition})
			}
		}
	}
}

// writeAhead appends a record that is none of Raft's. Nothing more happens until it is durable.
func (g *Group) writeAhead(r *record) error {
	if _, err := g.own.write(r); err != nil {
		return err
	}
	g.own.member.Dirty()
	g.round = &round{
		isWritten: true, syncs: true, repeats: true, owed: []owedEnd{{g.own.Log, g.own.End(), 0}},
	}
	return nil
}

// apply takes entries that are committed, and durable here.
func (g *Group) apply(entries []*pb.Entry) error {
	l := &g.marks
	for _, e := range entries {
		if Index(e.GetIndex()) <= l.applied.index {
			continue
		}
		m := l.at(Index(e.GetIndex()))
		if e.GetType() == pb.EntryConfChangeV2 {
			change, err := m.change()
			if err != nil {
				return fmt.Errorf("%w: the change of members at %d: %w", ErrFormat, m.index(), err)
			}
			m.members = g.raft.ApplyConfChange(change)
		}
		l.applied.apply(m)
		g.replicas.tell(m, l.applied)
		g.applied(m)
	}
	if mutant.On(mutant.LeaseCommits) && g.leader.leads {
		for _, m := range l.behind(l.applied.index) {
			g.replicas.tell(m, &State{positions: l.newest})
		}
	}
	return g.tellReplicas()
}
