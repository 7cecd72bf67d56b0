package raftgroup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
)

// The Raft library trusts its peers, and panics at a message that no correct peer would send.
// Decode checks the form of a message. The checks here compare its fields with this member's state,
// before anything of the message is stored.
//
// A mark is a Raft entry that holds the new end offsets of some partitions, but not their batches.
// A position is a partition's end offsets plus its bounds, such as the log start offset.

const (
	// termMax is the highest term: a term is the leader epoch of partitions, which is an int32.
	termMax = math.MaxInt32
	// termJumpMax is how far a peer's term may be ahead. An election adds 1, and a forced recovery
	// adds 65,536. Without this bound, one wrong message could use up all remaining terms.
	termJumpMax = 1 << 24
	// indexMax and markBytesMax keep sums of indexes and of sizes from overflowing.
	indexMax, markBytesMax = 1 << 62, 1 << 40
)

// errInvalidMessage marks a message that no correct member would send. The message is dropped.
var errInvalidMessage = errors.New("invalid message")

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %w", errInvalidMessage, fmt.Errorf(format, args...))
}

// logInvalid reports a dropped message, at most once in stallTicks.
func (g *Group) logInvalid(from MemberID, err error) {
	if g.now < g.nextInvalidLog {
		return
	}
	g.nextInvalidLog = g.now + stallTicks
	g.o.Logger.Warn("dropped an invalid message from another member; if this repeats, check the"+
		" version and the hardware of that broker", zap.Uint64("from", uint64(from)), zap.Error(err))
}

// validate returns errInvalidMessage for a message that must not be handled.
func (g *Group) validate(m *Message) error {
	switch body := m.Body.(type) {
	case *Raft:
		return g.validateRaft(body.Message)
	case *SnapshotResponse:
		return g.validateSnapshot(body.Snapshot)
	case *Chunk:
		for _, l := range body.Logs {
			if l.First > l.Start {
				return invalid("a log starts at offset %d, before its first batch at %d", l.Start, l.First)
			}
		}
	}
	return nil
}

func (g *Group) validateRaft(m *pb.Message) error {
	s := g.raft.BasicStatus()
	// A member without marks is joining, and cannot know which term to expect.
	if m.GetTerm() > termMax || g.marks.last() > 0 && m.GetTerm() > s.GetTerm()+termJumpMax {
		return invalid("term %d is too high; this member is in term %d", m.GetTerm(), s.GetTerm())
	}
	if max(m.GetIndex(), m.GetCommit(), m.GetSnapshot().GetMetadata().GetIndex()) > indexMax {
		return invalid("an index is above %d", uint64(indexMax))
	}
	if s.RaftState != raft.StateLeader || m.GetTerm() != s.GetTerm() {
		return nil
	}
	switch t, context := m.GetType(), m.GetContext(); {
	case t == pb.MsgAppResp && !m.GetReject() && Index(m.GetIndex()) > g.marks.last():
		return invalid("acknowledgement of index %d beyond the last index %d", m.GetIndex(),
			g.marks.last())
	case t == pb.MsgHeartbeatResp && len(context) > 0 && !g.heartbeats.wasSent(m):
		return invalid("a heartbeat response has a context of %d bytes that was never sent", len(context))
	}
	return nil
}

// heartbeatContexts tracks the contexts that a leader has put into its heartbeats. The library
// counts read index requests in them, and uses the count in a response as a slice index.
type heartbeatContexts struct{ term, highest uint64 }

func (h *heartbeatContexts) record(heartbeat *pb.Message) {
	if context := heartbeat.GetContext(); len(context) == 8 {
		h.term, h.highest = heartbeat.GetTerm(), binary.LittleEndian.Uint64(context)
	}
}

func (h *heartbeatContexts) wasSent(response *pb.Message) bool {
	context := response.GetContext()
	return len(context) == 8 && response.GetTerm() == h.term &&
		binary.LittleEndian.Uint64(context) <= h.highest
}

// decodeMarks decodes and validates entries that will be appended after the given local index.
func (g *Group) decodeMarks(after Index, entries []*pb.Entry) ([]*mark, error) {
	l := &g.marks
	list, term := make([]*mark, len(entries)), l.termOf(after)
	for i, e := range entries {
		m, err := decodeMark(e)
		if err != nil {
			return nil, invalid("%w", err)
		}
		if m.term() < max(term, 1) || m.batchBytes > markBytesMax ||
			m.isChange() && e.GetType() != pb.EntryConfChangeV2 {
			return nil, invalid("mark %d has term %d after term %d, type %d and %d bytes", m.index(),
				m.term(), term, e.GetType(), m.batchBytes)
		}
		for k := range m.deltas {
			s := &m.deltas[k]
			if err := g.validatePosition(s.partition, Position{s.to, s.bounds}); err != nil {
				return nil, err
			}
		}
		list[i], term = m, m.term()
	}
	if slices.ContainsFunc(list, (*mark).isChange) {
		unapplied := l.after(l.applied.index)[:after-l.applied.index]
		if _, err := configurationAfter(l.applied.members, slices.Concat(unapplied, list)); err != nil {
			return nil, invalid("%w", err)
		}
	}
	return list, nil
}

func (g *Group) validatePosition(id PartitionID, at Position) error {
	if g.o.CheckPosition == nil || at.Bounds == "" {
		return nil
	}
	if err := g.o.CheckPosition(at); err != nil {
		return invalid("partition %d: %w", id, err)
	}
	return nil
}

// validateSnapshot checks the snapshot in a SnapshotResponse.
func (g *Group) validateSnapshot(s *RaftSnapshot) error {
	if s.index > indexMax || s.term() == 0 || len(s.terms) > termsMax || len(s.removed) > peersMax {
		return invalid("snapshot has index %d, %d terms and %d removed members", s.index, len(s.terms),
			len(s.removed))
	}
	// A late snapshot from an earlier leader has a lower term. No valid snapshot has a higher one.
	if own := Term(g.raft.BasicStatus().GetTerm()); s.term() > own {
		return invalid("snapshot has term %d, but this member is in term %d", s.term(), own)
	}
	members, err := configurationAfter(s.members, nil)
	if err == nil {
		err = members.Equivalent(s.members)
	}
	if err != nil || len(s.members.Voters) == 0 {
		return invalid("snapshot has the invalid configuration %v", s.members)
	}
	for id, at := range s.positions {
		if err := g.validatePosition(id, at); err != nil {
			return err
		}
	}
	return nil
}
