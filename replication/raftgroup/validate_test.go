package raftgroup

import (
	"errors"
	"flag"
	"math"
	"math/rand/v2"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// raftMessage builds a Raft message in the leader's term.
func raftMessage(leader *node, from, to MemberID, t pb.MessageType, change func(m *Raft)) *Message {
	m := &Raft{Message: &pb.Message{
		Type: t.Enum(), From: new(uint64(from)), To: new(uint64(to)), Term: new(uint64(leader.epoch)),
	}}
	change(m)
	return &Message{Version: formatVersion, From: from, To: to, Body: m}
}

// TestInvalidMessagesAreDropped checks that the Raft group continues in the same term and the
// recipient can restart.
func TestInvalidMessagesAreDropped(t *testing.T) {
	response := func(t pb.MessageType, change func(m *Raft)) func(*node) *Message {
		return func(leader *node) *Message { return raftMessage(leader, 3, 1, t, change) }
	}
	entry := func(change func(e *pb.Entry)) func(*node) *Message {
		return func(leader *node) *Message {
			last, term := uint64(leader.marks.last()), uint64(leader.epoch)
			e := &pb.Entry{Index: new(last + 1), Term: &term}
			change(e)
			return raftMessage(leader, 1, 2, pb.MsgApp, func(m *Raft) {
				m.Index, m.LogTerm, m.Commit = &last, &term, new(last+1)
				m.Entries, m.Batches = []*pb.Entry{e}, []MarkBatches{nil}
			})
		}
	}
	membership := func(t pb.ConfChangeType, ids ...MemberID) func(*node) *Message {
		change := &pb.ConfChangeV2{}
		addChanges(change, t, ids)
		data, _ := proto.Marshal(change)
		return entry(func(e *pb.Entry) { e.Type, e.Data = pb.EntryConfChangeV2.Enum(), data })
	}
	for name, message := range map[string]func(leader *node) *Message{
		"a short context":        response(pb.MsgHeartbeatResp, func(m *Raft) { m.Context = []byte("x") }),
		"a context never sent":   response(pb.MsgHeartbeatResp, func(m *Raft) { m.Context = []byte("12345678") }),
		"a term beyond int32":    response(pb.MsgHeartbeatResp, func(m *Raft) { m.Term = new(uint64(1 << 31)) }),
		"the last term of int32": response(pb.MsgHeartbeatResp, func(m *Raft) { m.Term = new(uint64(math.MaxInt32)) }),
		"an ack beyond the log":  response(pb.MsgAppResp, func(m *Raft) { m.Index = new(uint64(1000)) }),
		"an entry of term 0":     entry(func(e *pb.Entry) { e.Term = nil }),
		"a malformed entry":      entry(func(e *pb.Entry) { e.Data = []byte("abc") }),
		"an old kind of change":  entry(func(e *pb.Entry) { e.Type = pb.EntryConfChange.Enum() }),
		"a malformed change": entry(func(e *pb.Entry) {
			e.Type, e.Data = pb.EntryConfChangeV2.Enum(), []byte("abc")
		}),
		"a mark of an exabyte": entry(func(e *pb.Entry) { e.Data = encodeMark(nil, 1<<60) }),
		"invalid bounds": entry(func(e *pb.Entry) {
			e.Data = encodeMark([]partitionDelta{{bounds: "invalid"}}, 0)
		}),
		"leave joint when not joint": membership(pb.ConfChangeAddNode),
		"no voters are left":         membership(pb.ConfChangeRemoveNode, 1, 2, 3),
		"a snapshot without voters": func(leader *node) *Message {
			s := leader.marks.applied.clone()
			s.members = &pb.ConfState{Learners: []uint64{2}}
			return &Message{Version: formatVersion, From: 1, To: 2, Body: &SnapshotResponse{Snapshot: s}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLeader(t, 3, func(w *world, leader *node) {
				m, term := message(leader), leader.Status().Term
				n := w.node(m.To)
				n.o.CheckPosition = func(at Position) error {
					if at.Bounds == "invalid" {
						return errors.New("invalid bounds")
					}
					return nil
				}
				w.deliver(m)
				w.mustCommit(1, 2, 3)
				w.mustLogOnce(n.id, "dropped an invalid message")
				if n.Status().Term != term {
					w.fail("the term has changed from %d to %d", term, n.Status().Term)
				}
				w.restart(n)
				w.elect(n.id)
			})
		})
	}
}

var wrongFieldSeeds = flag.Int("group.wrong", 30, "number of seeds that TestWrongFields runs")

// TestWrongFields mutates single bytes and numbers in real messages during elections, membership
// changes and snapshot transfers. A mutated message can look valid, so progress is not required. No
// member may panic or fail, either immediately or after a restart.
func TestWrongFields(t *testing.T) {
	for seed := range seeds.Many(*wrongFieldSeeds) {
		inWorld(t, seed, 3, func(w *world) {
			w.want(1, 2, 3)
			w.write(w.elect(1), 8)
			w.isUnchecked, w.markBytes = true, 4<<10
			w.drops = func(m *Message) bool {
				if wrong := withWrongField(m, w.rng); wrong != nil && w.rng.IntN(8) == 0 {
					w.tracef("%d gets %+v", m.To, wrong.Body)
					w.node(m.To).Receive(wrong)
				}
				return false
			}
			for range 300 {
				up := w.up()
				switch n, k := up[w.rng.IntN(len(up))], w.rng.IntN(100); {
				case k < 3:
					w.restart(n)
				case k < 6:
					n.TransferLeadership(up[w.rng.IntN(len(up))].id)
				case k < 8 && len(w.nodes) < 6:
					w.want(w.desired[1], w.desired[2], w.add(nil).id)
				case n.epoch > 0:
					n.ReadIndex()
					w.produce(n, 4)
				}
				w.tick()
				w.exchange(10)
			}
		})
	}
}

// withWrongField returns a well-formed copy of a message with one wrong field, or nil.
func withWrongField(m *Message, rng *rand.Rand) *Message {
	wrong, _ := overTheWire(m)
	number := func(n uint64) *uint64 {
		return &[]uint64{0, n - 1, n + 1, n + 100, 1 << 31, 1 << 63, math.MaxUint64}[rng.IntN(7)]
	}
	if r, ok := wrong.Body.(*Raft); ok && rng.IntN(2) == 0 {
		fields := []**uint64{&r.Term, &r.LogTerm, &r.Index, &r.Commit, &r.RejectHint}
		switch k := rng.IntN(len(fields) + 3); {
		case k < len(fields) && *fields[k] != nil:
			*fields[k] = number(**fields[k])
		case k == len(fields):
			r.Type = sentTypes[rng.IntN(len(sentTypes))].Enum()
		case k == len(fields)+1:
			r.Reject = new(!r.GetReject())
		default:
			r.Context = append(make([]byte, 0, 9), byte(rng.IntN(5)))[:1+rng.IntN(9)]
		}
		wrong, _ = overTheWire(wrong)
		return wrong
	}
	parts, _ := wrong.Encode(nil)
	const headerBytes = 7 // A wrong count or condition would disable a member and end the run early.
	if len(parts[0]) <= headerBytes {
		return nil
	}
	parts[0][headerBytes+rng.IntN(len(parts[0])-headerBytes)] = byte(rng.IntN(128) >> rng.IntN(7))
	var p []byte
	for _, part := range parts {
		p = append(p, part...)
	}
	wrong, _ = Decode(p)
	return wrong
}
