package topology

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// Leaders are not stored in the metadata. Each broker reports the state of its Raft groups in
// heartbeats to all others, and the leader with the highest term wins. A broker failure therefore
// needs no metadata change.

// View is an immutable picture of the cluster as one broker sees it: the applied metadata, the live
// brokers, and the leader and ISR of each Raft group.
//
// The heartbeat loop builds a new View on every tick, and when a heartbeat reports a change. Views
// are not agreed by consensus, so they can be stale and can differ between brokers. A caller that
// needs proof of leadership must use a Raft read index.
type View struct {
	// Image is the metadata that this broker has applied.
	Image      *metadata.Image
	Self       int32
	Brokers    []BrokerState // all brokers in Image, sorted by node ID
	leaders    map[metadata.ReplicaGroupID]Leadership
	madeAt     Ticks
	contactAt  Ticks                             // see trackContact
	isLeaving  bool                              // this broker is about to stop
	leaderless map[metadata.ReplicaGroupID]Ticks // when each Raft group lost its leader
	// impaired records since when a Raft group has lacked a working leader. lowerSince records since
	// when its leader has had a lower term than an earlier view published.
	impaired, lowerSince map[metadata.ReplicaGroupID]Ticks
	// recovered holds the Raft groups that have had a working leader again for only a short time.
	recovered map[metadata.ReplicaGroupID]outage
	// goals holds the Raft groups in which this broker has not caught up. It is nil until the broker
	// serves.
	goals map[metadata.ReplicaGroupID]catchUpGoal
	// seals holds the Raft groups that are sealed, or have recently come out of a regroup.
	seals map[metadata.ReplicaGroupID]sealTimes

	degraded degradation
}

// BrokerState is one broker in a View.
type BrokerState struct {
	*metadata.Broker
	// IsAlive is set if a heartbeat arrived recently. The other fields are from the last heartbeat.
	IsAlive   bool
	Serves    bool
	DiskHangs bool
	DiskLevel space.Level
	// IsCatchingUp is set from when a broker starts to serve until it is ready. Only the broker itself
	// can tell, because the ISR may still refer to its previous process.
	IsCatchingUp bool
	// IsDrained and IsBeingRemoved are from the metadata.
	IsDrained, IsBeingRemoved bool
	// Version is the broker's applied metadata version. IsReconciled means that applying it had no
	// errors.
	Version      metadata.Version
	IsReconciled bool
	Level        int // highest supported feature level
	// Ahead is how far the broker's clock is ahead of the local clock, minus the network delay.
	Ahead   time.Duration
	Members []MemberState

	isLate         bool // silent for lateTicks
	producerDelays map[string]time.Duration
	last           *Heartbeat // nil if there was none
}

// Leadership describes the leader of a Raft group.
type Leadership struct {
	Node int32 // NoNode if no leader is known
	Term raftgroup.Term
	// IsConfirmed is set if the Raft leader itself reports that its partitions have become leaders and
	// accept writes. Otherwise InSync contains only the leader.
	IsConfirmed bool
	InSync      []int32
	promoting   []int32
}

// ShowsInSync reports whether clients and operators see a node in the ISR. They take a full ISR to
// mean that the leader may fail, which is not true before a promotion is complete.
func (l Leadership) ShowsInSync(node int32) bool {
	return slices.Contains(l.InSync, node) && !slices.Contains(l.promoting, node)
}

// Leadership returns the leadership of a Raft group.
func (v *View) Leadership(id metadata.ReplicaGroupID) Leadership {
	if l, ok := v.leaders[id]; ok {
		return l
	}
	return Leadership{Node: NoNode}
}

// Controller returns the leader of the metadata Raft group, or NoNode.
func (v *View) Controller() int32 { return v.Leadership(metadata.MetadataGroup).Node }

