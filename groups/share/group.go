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
	"github.com/chronosdb/chronosdb/groups/memory"
)

// The member epochs with which one joins and leaves.
const (
	JoinEpoch  int32 = 0
	LeaveEpoch int32 = -1
)

const (
	// MaxSizeDefault is Kafka's bound on the members of a group.
	MaxSizeDefault = 200
	// MemberIDBytesMax is the length of a UUID as people write it, which is Kafka's bound.
	MemberIDBytesMax = 36
	// memberBytesMax bounds the texts that one member may make us remember.
	memberBytesMax = 1 << 20
)

// Options are the settings of a group's membership.
type Options struct {
	SessionTimeout    time.Duration // how long a member may be silent
	HeartbeatInterval time.Duration
	MaxSize           int
}

// DefaultOptions returns Kafka's.
func DefaultOptions() Options {
	return Options{
		consumer.SessionTimeoutDefault, consumer.HeartbeatIntervalDefault, MaxSizeDefault,
	}
}

// Group is one share group. It is not safe for concurrent use.
type Group struct {
	id      string
	epoch   int32 // rises whenever a member is to have other partitions, or comes, or goes
	members map[string]*member
	// assignedFor is the version of the topics by which the members' targets were computed; 0 if they
	// have to be computed again.
	assignedFor int64

	// savedEpoch is what the log has, or is about to have; -1 if that is not known.
	savedEpoch int32
	// unsaved are members, also former ones, of whom the log may have something else, by id.
	unsaved map[string]struct{}
	// isStored says that the log may have a record of the group.
	isStored bool

	partitions map[Partition]*stored
	// memberBytes and stateBytes are what members and partitions take.
	memberBytes, stateBytes int64
}

type member struct {
	id, rackID, clientID, clientHost string
	topics                           []string // sorted
	// previousEpoch is what a member says that has missed an answer.
	epoch, previousEpoch int32
	target               assignor.Assignment
	deadline             time.Time
	// overdueAt is when it has missed so many heartbeats that nobody counts on it.
	overdueAt time.Time
	isOverdue bool
	bytes     int64

	// Once isSeated is set, target is the union of seats, which are the member's regular partitions,
	// and of extras, which AssignIdle has added, the oldest first. Only target is stored.
	seats    assignor.Assignment
	extras   []Partition
	isSeated bool
}

// NewGroup returns a group without members.
func NewGroup(id string) *Group {
	return &Group{
		id: id, savedEpoch: -1, members: map[string]*member{}, unsaved: map[string]struct{}{},
		partitions: map[Partition]*stored{},
	}
}

// Size returns the number of members.
func (g *Group) Size() int { return len(g.members) }

// State is Kafka's word for a group with members or without.
func (g *Group) State() string {
	if len(g.members) == 0 {
		return "Empty"
	}
	return "Stable"
}

// IsVoid says that nothing is lost when the group is forgotten.
func (g *Group) IsVoid() bool {
	return !g.isStored && len(g.members) == 0 && len(g.partitions) == 0
}

// Memory is what the group takes.
func (g *Group) Memory() memory.Usage {
	return memory.Usage{Kept: memory.ShareGroup + g.stateBytes, Live: g.memberBytes}
}

// HeartbeatRequest is the one request of members.
type HeartbeatRequest struct {
	MemberID    string
	MemberEpoch int32
	RackID      *string  // nil: as before
	TopicNames  []string // likewise

	ClientID, ClientHost string
}

// HeartbeatResponse answers it.
type HeartbeatResponse struct {
	Err               error
	MemberEpoch       int32
	HeartbeatInterval time.Duration
	// Assignment counts only with HasAssignment.
	HasAssignment bool
	Assignment    assignor.Assignment
}

// Validate refuses a heartbeat that no group could take.
func (r *HeartbeatRequest) Validate() error {
	refuse := func(format string, args ...any) error {
		return fmt.Errorf("%w: %s", consumer.ErrInvalidRequest, fmt.Sprintf(format, args...))
	}
	switch {
	case strings.TrimSpace(r.MemberID) == "" || len(r.MemberID) > MemberIDBytesMax:
		return refuse("MemberId has %d bytes; want 1 to %d", len(r.MemberID), MemberIDBytesMax)
	case r.RackID != nil && strings.TrimSpace(*r.RackID) == "":
		return refuse("RackId can't be empty.")
	case r.MemberEpoch < LeaveEpoch:
		return refuse("MemberEpoch is %d, but must be greater than or equal to -1.", r.MemberEpoch)
	case r.MemberEpoch == JoinEpoch && len(r.TopicNames) == 0:
		return refuse("SubscribedTopicNames must be set in first request.")
	case r.Bytes() > memberBytesMax:
		return refuse("the member takes %d bytes, allowed are %d; subscribe to fewer topics", r.Bytes(),
			memberBytesMax)
	}
	return nil
}

