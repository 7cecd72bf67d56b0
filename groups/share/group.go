package share

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/flow"
	"github.com/chronosdb/chronosdb/groups/memory"
)

// A member sends these epochs to join and to leave the group.
const (
	JoinEpoch  int32 = 0
	LeaveEpoch int32 = -1
)

const (
	// MaxSizeDefault is Kafka's bound on the members of a group.
	MaxSizeDefault = 200
	// MemberIDBytesMax is the length of a UUID in text form, which is Kafka's limit.
	MemberIDBytesMax = 36
	// memberBytesMax limits the memory of one member, including its strings.
	memberBytesMax = consumer.MemberBytesMaxDefault
)

// Options are the settings of a group's membership.
type Options struct {
	SessionTimeout    time.Duration // maximum time between heartbeats
	HeartbeatInterval time.Duration
	MaxSize           int
	// AssignsAll gives each member all partitions of its topics. Priorities need that, because a
	// member that lacks the partition with the urgent jobs would get no jobs at all.
	AssignsAll bool
	// StartsAtEarliest is set if the reset policy is "earliest". See LeftStarts.
	StartsAtEarliest bool
}

// DefaultOptions returns Kafka's defaults.
func DefaultOptions() Options {
	return Options{
		SessionTimeout:    consumer.SessionTimeoutDefault,
		HeartbeatInterval: consumer.HeartbeatIntervalDefault, MaxSize: MaxSizeDefault,
	}
}

// Group is one share group. It is not safe for concurrent use.
type Group struct {
	id      string
	epoch   int32 // increases when the membership or an assignment changes
	members map[string]*member
	// assignedFor is the topic metadata version from which the target assignments were computed, or 0
	// if they must be recomputed.
	assignedFor int64
	assignsAll  bool // Options.AssignsAll as of the last heartbeat

	// savedEpoch is the group epoch that is stored or being written, or -1 if unknown.
	savedEpoch int32
	// unsaved holds the IDs of the current and removed members whose stored records may be stale.
	unsaved map[string]struct{}
	// isStored means that the log may contain a record of the group.
	isStored bool
	// left has the topics that members have stopped reading since the last call of LeftStarts.
	left []string

	partitions map[Partition]*storedPartition
	// memberBytes and stateBytes are the memory used by the members and the partitions.
	memberBytes, stateBytes int64

	flow       flow.Controller // not stored
	startBound startBound
}

type member struct {
	id, rackID, clientID, clientHost string
	topics                           []string // sorted
	// denied lists the topics that the member could not read at its last heartbeat. Subscribing needs
	// only Describe, so such a topic neither gets a start offset nor has its retention held.
	denied []string
	// previousEpoch is the epoch that the member sends if it missed the last response.
	epoch, previousEpoch int32
	target               assignor.Assignment
	deadline             time.Time
	// overdueAt is when the member will have missed overdueBeats heartbeats.
	overdueAt time.Time
	isOverdue bool
	isBraking bool // as of the last heartbeat; not stored
	bytes     int64

	// Once hasBase is set, target is the union of base and extras. base holds the member's regular
	// partitions. extras holds those added by AssignIdle, oldest first. Only target is stored.
	base    assignor.Assignment
	extras  []Partition
	hasBase bool
}

// NewGroup returns a group without members.
func NewGroup(id string) *Group {
	return &Group{
		id: id, savedEpoch: -1, members: map[string]*member{}, unsaved: map[string]struct{}{},
		partitions: map[Partition]*storedPartition{},
	}
}

// Size returns the number of members.
func (g *Group) Size() int { return len(g.members) }

// State returns Kafka's name for the state of the group.
func (g *Group) State() string {
	if len(g.members) == 0 {
		return "Empty"
	}
	return "Stable"
}

// IsRemovable reports whether the group holds no state and can be removed from memory.
func (g *Group) IsRemovable() bool {
	return !g.isStored && len(g.members) == 0 && len(g.partitions) == 0
}

// Memory returns the group's memory usage.
func (g *Group) Memory() memory.Usage {
	return memory.Usage{Retained: memory.ShareGroup + g.stateBytes, Live: g.memberBytes}
}

