package cluster

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/bufpool"
	"github.com/chronosdb/chronosdb/log/base/exactjson"
	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// frameVersion is the first byte of every frame. FORMAT.md specifies the layout.
const frameVersion = 1

// frameKind identifies the type of a frame's body.
type frameKind byte

const (
	frameGroup frameKind = iota + 1
	frameHeartbeat
	frameRequest
	frameResponse
	frameJoinRequest
	frameJoinResponse
	frameRelay
	frameBulkResponse
)

const (
	clusterIDBytesMax = 64
	// urgentBytesMax is the largest JSON body that is sent ahead of bulk data.
	urgentBytesMax = 64 << 10
)

// header returns a frame header that identifies this broker as the sender.
func (b *Broker) header(kind frameKind) []byte {
	self := b.identity()
	p := append(make([]byte, 0, 256), frameVersion, byte(kind), byte(len(self.ClusterID)))
	p = binary.AppendUvarint(append(p, self.ClusterID...), uint64(b.o.Node))
	return binary.AppendUvarint(p, uint64(self.Incarnation))
}

// sendJSON sends v as a JSON frame. It does nothing if addr is empty.
func (b *Broker) sendJSON(addr string, kind frameKind, v any) {
	body, err := exactjson.Unescaped(v)
	if err != nil {
		b.o.Logger.Error("cannot encode a frame for another broker", zap.Error(err))
	} else if addr != "" {
		b.o.Network.Send(addr, len(body) <= urgentBytesMax, [][]byte{b.header(kind), body}, nil)
	}
}

// sendCall sends an RPC request or response. If the two brokers cannot reach each other, a third
// broker relays it, because each of the two can still lead its own Raft groups in a quorum with
// that third broker.
func (b *Broker) sendCall(node int32, kind frameKind, v any) {
	via := b.routeTo(node)
	if via == node || via == topology.NoNode {
		b.sendJSON(b.addrOf(node), kind, v)
		return
	}
	if body, err := exactjson.Unescaped(v); err == nil {
		outer := binary.AppendUvarint(b.header(frameRelay), uint64(node))
		b.o.Network.Send(b.addrOf(via), len(body) <= urgentBytesMax,
			[][]byte{outer, b.header(kind), body},
			nil)
	}
}

// relay forwards an RPC frame. It validates the frame first, because the recipient would close this
// broker's connection on an invalid one.
func (b *Broker) relay(from identity, body []byte) error {
	d := varint.NewReader(body)
	addr := b.addrOf(int32(d.Unsigned(math.MaxInt32)))
	inner := body[len(body)-d.Len():]
	kind, sender, call, err := readHeader(inner)
	switch {
	case d.Failed() || err != nil || kind != frameRequest && kind != frameResponse:
		return errors.New("invalid relay frame: only RPC requests and responses can be relayed")
	case sender != from:
		return fmt.Errorf("invalid relay frame: broker %d sent an RPC of broker %d", from.Node,
			sender.Node)
	case kind == frameRequest:
		err = handleJSON(from, call, func(*rpcRequest) {})
	default:
		err = handleJSON(from, call, func(*rpcResponse) {})
	}
	if err == nil && addr != "" {
		b.o.Network.Send(addr, len(inner) <= urgentBytesMax, [][]byte{inner}, nil)
	}
	return err
}

// transport sends the messages of one Raft group as frames.
type transport struct {
	b  *Broker
	id metadata.ReplicaGroupID
}

// Send implements raftgroup.Transport.
func (t transport) Send(m *raftgroup.Message) {
	parts, err := m.Encode(binary.AppendUvarint(t.b.header(frameGroup), uint64(t.id)))
	if err != nil {
		t.b.o.Logger.Error("cannot encode a frame for another broker", zap.Error(err))
	} else if addr := t.b.addrOf(topology.NodeOf(m.To)); addr != "" {
		t.b.o.Network.Send(addr, m.IsUrgent(), parts, m.Release)
	}
}

// readHeader decodes and validates a frame's header, and returns the body.
func readHeader(frame []byte) (kind frameKind, from identity, body []byte, err error) {
	d := varint.NewReader(frame)
	if version := d.Byte(); version != frameVersion {
		return 0, from, nil, fmt.Errorf("the peer sends frames of version %d, but this broker supports "+
			"version %d; run the same version of chronos everywhere", version, frameVersion)
	}
	kind, from.ClusterID = frameKind(d.Byte()), string(d.Text(clusterIDBytesMax))
	from.Node, from.Incarnation = int32(d.Unsigned(math.MaxInt32)),
		metadata.DiskIncarnation(d.Unsigned(math.MaxUint32))
	if d.Failed() {
		return 0, from, nil, fmt.Errorf("a frame of %d bytes has a malformed header", len(frame))
	}
	return kind, from, frame[len(frame)-d.Len():], from.validate()
}

