package raftgroup

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/throttle"
)

// This file encodes and decodes messages. A mark is a Raft entry that holds the new end offsets of
// some partitions, but not their batches.

// The message kinds. The kind is the byte after the format version.
const (
	kindRaft = kindRecord + 1 + iota
	kindHello
	kindRemovalNotice
	kindSnapshotRequest
	kindSnapshotResponse
	kindChunkRequest
	kindChunk
	kindLastEntryRequest
	kindLastEntryResponse
	kindPacedChunkRequest
	kindPacedChunk
)

// IsUrgent reports whether the message should bypass queued bulk data. Such messages are small, and
// their order relative to appends does not matter.
func (m *Message) IsUrgent() bool {
	switch body := m.Body.(type) {
	case *Raft:
		return body.GetType() != pb.MsgApp
	case *SnapshotResponse, *Chunk:
		return false
	default:
		return true
	}
}

// size returns the number of bytes of partition data in the message.
func (m *Message) size() (n int) {
	switch body := m.Body.(type) {
	case *Raft:
		for _, mark := range body.Batches {
			for i := range mark {
				n += len(mark[i][0]) + len(mark[i][1])
			}
		}
	case *Chunk:
		n = int(body.size())
	}
	return n
}

// Encode returns the message as slices to be sent in order. The first is appended to head. The
// others alias the message's batches, which avoids a copy.
func (m *Message) Encode(head []byte) (parts [][]byte, err error) {
	parts = [][]byte{nil}
	begin := func(kind byte, numbers ...uint64) []byte {
		p := appendNumbers(append(head, m.Version, kind), uint64(m.From), uint64(m.To),
			uint64(m.Condition), uint64(m.Count), uint64(m.Seen))
		return appendNumbers(p, numbers...)
	}
	var p []byte
	switch b := m.Body.(type) {
	case *Raft:
		p = begin(kindRaft, uint64(proto.Size(b.Message)))
		if p, err = (proto.MarshalOptions{UseCachedSize: true}).MarshalAppend(p, b.Message); err != nil {
			return nil, fmt.Errorf("encode a Raft message: %w", err)
		}
		p, parts = appendMarkBatches(p, parts, b.Batches)
	case *Hello:
		p = binary.AppendVarint(begin(kindHello, uint64(b.Applied)), int64(b.SentAt))
		p = binary.AppendVarint(p, b.AheadMs)
	case *RemovalNotice:
		p = begin(kindRemovalNotice)
	case *SnapshotRequest:
		p = begin(kindSnapshotRequest, b.Serial, uint64(b.Term), uint64(b.Committed))
	case *SnapshotResponse:
		p = b.Snapshot.appendTo(begin(kindSnapshotResponse, b.Serial))
	case *ChunkRequest:
		kind, pace := b.kind()
		p = appendNumbers(begin(kind, pace...), b.Serial, uint64(b.Term), uint64(b.Partition))
		p = appendEnds(appendEnds(p, b.From), b.To)
	case *Chunk:
		kind, pace := b.kind()
		p = appendEnds(appendNumbers(begin(kind, pace...), b.Serial, uint64(b.Kind)), b.Snapshot.Ends)
		for _, l := range b.Logs {
			p = appendNumbers(p, uint64(l.First), uint64(l.Start), uint64(l.GapsBelow), uint64(l.Rewrites))
		}
		p = appendNumbers(appendText(p, b.Snapshot.Data), uint64(len(b.Batches)))
		parts = append(parts, b.Batches)
	case *LastEntryRequest:
		p = begin(kindLastEntryRequest, b.Nonce, uint64(b.Last))
	case *LastEntryResponse:
		p = begin(kindLastEntryResponse, b.Nonce, uint64(b.Last.Term), uint64(b.Last.Index),
			uint64(b.LeaderTerm), uint64(len(b.Voters)))
		for _, id := range b.Voters {
			p = appendNumbers(p, uint64(id))
		}
	}
	parts[0] = p
	return parts, nil
}

// kind returns the message kind, and the numbers that a paced message has before its other fields.
func (b *ChunkRequest) kind() (kind byte, pace []uint64) {
	if !b.IsPaced {
		return kindChunkRequest, nil
	}
	return kindPacedChunkRequest, []uint64{uint64(b.Allowance)}
}

func (b *Chunk) kind() (kind byte, pace []uint64) {
	if b.Pace == nil {
		return kindChunk, nil
	}
	pace = []uint64{0, uint64(b.Pace.Priority), uint64(b.Pace.Written)}
	if b.Pace.IsHeld {
		pace[0] = 1
	}
	return kindPacedChunk, pace
}

func appendEnds(p []byte, e Ends) []byte { return appendNumbers(p, uint64(e[0]), uint64(e[1])) }

func (d *reader) ends() Ends { return Ends{d.offset(), d.offset()} }

// appendMarkBatches appends the lengths of batches to p, and the batches to parts.
func appendMarkBatches(p []byte, parts [][]byte, marks []MarkBatches) ([]byte, [][]byte) {
	for _, mark := range marks {
		p = appendNumbers(p, uint64(len(mark)))
		for i := range mark {
			for _, batches := range mark[i] {
				if p = appendNumbers(p, uint64(len(batches))); len(batches) > 0 {
					parts = append(parts, batches)
				}
			}
		}
	}
	return p, parts
}

