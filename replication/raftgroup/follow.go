package raftgroup

import (
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/chronosdb/chronosdb/log"
)

// This file handles incoming messages and a follower's appends. A mark is a Raft entry that holds
// the new end offsets of some partitions, but not their batches. Conditions are ordered: Healthy <
// NotServing < DiskFull < ClockSkewed < Copying < Corrupt < StaleDisk < Removed.

// errLater leaves a message in the inbox until the next write to the Raft log has finished.
var errLater = errors.New("the message must wait for a write to the Raft log")

// readInbox handles messages in order until one has to wait. It also stops after a heartbeat
// interval, so that the messages handled so far get their responses. The first batch of a log
// creates its files, and thousands of those would keep a follower silent until its leader steps
// down.
func (g *Group) readInbox() error {
	until := g.mailbox.queuedTicks() + heartbeatTicks
	for len(g.inbox) > 0 && g.write == nil && g.mailbox.queuedTicks() < until {
		err := g.handleMessage(g.inbox[0])
		if errors.Is(err, errLater) {
			return nil
		}
		if errors.Is(err, errInvalidMessage) {
			g.logInvalid(g.inbox[0].From, err)
			err = nil
		}
		g.inbox[0].Release()
		g.inbox[0], g.inbox = nil, g.inbox[1:]
		if err := g.handleError(err); err != nil {
			return err
		}
	}
	return nil
}

// handleMessage handles one message. After a transient error the message counts as lost.
func (g *Group) handleMessage(m *Message) error {
	if m.To != g.o.ID || m.From == 0 || m.From == g.o.ID {
		return nil // The message is for an earlier disk incarnation of this broker.
	}
	if m.Version != formatVersion {
		return fmt.Errorf("%w: member %d sends messages of version %d; run the same version everywhere",
			ErrFormat, m.From, m.Version)
	}
	if err := g.validate(m); err != nil {
		return err
	}
	g.observePeer(m)
	switch body := m.Body.(type) {
	case *Hello:
		g.handleHello(m.From, body)
		return nil
	case *RemovalNotice:
		g.setFault(Removed, fmt.Errorf("removal notice from member %d", m.From))
		return nil
	case *LastEntryRequest:
		return g.handleLastEntryRequest(m.From, body)
	case *LastEntryResponse:
		g.handleLastEntryResponse(m.From, body)
		g.recordLastEntry(m.From, body.Last)
		return nil
	}
	if g.health.fault >= StaleDisk {
		if body, ok := m.Body.(*Raft); ok && body.GetType() == pb.MsgHeartbeat {
			g.tiebreak.leader, g.tiebreak.leaderUntil = m.From, g.now+silenceTicks
		}
		return nil
	}
	switch body := m.Body.(type) {
	case *Raft:
		if body.GetType() == pb.MsgAppResp && m.Condition >= Corrupt && !g.usesTiebreakers() &&
			Term(body.GetTerm()) <= g.marks.term {
			return nil // A corrupt member does not store the batches that it acknowledges.
		}
		return g.handleRaft(body)
	case *SnapshotRequest:
		return g.handleSnapshotRequest(m.From, body)
	case *SnapshotResponse:
		return g.handleSnapshotResponse(m.From, body)
	case *ChunkRequest:
		return g.handleChunkRequest(m.From, body)
	case *Chunk:
		return g.handleChunk(m.From, body)
	default:
		return fmt.Errorf("%w: member %d sent an unknown message type %T", ErrFormat, m.From, body)
	}
}