// HeartbeatRequest is a ShareGroupHeartbeat request.
type HeartbeatRequest struct {
	MemberID    string
	MemberEpoch int32
	RackID      *string  // nil if unchanged
	TopicNames  []string // nil if unchanged

	ClientID, ClientHost string
	// IsBraking means that the member takes the destination of its jobs for down.
	IsBraking bool
	// MayRead reports whether the client may read a topic. It must not block. Nil allows all topics.
	MayRead func(topic string) bool
	// Principal is the client, who may become the owner of the group. See groups/memory.
	Principal string
	// Starts proposes start offsets in the topics of TopicNames. See NewStarts.
	Starts []Start
}

// HeartbeatResponse is a ShareGroupHeartbeat response.
type HeartbeatResponse struct {
	Err               error
	MemberEpoch       int32
	HeartbeatInterval time.Duration
	// Assignment is valid only if HasAssignment is set.
	HasAssignment bool
	Assignment    assignor.Assignment
}

// Validate checks the request independently of any group.
func (r *HeartbeatRequest) Validate() error {
	reject := func(format string, args ...any) error {
		return fmt.Errorf("%w: %s", consumer.ErrInvalidRequest, fmt.Sprintf(format, args...))
	}
	switch {
	case strings.TrimSpace(r.MemberID) == "" || len(r.MemberID) > MemberIDBytesMax:
		return reject("MemberId has %d bytes; want 1 to %d", len(r.MemberID), MemberIDBytesMax)
	case r.RackID != nil && strings.TrimSpace(*r.RackID) == "":
		return reject("RackId can't be empty.")
	case r.MemberEpoch < LeaveEpoch:
		return reject("MemberEpoch is %d, but must be greater than or equal to -1.", r.MemberEpoch)
	case r.MemberEpoch == JoinEpoch && len(r.TopicNames) == 0:
		return reject("SubscribedTopicNames must be set in first request.")
	case r.Bytes() > memberBytesMax:
		return reject("the member needs %d bytes, but the limit is %d; subscribe to fewer topics",
			r.Bytes(),
			memberBytesMax)
	}
	return nil
}

// Bytes estimates the memory of a member that joins with this request.
func (r *HeartbeatRequest) Bytes() int64 {
	m := member{id: r.MemberID, clientID: r.ClientID, clientHost: r.ClientHost, topics: r.TopicNames}
	if r.RackID != nil {
		m.rackID = *r.RackID
	}
	return m.size()
}

// MemberBytes returns the memory used by a member, or 0 if the member is unknown.
func (g *Group) MemberBytes(id string) int64 {
	if m := g.members[id]; m != nil {
		return m.bytes
	}
	return 0
}

func (m *member) size() int64 {
	n := memory.ConsumerMember + memory.Text(len(m.id)) + memory.Text(len(m.rackID)) +
		memory.Text(len(m.clientID)) + memory.Text(len(m.clientHost)) +
		int64(len(m.target)*memory.AssignedTopic+m.target.Count()*memory.AssignedPartition)
	for _, name := range m.topics {
		n += memory.Text(len(name))
	}
	return n
}

func (g *Group) updateSize(m *member) {
	g.memberBytes -= m.bytes
	m.bytes = m.size()
	g.memberBytes += m.bytes
}

// Heartbeat handles a request that has passed Validate. Save returns the records for its changes.
func (g *Group) Heartbeat(at consumer.Moment, o Options, r *HeartbeatRequest) HeartbeatResponse {
	m, err := g.findOrAddMember(o, r)
	if err != nil {
		return HeartbeatResponse{Err: err}
	}
	if r.MemberEpoch == LeaveEpoch {
		g.remove(m)
		return HeartbeatResponse{MemberEpoch: LeaveEpoch}
	}
	m.resetDeadlines(at.Now, o)
	g.update(m, r)
	g.updateOverdue(at.Now)
	if g.assignsAll != o.AssignsAll {
		g.assignsAll = o.AssignsAll
		g.raiseEpoch()
	}
	g.assign(at.Topics)
	if m.epoch != g.epoch {
		m.epoch, m.previousEpoch = g.epoch, r.MemberEpoch
		g.unsaved[m.id] = struct{}{}
	}
	response := HeartbeatResponse{MemberEpoch: m.epoch, HeartbeatInterval: o.HeartbeatInterval}
	if r.MemberEpoch != m.epoch || r.TopicNames != nil {
		response.HasAssignment, response.Assignment = true, m.target
	}
	return response
}

func (m *member) resetDeadlines(now time.Time, o Options) {
	m.deadline, m.overdueAt = now.Add(o.SessionTimeout), now.Add(overdueBeats*o.HeartbeatInterval)
}