// Bytes is about what a member takes that joins with the request.
func (r *HeartbeatRequest) Bytes() int64 {
	m := member{id: r.MemberID, clientID: r.ClientID, clientHost: r.ClientHost, topics: r.TopicNames}
	if r.RackID != nil {
		m.rackID = *r.RackID
	}
	return m.weight()
}

// MemberBytes is what a member takes; 0 if there is none of that id.
func (g *Group) MemberBytes(id string) int64 {
	if m := g.members[id]; m != nil {
		return m.bytes
	}
	return 0
}

func (m *member) weight() int64 {
	n := memory.ConsumerMember + memory.Text(len(m.id)) + memory.Text(len(m.rackID)) +
		memory.Text(len(m.clientID)) + memory.Text(len(m.clientHost)) +
		int64(len(m.target)*memory.AssignedTopic+m.target.Count()*memory.AssignedPartition)
	for _, name := range m.topics {
		n += memory.Text(len(name))
	}
	return n
}

func (g *Group) weigh(m *member) {
	g.memberBytes -= m.bytes
	m.bytes = m.weight()
	g.memberBytes += m.bytes
}

// Heartbeat takes a valid request. What it has changed is stored by Save.
func (g *Group) Heartbeat(at consumer.Moment, o Options, r *HeartbeatRequest) HeartbeatResponse {
	m, err := g.admit(o, r)
	if err != nil {
		return HeartbeatResponse{Err: err}
	}
	if r.MemberEpoch == LeaveEpoch {
		g.remove(m)
		return HeartbeatResponse{MemberEpoch: LeaveEpoch}
	}
	m.hear(at.Now, o)
	g.update(m, r)
	g.noteOverdue(at.Now)
	g.assign(at.Topics)
	if m.epoch != g.epoch {
		m.epoch, m.previousEpoch = g.epoch, r.MemberEpoch
		g.unsaved[m.id] = struct{}{}
	}
	answer := HeartbeatResponse{MemberEpoch: m.epoch, HeartbeatInterval: o.HeartbeatInterval}
	if r.MemberEpoch != m.epoch || r.TopicNames != nil {
		answer.HasAssignment, answer.Assignment = true, m.target
	}
	return answer
}

func (m *member) hear(now time.Time, o Options) {
	m.deadline, m.overdueAt = now.Add(o.SessionTimeout), now.Add(overdueBeats*o.HeartbeatInterval)
}

// admit finds the member of a request, or takes it in.
func (g *Group) admit(o Options, r *HeartbeatRequest) (*member, error) {
	m := g.members[r.MemberID]
	switch {
	case m == nil && r.MemberEpoch != JoinEpoch:
		return nil, fmt.Errorf("%q is no member of share group %q: %w", r.MemberID, g.id,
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

// update takes over what a member says of itself.
func (g *Group) update(m *member, r *HeartbeatRequest) {
	before := *m
	m.clientID, m.clientHost = r.ClientID, r.ClientHost
	if r.RackID != nil {
		m.rackID = *r.RackID
	}
	if r.TopicNames != nil {
		m.topics = slices.Compact(slices.Sorted(slices.Values(r.TopicNames)))
	}
	if !slices.Equal(m.topics, before.topics) {
		g.raiseEpoch()
	} else if m.clientID == before.clientID && m.clientHost == before.clientHost &&
		m.rackID == before.rackID {
		return
	}
	g.unsaved[m.id] = struct{}{}
	g.weigh(m)
}

func (g *Group) remove(m *member) {
	delete(g.members, m.id)
	g.memberBytes -= m.bytes
	g.unsaved[m.id] = struct{}{}
	g.raiseEpoch()
}

func (g *Group) raiseEpoch() { g.epoch, g.assignedFor = g.epoch+1, 0 }

// sorted returns the members by id, so that nothing depends on the order of a map.
func (g *Group) sorted() []*member {
	return slices.SortedFunc(maps.Values(g.members), func(a, b *member) int {
		return cmp.Compare(a.id, b.id)
	})
}

// NextDeadline is when Tick has something to do next; zero for never.
func (g *Group) NextDeadline() (next time.Time) {
	for _, m := range g.members {
		if next.IsZero() || m.deadline.Before(next) {
			next = m.deadline
		}
	}
	return next
}

// Tick removes the members that were silent for too long, and returns their ids.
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
	return exists && found
}

// Subscribed returns the topics that members subscribe to, in no order.
func (g *Group) Subscribed() []string {
	names := map[string]struct{}{}
	for _, m := range g.members {
		for _, name := range m.topics {
			names[name] = struct{}{}
		}
	}
	return slices.Collect(maps.Keys(names))
}
