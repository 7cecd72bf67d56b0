package groups

import (
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/memory"
)

// A group knows at any time what it takes, so that nothing has to be counted for a commit or a
// heartbeat: memberBytes, and the sums in offsets and in the consumer group, follow each change.

// What may always be kept, however full the server is, by who has less: a member that says a little
// more when it joins again, a text beside an offset.
const (
	memberBytesFree   = 1024
	metadataBytesFree = 64
)

// fullError is a refusal for want of memory, as the Kafka error of which clients tell their users
// best: one that they know in the answer to that request, and do not repeat the request for.
type fullError struct{ kind, reason error }

func refuseAs(kind, reason error) error {
	if reason == nil {
		return nil
	}
	return &fullError{kind, reason}
}

// Error is the reason alone.
func (e *fullError) Error() string { return e.reason.Error() }

// Unwrap returns both.
func (e *fullError) Unwrap() []error { return []error{e.kind, e.reason} }

// Memory is what the group takes.
func (g *group) Memory() memory.Usage {
	u := memory.Usage{
		Kept: memory.Group + memory.Text(len(g.id)) + g.offsets.bytes() + g.underWay,
		Live: g.memberBytes + int64(len(g.pending))*memory.PendingMember,
	}
	if g.consumers != nil {
		u.Live += g.consumers.Bytes()
	}
	if g.shares != nil {
		u = u.Plus(g.shares.Memory())
	}
	return u
}

// weigh brings the group's sum up to date after a change of the member.
func (g *classicGroup) weigh(m *member) {
	g.memberBytes -= m.bytes
	m.bytes = m.weight()
	g.memberBytes += m.bytes
}

func (m *member) weight() int64 {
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

// claimJoin makes sure of the memory for what a member brings. One that is there may join again
// with as much as it has.
func (g *group) claimJoin(fx *effects, c *joinCall) error {
	wants := memory.Member + protocolBytes(c.Protocols)
	more := memory.Usage{Live: wants - g.allowance(c.MemberID, c.InstanceID)}
	return refuseAs(ErrGroupMaxSizeReached, fx.Grow(g, more))
}

// claimHeartbeat is claimJoin for a member whose partitions are assigned by the server.
func (g *group) claimHeartbeat(fx *effects, r *consumer.HeartbeatRequest) error {
	if r.MemberEpoch < 0 {
		return nil // it leaves
	}
	more := memory.Usage{Live: r.Bytes() - g.allowance(r.MemberID, r.InstanceID)}
	return refuseAs(ErrGroupMaxSizeReached, fx.Grow(g, more))
}

// allowance is what a member may take without asking: 0 if the group does not know it.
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

// claimAssignments makes sure of the memory for what the leader assigns. Who has been assigned as
// much before may have it again.
func (g *group) claimAssignments(fx *effects, given []Assignment) error {
	more := int64(0)
	for i := range given {
		if m := g.byID[given[i].MemberID]; m != nil {
			more += int64(len(given[i].Assignment) - max(len(m.assignment), memberBytesFree))
		}
	}
	return fx.Grow(g, memory.Usage{Live: more})
}

// recordBytes is what records take until they are on the disk.
func recordBytes(records []coordinator.Record) int64 {
	n := int64(len(records)) * memory.UnderWay
	for i := range records {
		n += int64(records[i].Size())
	}
	return n
}

// bytes is what the offsets take, those of open transactions and those on their way included.
func (o *offsets) bytes() int64 {
	n := o.kept + memory.Map(len(o.byTopic), memory.OffsetTopic) +
		memory.Map(len(o.undecided), memory.UndecidedOffset)
	for _, held := range o.open.byProducer {
		n += memory.OpenTransaction + memory.Map(len(held), memory.OpenOffset)
	}
	return n
}

// offsetTopicBytes is what the offsets of one topic take without their texts.
func offsetTopicBytes(topic string, partitions int) int64 {
	if partitions == 0 {
		return 0
	}
	return memory.MapHeader + memory.Text(len(topic)) + memory.Map(partitions, memory.Offset)
}