// findOrAddMember returns the member of a request after checking its epoch, or adds a joining
// member.
func (g *Group) findOrAddMember(o Options, r *HeartbeatRequest) (*member, error) {
	m := g.members[r.MemberID]
	switch {
	case m == nil && r.MemberEpoch != JoinEpoch:
		return nil, fmt.Errorf("%q is not a member of share group %q: %w", r.MemberID, g.id,
			consumer.ErrUnknownMember)
	case m == nil && len(g.members) >= o.MaxSize:
		return nil, fmt.Errorf("share group %q has %d members; raise --group-share-max-size: %w", g.id,
			len(g.members), consumer.ErrGroupMaxSizeReached)
	case m == nil:
		m = &member{id: strings.Clone(r.MemberID)}
		g.members[m.id] = m
	case r.MemberEpoch > JoinEpoch && r.MemberEpoch != m.epoch && r.MemberEpoch != m.previousEpoch:
		return nil, fmt.Errorf("member %q is in epoch %d, not %d; it has to join again: %w", m.id,
			m.epoch, r.MemberEpoch, consumer.ErrFencedMemberEpoch)
	}
	return m, nil
}

// update copies the client details and the subscription from the request to the member.
func (g *Group) update(m *member, r *HeartbeatRequest) {
	before := *m
	m.clientID, m.clientHost, m.isBraking = r.ClientID, r.ClientHost, r.IsBraking
	if r.RackID != nil {
		m.rackID = *r.RackID
	}
	if r.TopicNames != nil {
		m.topics = slices.Compact(slices.Sorted(slices.Values(r.TopicNames)))
	}
	m.denied = nil
	for _, name := range m.topics {
		if r.MayRead != nil && !r.MayRead(name) {
			m.denied = append(m.denied, name)
		}
	}
	if !slices.Equal(m.topics, before.topics) {
		g.noteLeft(&before)
		g.raiseEpoch()
	} else if m.clientID == before.clientID && m.clientHost == before.clientHost &&
		m.rackID == before.rackID && slices.Equal(m.denied, before.denied) {
		return
	}
	g.unsaved[m.id] = struct{}{}
	g.updateSize(m)
}

func (g *Group) remove(m *member) {
	g.noteLeft(m)
	delete(g.members, m.id)
	g.memberBytes -= m.bytes
	g.unsaved[m.id] = struct{}{}
	g.raiseEpoch()
}

func (g *Group) raiseEpoch() { g.epoch, g.assignedFor = g.epoch+1, 0 }

// sorted returns the members in ID order, so that results do not depend on map iteration order.
func (g *Group) sorted() []*member {
	return slices.SortedFunc(maps.Values(g.members), func(a, b *member) int {
		return cmp.Compare(a.id, b.id)
	})
}

// NextDeadline returns when Tick must next be called, or the zero time if there is no deadline.
func (g *Group) NextDeadline() (next time.Time) {
	for _, m := range g.members {
		if next.IsZero() || m.deadline.Before(next) {
			next = m.deadline
		}
	}
	return next
}

// Tick removes the members whose sessions have timed out, and returns their IDs.
func (g *Group) Tick(now time.Time) (removed []string) {
	for _, m := range g.sorted() {
		if !m.deadline.After(now) {
			g.remove(m)
			removed = append(removed, m.id)
		}
	}
	return removed
}

func (g *Group) isSubscribed(topics consumer.Topics, id assignor.TopicID) bool {
	for _, m := range g.members {
		if m.subscribesTo(topics, id) {
			return true
		}
	}
	return false
}

func (m *member) subscribesTo(topics consumer.Topics, id assignor.TopicID) bool {
	name, exists := topics.Name(id)
	_, found := slices.BinarySearch(m.topics, name)
	return exists && found && m.mayRead(name)
}

func (m *member) mayRead(topic string) bool {
	_, isDenied := slices.BinarySearch(m.denied, topic)
	return !isDenied
}

// Subscribed returns the topics that members subscribe to and may read, in no order.
func (g *Group) Subscribed() []string {
	names := map[string]struct{}{}
	for _, m := range g.members {
		for _, name := range m.topics {
			if m.mayRead(name) {
				names[name] = struct{}{}
			}
		}
	}
	return slices.Collect(maps.Keys(names))
}