// handleRaft passes a message to Raft, unless this member could not honor the vote or
// acknowledgement that Raft would send in response.
func (g *Group) handleRaft(m *Raft) error {
	term := g.raft.BasicStatus().GetTerm()
	switch t := m.GetType(); {
	case m.GetTerm() < term:
	case g.asksJoinerToVote(m.Message), g.barrier.holdsBack(m.Message), g.refusesVote(m.Message),
		g.candidateLacksCommit(m.Message), g.awaitsNewerLog(m.Message):
		return nil
	case t == pb.MsgTimeoutNow && g.condition() != Healthy:
		return nil
	case t == pb.MsgHeartbeat && Index(m.GetCommit()) > g.marks.last():
		if g.torn != nil && !g.isGone(MemberID(m.GetFrom())) {
			return nil // The next LastEntryRequest makes that leader start a new term.
		}
		g.setFault(StaleDisk, fmt.Errorf(
			"member %d knows that this member had index %d, but the local log ends at %d", m.GetFrom(),
			m.GetCommit(), g.marks.last()))
		return nil
	case t == pb.MsgApp || t == pb.MsgSnap:
		if m.GetTerm() > term || t == pb.MsgSnap {
			// Make Raft follow the sender even if the message itself is dropped below.
			g.step(&pb.Message{Type: pb.MsgHeartbeat.Enum(), From: m.From, To: m.To, Term: m.Term})
		}
		if g.acceptsAsTiebreaker(m) {
			g.fetch = nil // A corrupt member retries its request only when the leader retries.
		} else if g.condition() >= Copying {
			return nil
		}
		if t == pb.MsgApp {
			return g.handleAppend(m)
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
	_ = g.raft.Step(m) // A rejected message, such as one from a removed member, counts as lost.
	g.checkLeadership()
}

// lacks reports whether the local log is missing the committed entry with index i and term t.
func (g *Group) lacks(i Index, t Term) bool {
	return i > Index(g.raft.BasicStatus().GetCommit()) && !g.marks.has(i, t)
}

// handleAppend handles a MsgApp. It appends the batches of new marks before it passes the marks to
// Raft, because Raft cannot retract an entry. A mark whose batches cannot be written, for example
// on a full disk, is treated as lost in transit.
func (g *Group) handleAppend(m *Raft) error {
	l, entries, before := &g.marks, m.GetEntries(), Index(m.GetIndex())
	if g.detectDivergence(MemberID(m.GetFrom()), EntryID{Term(m.GetLogTerm()), before}) {
		return nil
	}
	if m.GetIndex() < g.raft.BasicStatus().GetCommit() || !l.has(before, Term(m.GetLogTerm())) {
		if before > l.last() {
			// If a torn write has lost acknowledged marks, the leader would resend this message in a tight
			// loop. The request makes the leader start a new term.
			g.requestLastEntries()
		}
		g.step(m.Message) // Raft appends nothing and responds with its own index.
		return nil
	}
	if len(m.Batches) != len(entries) {
		return fmt.Errorf("%w: an append has %d entries but batches for %d", ErrFormat, len(entries),
			len(m.Batches))
	}
	if g.isLeftBehind(Index(m.GetCommit())) {
		g.beginFetch(MemberID(m.GetFrom()), Term(m.GetTerm()))
		return nil
	}
	g.fetch = nil // The leader still has the marks, so no snapshot is needed.
	known := 0
	for known < len(entries) && l.has(before+1+Index(known), Term(entries[known].GetTerm())) {
		known++
	}
	fresh, err := g.decodeMarks(before+Index(known), entries[known:])
	if err != nil {
		return err
	}
	if known < len(entries) && before+Index(known) < l.last() {
		return g.truncateMarks(before + Index(known))
	}
	accepted, err := g.appendMarks(fresh, m.Batches[known:], Index(m.GetCommit()))
	if err != nil && len(accepted) == 0 {
		return err
	}
	g.step(&pb.Message{
		Type: m.Type, From: m.From, To: m.To, Term: m.Term, Index: m.Index, LogTerm: m.LogTerm,
		Commit: m.Commit, Entries: entries[:known+len(accepted)],
	})
	for _, one := range accepted {
		l.add(one)
	}
	return err
}

// appendMarks appends the batches of the marks. It returns the prefix of list that was fully
// appended, even together with an error. A corrupt member that only completes a quorum (a
// tiebreaker) accepts all marks without their batches.
func (g *Group) appendMarks(
	list []*mark, bytes []MarkBatches, leaderCommit Index,
) (accepted []*mark, err error) {
	if g.health.fault == Corrupt {
		g.tiebreak.lacksBatches = g.tiebreak.lacksBatches ||
			slices.ContainsFunc(list, func(m *mark) bool { return len(m.deltas) > 0 })
		return list, nil
	}
	if len(list) > 0 && !g.replicas.areTruncated() {
		if err := g.reconcileReplicas(); err != nil {
			return nil, err
		}
		if !g.replicas.areTruncated() {
			return nil, ErrBusy
		}
	}
	for i, m := range list {
		if err := g.checkRoom(m, leaderCommit); err != nil {
			return accepted, err
		}
		if err := g.appendBatches(m, bytes[i]); err != nil {
			for k := range m.deltas {
				g.replicas.truncate[m.deltas[k].partition] = struct{}{}
			}
			return accepted, err
		}
		accepted = append(accepted, m)
	}
	return accepted, nil
}

func (g *Group) appendBatches(m *mark, bytes MarkBatches) error {
	if len(bytes) != len(m.deltas) {
		return fmt.Errorf("%w: mark %d has %d partitions but batches for %d", log.ErrBadBatch,
			m.index(), len(m.deltas), len(bytes))
	}
	for i := range m.deltas {
		delta := &m.deltas[i]
		if g.o.Host.IsDeleted(delta.partition) {
			continue
		}
		if delta.from != delta.to && len(bytes[i][0])+len(bytes[i][1]) == 0 {
			return errDeletedOnLeader
		}
		r, err := g.replica(delta.partition)
		if err == nil && endsOf(r) != delta.from {
			return fmt.Errorf("%w: mark %d continues partition %d at %d, but its logs end at %d",
				log.ErrBadBatch,
				m.index(), delta.partition, delta.from, endsOf(r))
		}
		for _, kind := range kinds {
			if err == nil && delta.from[kind] < delta.to[kind] {
				err = r.Append(kind, bytes[i][kind], 0)
			}
		}
		if err != nil {
			return err
		}
		if ends := endsOf(r); ends != delta.to {
			return fmt.Errorf("%w: after mark %d, partition %d ends at %d, expected %d", log.ErrBadBatch,
				m.index(), delta.partition, ends, delta.to)
		}
	}
	return nil
}

// truncateMarks drops the marks after keep, which conflict with the leader's log. Their batches are
// truncated once that is durable. It returns errLater so that the current message is handled again
// afterwards.
func (g *Group) truncateMarks(keep Index) error {
	if !g.isIdle() {
		return errLater
	}
	r := g.newRecord()
	r.keep, r.durable = keep, min(g.durable, keep)
	if err := g.writeAhead(r); err != nil {
		return raftLogError(err)
	}
	for _, m := range g.marks.after(keep) {
		for i := range m.deltas {
			g.replicas.truncate[m.deltas[i].partition] = struct{}{}
		}
	}
	g.marks.truncate(keep)
	g.durable = r.durable
	if err := g.restartRaft(); err != nil {
		return err
	}
	return errLater
}
