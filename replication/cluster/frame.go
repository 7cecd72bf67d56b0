package cluster

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/lent"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/varint"
)

// frameVersion begins every frame. FORMAT.md has the rest.
const frameVersion = 1

// frameKind says what a frame has behind its sender.
type frameKind byte

const (
	frameGroup frameKind = iota + 1
	frameNews
	frameCall
	frameAnswer
	frameKnock
	frameStanding
	frameRelay
)

const (
	clusterIDBytesMax = 64
	// urgentBytesMax is the largest frame that goes with the heartbeats.
	urgentBytesMax = 64 << 10
)

// head returns the beginning of a frame.
func (b *Broker) head(kind frameKind) []byte {
	self := b.identity()
	p := append(make([]byte, 0, 256), frameVersion, byte(kind), byte(len(self.ClusterID)))
	p = binary.AppendUvarint(append(p, self.ClusterID...), uint64(b.o.Node))
	return binary.AppendUvarint(p, uint64(self.Life))
}

// sendJSON sends a value to an address, unless that is not known.
func (b *Broker) sendJSON(addr string, kind frameKind, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		b.o.Logger.Error("a frame for another broker cannot be encoded", zap.Error(err))
	} else if addr != "" {
		b.o.Network.Send(addr, len(body) <= urgentBytesMax, [][]byte{b.head(kind), body}, nil)
	}
}

// sendCall sends a call or an answer, by way of a third broker if the two do not hear each other:
// they may well keep their leaderships through that one.
func (b *Broker) sendCall(node int32, kind frameKind, v any) {
	via := b.wayTo(node)
	if via == node || via == NoNode {
		b.sendJSON(b.addrOf(node), kind, v)
		return
	}
	if body, err := json.Marshal(v); err == nil {
		outer := binary.AppendUvarint(b.head(frameRelay), uint64(node))
		b.o.Network.Send(b.addrOf(via), len(body) <= urgentBytesMax, [][]byte{outer, b.head(kind), body},
			nil)
	}
}

// relay passes a frame on. It is checked here, or its receiver would hang up on this broker.
func (b *Broker) relay(from identity, body []byte) error {
	d := varint.NewReader(body)
	addr := b.addrOf(int32(d.Unsigned(math.MaxInt32)))
	inner := body[len(body)-d.Len():]
	kind, sender, call, err := readHead(inner)
	switch {
	case d.IsBad() || err != nil || kind != frameCall && kind != frameAnswer:
		return errors.New("it asks to pass on what is no call")
	case sender != from:
		return fmt.Errorf("broker %d asks to pass on a call of broker %d", from.Node, sender.Node)
	case kind == frameCall:
		err = take(from, call, func(*question) {})
	default:
		err = take(from, call, func(*answer) {})
	}
	if err == nil && addr != "" {
		b.o.Network.Send(addr, len(inner) <= urgentBytesMax, [][]byte{inner}, nil)
	}
	return err
}

// transport is the network as one group sees it.
type transport struct {
	b  *Broker
	id metadata.ReplicaGroupID
}

// Send implements group.Transport.
func (t transport) Send(m *group.Message) {
	parts, err := m.Encode(binary.AppendUvarint(t.b.head(frameGroup), uint64(t.id)))
	if err != nil {
		t.b.o.Logger.Error("a frame for another broker cannot be encoded", zap.Error(err))
	} else if addr := t.b.addrOf(nodeOf(m.To)); addr != "" {
		t.b.o.Network.Send(addr, m.IsUrgent(), parts, m.Return)
	}
}

// readHead splits a frame.
func readHead(frame []byte) (kind frameKind, from identity, body []byte, err error) {
	d := varint.NewReader(frame)
	if version := d.Byte(); version != frameVersion {
		return 0, from, nil, fmt.Errorf("it sends frames of version %d, and this program knows version"+
			" %d; run the same version of chronos everywhere", version, frameVersion)
	}
	kind, from.ClusterID = frameKind(d.Byte()), string(d.Text(clusterIDBytesMax))
	from.Node, from.Life = int32(d.Unsigned(math.MaxInt32)), metadata.Life(d.Unsigned(math.MaxUint32))
	if d.IsBad() {
		return 0, from, nil, fmt.Errorf("a frame of %d bytes does not say whose it is", len(frame))
	}
	return kind, from, frame[len(frame)-d.Len():], from.validate()
}

