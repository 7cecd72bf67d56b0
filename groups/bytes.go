package groups

import (
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/memory"
)

// Memory usage is tracked incrementally, so that a commit or a heartbeat does not have to recount
// it. Every change updates memberBytes or the sums in offsets and in the consumer group.

// An existing member, and the metadata of an existing offset, may grow to these sizes even when the
// memory limit is reached.
const (
	memberBytesFree   = 1024
	metadataBytesFree = 64
)

// memoryError is a rejection at the memory limit. kind is the Kafka error to send. It is chosen per
// request so that clients recognize it and report it to the application instead of retrying.
type memoryError struct{ kind, reason error }

func asMemoryError(kind, reason error) error {
	if reason == nil {
		return nil
	}
	return &memoryError{kind, reason}
}

// Error returns the text of the reason, without the Kafka error.
func (e *memoryError) Error() string { return e.reason.Error() }

// Unwrap returns the Kafka error and the reason.
func (e *memoryError) Unwrap() []error { return []error{e.kind, e.reason} }

// Memory returns the group's memory usage.
func (g *group) Memory() memory.Usage {
	u := memory.Usage{
		Retained: memory.Group + memory.Text(len(g.id)) + g.offsets.bytes() + g.inFlightBytes,
		Live:     g.memberBytes + int64(len(g.pending))*memory.PendingMember,
	}
	if g.consumers != nil {
		u.Live += g.consumers.Bytes()
	}
	if g.shares != nil {
		u = u.Plus(g.shares.Memory())
	}
	return u
}

// updateSize updates memberBytes after m has changed.
func (g *classicGroup) updateSize(m *member) {
	g.memberBytes -= m.bytes
	m.bytes = m.size()
	g.memberBytes += m.bytes
}

func (m *member) size() int64 {
	n := memory.Member + memory.Text(len(m.id)) + memory.Text(len(m.clientID)) +
		memory.Text(len(m.clientHost)) + memory.Text(len(m.assignment)) + protocolBytes(m.protocols)
	if m.instanceID != nil {
		n += memory.Text(len(*m.instanceID))
	}
	return n
}

func protocolBytes(protocols []Protocol) int64 {
	n := int64(0)
	for i := range protocols {
		n += memory.Text(len(protocols[i].Name)) + memory.Text(len(protocols[i].Metadata))
	}
	return n
}

// reserveJoin reserves memory for a joining member. An existing member needs none unless it grows.
func (g *group) reserveJoin(fx *effects, c *joinCall) error {
	wants := memory.Member + protocolBytes(c.Protocols)
	more := memory.Usage{Live: wants - g.allowance(c.MemberID, c.InstanceID)}
	return asMemoryError(ErrGroupMaxSizeReached, fx.Grow(g, more))
}

// reserveHeartbeat reserves memory for a member that uses the consumer protocol.
func (g *group) reserveHeartbeat(fx *effects, r *consumer.HeartbeatRequest) error {
	if r.MemberEpoch < 0 {
		return nil // the member is leaving
	}
	more := memory.Usage{Live: r.Bytes() - g.allowance(r.MemberID, r.InstanceID)}
	return asMemoryError(ErrGroupMaxSizeReached, fx.Grow(g, more))
}

// allowance returns the memory that a member may use without a reservation, or 0 for an unknown
// member.
func (g *group) allowance(memberID string, instanceID *string) int64 {
	if g.consumers != nil {
		if has := g.consumers.MemberBytes(memberID, instanceID); has > 0 {
			return max(has, memory.ConsumerMember+memberBytesFree)
		}
		return 0
	}
	m := g.memberOf(memberID, instanceID)
	if m == nil {
		return 0
	}
	return max(m.bytes, memory.Member+memberBytesFree)
}

// reserveAssignments reserves memory for the growth of the members' assignments.
func (g *group) reserveAssignments(fx *effects, given []Assignment) error {
	more := int64(0)
	for i := range given {
		if m := g.byID[given[i].MemberID]; m != nil {
			more += int64(len(given[i].Assignment) - max(len(m.assignment), memberBytesFree))
		}
	}
	return fx.Grow(g, memory.Usage{Live: more})
}

// recordBytes returns the memory that records use while their write is in flight.
func recordBytes(records []coordinator.Record) int64 {
	n := int64(len(records)) * memory.InFlightRecord
	for i := range records {
		n += int64(records[i].Size())
	}
	return n
}

// bytes returns the memory of the offsets, including open transactions and in-flight commits.
func (o *offsets) bytes() int64 {
	n := o.kept + memory.Map(len(o.byTopic), memory.OffsetTopic) +
		memory.Map(len(o.inFlight), memory.InFlightOffset)
	for _, held := range o.open.byProducer {
		n += memory.OpenTransaction + memory.Map(len(held), memory.OpenOffset)
	}
	return n
}

// offsetTopicBytes returns the memory of one topic's offsets, without their metadata strings.
func offsetTopicBytes(topic string, partitions int) int64 {
	if partitions == 0 {
		return 0
	}
	return memory.MapHeader + memory.Text(len(topic)) + memory.Map(partitions, memory.Offset)
}