// Decode decodes the output of Encode. The batches alias p, and are validated when they are
// appended.
func Decode(p []byte) (*Message, error) {
	if len(p) < 2 {
		return nil, fmt.Errorf("%w: a message of %d bytes", ErrFormat, len(p))
	}
	kind := p[1]
	d, err := beginReading(p, min(max(kind, kindRaft), kindPacedChunk))
	if err != nil {
		return nil, err
	}
	m := &Message{
		Version: formatVersion, From: MemberID(d.number()), To: MemberID(d.number()),
		Condition: Condition(d.Unsigned(uint64(Removed))), Count: d.offset(), Seen: d.offset(),
	}
	switch kind {
	case kindRaft:
		m.Body = readRaft(d, m, p)
	case kindHello:
		m.Body = &Hello{Applied: Index(d.number()), SentAt: clock.UnixMs(d.Signed()), AheadMs: d.Signed()}
	case kindRemovalNotice:
		m.Body = &RemovalNotice{}
	case kindSnapshotRequest:
		m.Body = &SnapshotRequest{
			Serial: d.number(), Term: Term(d.number()), Committed: Index(d.number()),
		}
	case kindSnapshotResponse:
		m.Body = &SnapshotResponse{Serial: d.number(), Snapshot: readSnapshot(d)}
	case kindChunkRequest, kindPacedChunkRequest:
		m.Body = readChunkRequest(d, kind == kindPacedChunkRequest)
	case kindChunk, kindPacedChunk:
		m.Body = readChunk(d, kind == kindPacedChunk)
	case kindLastEntryRequest:
		m.Body = &LastEntryRequest{Nonce: d.number(), Last: Index(d.number())}
	default:
		m.Body = readLastEntryResponse(d)
	}
	if !d.IsDone() {
		return nil, fmt.Errorf("%w: malformed message of kind %d", ErrFormat, kind)
	}
	return m, nil
}

func readChunkRequest(d *reader, isPaced bool) *ChunkRequest {
	b := &ChunkRequest{IsPaced: isPaced}
	if isPaced {
		b.Allowance = int64(d.Unsigned(math.MaxInt64))
	}
	b.Serial, b.Term, b.Partition = d.number(), Term(d.number()), PartitionID(d.number())
	b.From, b.To = d.ends(), d.ends()
	return b
}

func readChunk(d *reader, isPaced bool) *Chunk {
	b := &Chunk{}
	if isPaced {
		b.Pace = &Pace{
			IsHeld: d.Unsigned(1) == 1, Priority: throttle.Priority(d.Unsigned(uint64(throttle.Blocking))),
			Written: int64(d.Unsigned(math.MaxInt64 / 2)),
		}
	}
	b.Serial, b.Kind = d.number(), progress.LogKind(d.Unsigned(1))
	b.Snapshot.Ends = d.ends()
	for i := range b.Logs {
		b.Logs[i] = SourceLog{
			First: d.offset(), Start: d.offset(), GapsBelow: Offset(d.Unsigned(math.MaxInt64)),
			Rewrites: int64(d.Unsigned(math.MaxInt64)),
		}
	}
	b.Snapshot.Data, b.Batches = d.text(), d.text()
	return b
}

func readLastEntryResponse(d *reader) *LastEntryResponse {
	b := &LastEntryResponse{
		Nonce: d.number(), Last: EntryID{Term(d.Unsigned(termMax)), Index(d.Unsigned(indexMax))},
		LeaderTerm: Term(d.Unsigned(termMax)),
	}
	for range d.Unsigned(peersMax) {
		b.Voters = append(b.Voters, MemberID(d.number()))
	}
	return b
}

// sentTypes lists the Raft message types that members exchange.
var sentTypes = []pb.MessageType{
	pb.MsgApp, pb.MsgAppResp, pb.MsgHeartbeat, pb.MsgHeartbeatResp, pb.MsgSnap, pb.MsgTimeoutNow,
	pb.MsgPreVote, pb.MsgPreVoteResp, pb.MsgVote, pb.MsgVoteResp,
}

// readRaft decodes a Raft body, which extends to the end of p. It rejects messages that no correct
// peer would send, because the Raft library panics on them.
func readRaft(d *reader, m *Message, p []byte) *Raft {
	b := &Raft{Message: &pb.Message{}}
	d.Require(proto.Unmarshal(d.text(), b.Message) == nil)
	d.Require(slices.Contains(sentTypes, b.GetType()) && b.GetTerm() != 0 &&
		b.GetFrom() == uint64(m.From) && b.GetTo() == uint64(m.To))
	d.Require(b.GetType() != pb.MsgSnap || b.GetSnapshot().GetMetadata().GetConfState() != nil)
	var lengths []int
	for i, e := range b.GetEntries() {
		d.Require(e.GetIndex() == b.GetIndex()+1+uint64(i) && e.GetTerm() <= b.GetTerm())
		b.Batches = append(b.Batches, make(MarkBatches, d.count()))
		for range 2 * len(b.Batches[i]) {
			lengths = append(lengths, d.count())
		}
		if d.Failed() {
			return b
		}
	}
	rest := p[len(p)-d.Len():]
	for _, mark := range b.Batches {
		for i := range 2 * len(mark) {
			n := min(lengths[0], len(rest))
			d.Require(n == lengths[0])
			mark[i/2][i%2], rest, lengths = rest[:n:n], rest[n:], lengths[1:]
		}
	}
	if !d.Failed() {
		*d = *readerOf(rest)
	}
	return b
}