// Receive takes a frame of another broker, and keeps it. It never blocks. An error says why nothing
// more should be taken from that one.
func (b *Broker) Receive(frame []byte) error {
	kind, from, body, err := readHead(frame)
	member, isOpen := metadata.Member{Node: from.Node, Life: from.Life}, b.isOpen.Load()
	switch {
	case err != nil:
		return err
	case kind == frameKnock:
		return take(from, body, func(k *knock) { b.takeKnock(from, k) })
	case kind == frameStanding:
		return take(from, body, func(s *standing) { b.takeStanding(from, s) })
	case !isOpen && kind == frameNews:
		return take(from, body, func(n *news) { b.noteSpeaker(from, n.PeerAddr) })
	case !isOpen:
		return nil
	case from.ClusterID != b.identity().ClusterID:
		return b.refuseForeign(kind, from, body)
	case from.Node == b.o.Node: // It has taken over another's address, and would respond to itself.
		return nil
	case kind == frameNews:
		return take(from, body, func(n *news) { b.takeNews(member, n) })
	case b.isReplaced(member):
		return nil
	}
	return b.takeFrame(kind, from, body, lent.Of(frame))
}

// refuseForeign responds to a heartbeat from another cluster, so that both sides report it.
func (b *Broker) refuseForeign(kind frameKind, from identity, body []byte) error {
	if b.noteForeign(from); kind == frameNews {
		_ = take(from, body, func(n *news) { // The frame is refused anyway.
			b.sendJSON(n.PeerAddr, frameStanding, &standing{Token: n.Token, Now: n.SentAt})
		})
	}
	return fmt.Errorf("it is broker %d of cluster %q, and this is cluster %q; correct its --peers or"+
		" --join, or give it the right data directory", from.Node, from.ClusterID, b.identity().ClusterID)
}

// takeFrame takes what a broker of this cluster has sent.
func (b *Broker) takeFrame(kind frameKind, sender identity, body []byte, loan *lent.Loan) error {
	from := sender.Node
	switch kind {
	case frameCall:
		return take(sender, body, func(c *question) { b.calls.serve(from, c) })
	case frameAnswer:
		return take(sender, body, func(a *answer) { b.calls.end(from, a) })
	case frameRelay:
		return b.relay(sender, body)
	case frameGroup:
	default:
		return fmt.Errorf("it sends frames of kind %d, which this program does not know; run the same"+
			" version of chronos everywhere", kind)
	}
	d := varint.NewReader(body)
	id := metadata.ReplicaGroupID(d.Unsigned(math.MaxUint32))
	if d.IsBad() {
		return fmt.Errorf("broker %d sends a message that names no group", from)
	}
	m, err := group.Decode(body[len(body)-d.Len():])
	if err != nil {
		return err
	}
	if nodeOf(m.From) != from {
		return fmt.Errorf("broker %d sends a message of broker %d", from, nodeOf(m.From))
	}
	// Of other bodies, something may be kept.
	if _, isMarks := m.Body.(*group.Raft); isMarks && loan != nil {
		m.Loans = []*lent.Loan{loan}
	}
	if r := b.runnerOf(id); r != nil && r.Group() != nil {
		r.Group().Receive(m)
	}
	return nil
}

// take decodes and validates a body for fn.
func take[T any, P interface {
	*T
	validated
}](from identity, body []byte, fn func(v P)) error {
	v := P(new(T))
	if err := json.Unmarshal(body, v); err != nil {
		return fmt.Errorf("a frame cannot be read: %w", err)
	}
	if err := v.validate(from); err != nil {
		return fmt.Errorf("a frame of broker %d is invalid: %w", from.Node, err)
	}
	fn(v)
	return nil
}

// isReplaced says that a sender's disk was replaced by another one, or removed by a recovery.
func (b *Broker) isReplaced(sender metadata.Member) bool {
	return banOf(b.store.Image(), sender) != ""
}