// Broker returns the state of a broker, or nil if it is not registered.
func (v *View) Broker(node int32) *BrokerState {
	i := sort.Search(len(v.Brokers), func(i int) bool { return v.Brokers[i].Node >= node })
	if i < len(v.Brokers) && v.Brokers[i].Node == node {
		return &v.Brokers[i]
	}
	return nil
}

// IsAlive reports whether a heartbeat from the broker has arrived recently.
func (v *View) IsAlive(node int32) bool {
	s := v.Broker(node)
	return s != nil && s.IsAlive
}

// IsMajorityAlive reports whether more than half of the members of g are alive.
func (v *View) IsMajorityAlive(g *metadata.ReplicaGroup) bool {
	return 2*len(slices.DeleteFunc(g.Nodes(), v.IsAlive)) < len(g.Members)
}

// IsReplaced reports whether a broker that still counts as alive has gone silent, and has lost a
// leadership since its last heartbeat. s may be nil.
func (v *View) IsReplaced(s *BrokerState) bool {
	hasLost := func(m MemberState) bool {
		return m.Leader == s.Node && v.Leadership(m.Group).Term > m.Term
	}
	return s != nil && s.IsAlive && s.isLate && slices.ContainsFunc(s.Members, hasLost)
}

// ForClients returns the brokers to list in Metadata responses: those that serve or lead, unless
// they are replaced. If this broker cannot reach a majority of the metadata voters, it may itself
// be cut off, and lists all.
func (v *View) ForClients() []BrokerState {
	voters := v.Image.ReplicaGroup(metadata.MetadataGroup)
	if voters == nil || !v.IsMajorityAlive(voters) {
		return v.Brokers
	}
	leads := map[int32]bool{v.Self: !v.Hangs(v.Self) && !v.isLeaving}
	for _, l := range v.leaders {
		leads[l.Node] = true
	}
	usable := slices.DeleteFunc(slices.Clone(v.Brokers), func(s BrokerState) bool {
		return v.IsReplaced(&s) || !leads[s.Node] && (!s.IsAlive || !s.Serves)
	})
	if len(usable) == 0 { // All disks hang, but clients still need brokers to retry with.
		return v.Brokers
	}
	return usable
}

// viewOf builds a view from the last heartbeat of each broker.
func viewOf(image *metadata.Image, self int32, all Heartbeats, now Ticks) *View {
	v := &View{
		Image: image, Self: self, leaders: map[metadata.ReplicaGroupID]Leadership{}, madeAt: now,
	}
	for _, known := range image.Brokers() {
		s := BrokerState{Broker: known}
		s.IsDrained, s.IsBeingRemoved = image.IsDrained(known.Node), image.IsBeingRemoved(known.Node)
		if n := all[known.Node]; n != nil {
			s.IsAlive, s.Serves, s.Version, s.Members = now < n.aliveUntil, n.Serves, n.Version, n.Groups
			s.IsReconciled, s.Level, s.DiskHangs = n.IsReconciled, n.Level, n.DiskHangs
			s.IsCatchingUp, s.DiskLevel = n.IsCatchingUp, n.DiskLevel
			s.Ahead = time.Duration(n.aheadMs) * time.Millisecond
			s.producerDelays, s.last = n.ProducerDelays, n
			s.isLate = now >= n.aliveUntil-SilenceTicks+lateTicks
		}
		v.Brokers = append(v.Brokers, s)
	}
	for _, n := range all {
		for i := 0; now < n.aliveUntil && i < len(n.Groups); i++ {
			m := &n.Groups[i]
			if m.Condition == raftgroup.Removed {
				continue // It no longer learns who leads.
			}
			l := Leadership{Node: m.Leader, Term: m.Term, IsConfirmed: m.Leads, InSync: m.InSync}
			l.promoting = m.Promoting
			// Trust a follower's report of a leader that this broker cannot reach, unless that leader is
			// known to be down or hung. A member whose own disk hangs may report a stale leader.
			if leader := all[m.Leader]; m.Leader == NoNode || n.DiskHangs || leader != nil &&
				(now < leader.downUntil || now < leader.aliveUntil && leader.DiskHangs) {
				l = Leadership{Node: NoNode, Term: m.Term}
			} else if !m.Leads {
				l.InSync = []int32{m.Leader}
			}
			if prev, ok := v.leaders[m.Group]; !ok || l.isBetterThan(prev) {
				v.leaders[m.Group] = l
			}
		}
	}
	return v
}