// Receive handles a frame from another broker and takes ownership of it. It never blocks. After an
// error, the caller should close the connection.
func (b *Broker) Receive(frame []byte) error {
	kind, from, body, err := readHeader(frame)
	member, isOpen := metadata.Member{Node: from.Node, Incarnation: from.Incarnation}, b.isOpen.Load()
	switch {
	case err != nil:
		return err
	case kind == frameJoinRequest:
		return handleJSON(from, body, func(k *joinRequest) { b.handleJoinRequest(from, k) })
	case kind == frameJoinResponse:
		return handleJSON(from, body, func(s *joinResponse) { b.handleJoinResponse(from, s) })
	case !isOpen && kind == frameHeartbeat:
		return handleJSON(from, body, func(n *heartbeatBody) {
			b.recordDiscovered(from, n.PeerAddr)
			p := oldPeerOf(from.Node, (*topology.Heartbeat)(n))
			if p != nil && from.ClusterID == b.identity().ClusterID {
				b.oldPeer.Store(p)
			}
		})
	case !isOpen:
		return nil
	case from.ClusterID != b.identity().ClusterID:
		return b.rejectForeign(kind, from, body)
	case from.Node == b.o.Node:
		// This broker has taken over another broker's address and received its own frame.
		return nil
	case kind == frameHeartbeat:
		return handleJSON(from, body, func(n *heartbeatBody) {
			b.handleHeartbeat(member, (*topology.Heartbeat)(n))
		})
	case b.isReplaced(member):
		return nil
	}
	return b.handleFrame(kind, from, body, bufpool.NewRef(frame))
}

// rejectForeign rejects a frame from another cluster. It responds to a heartbeat, so that both
// sides report the contact.
func (b *Broker) rejectForeign(kind frameKind, from identity, body []byte) error {
	b.recordForeign(from)
	if kind == frameHeartbeat {
		_ = handleJSON(from, body, func(n *heartbeatBody) { // The frame is rejected anyway.
			b.sendJSON(n.PeerAddr, frameJoinResponse, &joinResponse{Token: n.Token, Now: n.SentAt})
		})
	}
	return fmt.Errorf("the peer is broker %d of cluster %q, but this is cluster %q; correct its "+
		"--peers or --join, or give it the right data directory", from.Node, from.ClusterID,
		b.identity().ClusterID)
}

// handleFrame handles an RPC, relay or Raft frame from a broker of this cluster.
func (b *Broker) handleFrame(
	kind frameKind, sender identity, body []byte, buffer *bufpool.Ref,
) error {
	from := sender.Node
	switch kind {
	case frameRequest:
		return handleJSON(sender, body, func(c *rpcRequest) { b.calls.serve(from, c) })
	case frameResponse:
		return handleJSON(sender, body, func(resp *rpcResponse) { b.calls.complete(from, resp) })
	case frameBulkResponse:
		return b.handleBulkResponse(from, body, buffer)
	case frameRelay:
		return b.relay(sender, body)
	case frameGroup:
	default:
		return fmt.Errorf(
			"the peer sent a frame of unknown kind %d; run the same version of chronos everywhere", kind)
	}
	d := varint.NewReader(body)
	id := metadata.ReplicaGroupID(d.Unsigned(math.MaxUint32))
	if d.Failed() {
		return fmt.Errorf("broker %d sent a Raft message without a replica group ID", from)
	}
	m, err := raftgroup.Decode(body[len(body)-d.Len():])
	if err != nil {
		return err
	}
	if topology.NodeOf(m.From) != from {
		return fmt.Errorf("broker %d sent a Raft message that claims to be from broker %d", from,
			topology.NodeOf(m.From))
	}
	if m.CopiesItsBytes() && buffer != nil {
		m.Buffers = []*bufpool.Ref{buffer}
	}
	if r := b.runnerOf(id); r != nil && r.Group() != nil {
		r.Group().Receive(m)
	}
	return nil
}

// handleJSON decodes and validates a frame body and passes it to fn.
func handleJSON[T any, P interface {
	*T
	validate(from identity) error
}](from identity, body []byte, fn func(v P)) error {
	v := P(new(T))
	if err := json.Unmarshal(body, v); err != nil {
		return fmt.Errorf("cannot decode a frame: %w", err)
	}
	if err := v.validate(from); err != nil {
		return fmt.Errorf("invalid frame from broker %d: %w", from.Node, err)
	}
	fn(v)
	return nil
}

// isReplaced reports whether the sender's disk has been replaced, or removed by a recovery.
func (b *Broker) isReplaced(sender metadata.Member) bool {
	return topology.BanReason(b.store.Image(), sender) != ""
}