// NewView returns the view that follows older, which may be nil. isLeaving means that the broker
// self is about to stop.
func NewView(
	older *View, image *metadata.Image, self int32, isLeaving bool, all Heartbeats, now Ticks,
) *View {
	v := viewOf(image, self, all, now)
	v.isLeaving = isLeaving
	v.keepEpochs(older)
	v.trackLeaderless(older)
	v.trackImpaired(older)
	v.trackCatchUp(older)
	v.trackSeals(older)
	v.trackContact(older)
	v.trackDegraded(older)
	return v
}

// leaderlessTicks is longer than an election takes, even with a split vote.
const leaderlessTicks Ticks = 50

// trackLeaderless records since when each Raft group has had no leader.
func (v *View) trackLeaderless(older *View) {
	v.leaderless = map[metadata.ReplicaGroupID]Ticks{}
	for id, l := range v.leaders {
		if l.Node != NoNode {
			continue
		}
		v.leaderless[id] = v.madeAt
		if older != nil && !older.LacksQuorum(id) { // Time without a quorum does not count.
			v.leaderless[id] = cmp.Or(older.leaderless[id], v.madeAt)
		}
	}
}

// IsElecting reports whether a Raft group has no leader but will probably elect one soon. This is
// limited to leaderlessTicks even if a majority is alive, because those members may not be voters
// yet.
func (v *View) IsElecting(id metadata.ReplicaGroupID) bool {
	since, isLeaderless := v.leaderless[id]
	return isLeaderless && v.madeAt-since < leaderlessTicks && !v.LacksQuorum(id)
}

// HasQuorumWithout reports whether a majority of g's voters is in sync with a leader, not counting
// node. Desired members that are not voters yet do not count, because they may be waiting for node.
func (v *View) HasQuorumWithout(g *metadata.ReplicaGroup, node int32) bool {
	l := v.Leadership(g.ID)
	others := slices.DeleteFunc(slices.Clone(l.InSync), func(one int32) bool { return one == node })
	return l.IsConfirmed && 2*len(others) > len(v.memberState(l.Node, g.ID).Voters)
}

// LeaderOf returns the leader of a partition. The node is NoNode if the partition does not exist.
func (v *View) LeaderOf(t *metadata.Topic, index int32) Leadership {
	if t == nil || index < 0 || int(index) >= len(t.Partitions) {
		return Leadership{Node: NoNode}
	}
	return v.Leadership(v.GroupOf(t, index))
}

// ProducerDelay returns the longest delay for each staged record of a topic that an in-sync member
// of a Raft group asks for. Other members are not about to lead.
func (v *View) ProducerDelay(id metadata.ReplicaGroupID, topic string) (d time.Duration) {
	for _, node := range v.Leadership(id).InSync {
		if s := v.Broker(node); s != nil && s.IsAlive {
			d = max(d, s.producerDelays[topic])
		}
	}
	return d
}

// Hangs reports whether a live broker has reported a hung disk.
func (v *View) Hangs(node int32) bool {
	s := v.Broker(node)
	return s != nil && s.IsAlive && s.DiskHangs
}

// IsStale reports whether this broker's metadata is out of date and will stay so, because its disk
// hangs. Clients must then ask another broker.
func (v *View) IsStale() bool {
	return v.Hangs(v.Self) && slices.ContainsFunc(v.Brokers, func(s BrokerState) bool {
		return s.IsAlive && s.Serves && s.Version > v.Image.Version()
	})
}
