package cluster

import (
	"cmp"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// Leaders are not stored in the metadata. Each broker reports the state of its Raft groups in
// heartbeats to all others, and the leader with the highest term wins. A broker failure therefore
// needs no metadata change.

const (
	// heartbeatTicks is the heartbeat interval. A change of status triggers an extra heartbeat.
	heartbeatTicks ticks = 2
	// silenceTicks is how long a broker counts as alive after its last heartbeat.
	silenceTicks ticks = 20
	// leaderlessTicks is longer than an election takes, even with a split vote.
	leaderlessTicks ticks = 50
	// trackedMax limits the number of other brokers for which state is kept.
	trackedMax = 2 * BrokersMax
)

// brokerStatus is the heartbeat that each broker sends directly to all others.
type brokerStatus struct {
	PeerAddr     string           `json:"PeerAddr"`
	Token        string           `json:"Token"`
	SentAt       clock.UnixMs     `json:"SentAt"`
	Version      metadata.Version `json:"Version"` // applied metadata version
	Serves       bool             `json:"Serves"`  // accepts clients
	Level        int              `json:"Level"`   // highest supported feature level
	IsReconciled bool             `json:"IsTidy"`  // Version was applied without errors
	Groups       []MemberState    `json:"Groups"`
	DiskHangs    bool             `json:"DiskHangs,omitempty"`
	DiskLevel    space.Level      `json:"DiskLevel,omitempty"`
	IsCatchingUp bool             `json:"IsCatchingUp,omitempty"` // serves, but is not ready
	Reachable    []int32          `json:"Hears"`                  // brokers whose heartbeats arrive
	// ReachableRuns has the first and last of further consecutive node IDs whose heartbeats arrive.
	// Both lists are sorted.
	ReachableRuns [][2]int32 `json:"HearsRuns,omitempty"`
	// IsPeriodic is set if no change of status has triggered this heartbeat.
	IsPeriodic bool `json:"IsPeriodic,omitempty"`
	// Addrs has the peer addresses of reachable brokers that some other broker cannot reach.
	Addrs map[int32]string `json:"Addrs,omitempty"`

	// The recipient sets the remaining fields. The sender counts as alive until aliveUntil.
	aliveUntil ticks
	// downUntil is set when the sender's process appears to have exited. Until that tick, followers
	// that still report it as their leader are ignored.
	downUntil ticks
	aheadMs   int64
	disk      metadata.Member // the sender
}

// MemberState describes one Raft member in a heartbeat.
type MemberState struct {
	Group     metadata.ReplicaGroupID `json:"Group"`
	Condition raftgroup.Condition     `json:"Condition"`
	Term      raftgroup.Term          `json:"Term"`
	Leader    int32                   `json:"Leader"`
	// Leads is set if this member is the Raft leader and its partitions accept writes.
	Leads bool `json:"Leads"`
	// Last is the member's last Raft index. Only a leader sets Voters and InSync.
	Last   raftgroup.Index `json:"Last"`
	Voters []int32         `json:"Voters,omitempty"`
	InSync []int32         `json:"InSync,omitempty"`
	// These three are the fields of the same names in a leader's raftgroup.Status.
	Promoting []int32           `json:"Promoting,omitempty"`
	CaughtUp  []metadata.Member `json:"CaughtUp,omitempty"`
	Removed   []metadata.Member `json:"Removed,omitempty"`
	// Sealed is the report of a sealed member. Such a member gives neither Term nor Leader.
	Sealed *SealReport `json:"Sealed,omitempty"`
	// AwaitsVoters are the brokers that must respond before this member votes again.
	AwaitsVoters []int32 `json:"AwaitsVoters,omitempty"`
	// CommitsNothing is set by a leader that has committed no outstanding entry for commitTimeout.
	CommitsNothing bool `json:"CommitsNothing,omitempty"`
	// CannotAppend is set by a leader if read errors make some partition reject writes.
	CannotAppend bool `json:"CannotAppend,omitempty"`
	// RefusesRecords is set by a leader if no quorum has disk space for records.
	RefusesRecords bool `json:"RefusesRecords,omitempty"`
	// IsCopyPaused is set while the member's snapshot transfer waits for disk space.
	IsCopyPaused bool `json:"IsCopyPaused,omitempty"`
	// OfflineCount counts a leader's offline partitions. Offline lists up to offlineNamedMax of them.
	OfflineCount int                        `json:"OfflineCount,omitempty"`
	Offline      []metadata.PartitionNumber `json:"Offline,omitempty"`
}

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
	madeAt     ticks
	isLeaving  bool                              // this broker is about to stop
	leaderless map[metadata.ReplicaGroupID]ticks // when each Raft group lost its leader
	// impaired records since when a Raft group has lacked a working leader. lowerSince records since
	// when its leader has had a lower term than an earlier view published.
	impaired, lowerSince map[metadata.ReplicaGroupID]ticks
	// recovered holds the Raft groups that have had a working leader again for only a short time.
	recovered map[metadata.ReplicaGroupID]outage
	// goals holds the Raft groups in which this broker has not caught up. It is nil until the broker
	// serves.
	goals map[metadata.ReplicaGroupID]catchUpGoal
	// seals holds the Raft groups that are sealed, or have recently come out of a regroup.
	seals map[metadata.ReplicaGroupID]sealTimes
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

func (v *View) isMajorityAlive(g *metadata.ReplicaGroup) bool {
	return 2*len(slices.DeleteFunc(g.Nodes(), v.IsAlive)) < len(g.Members)
}

// ForClients returns the brokers to list in Metadata responses: those that serve or lead. If this
// broker cannot reach a majority of the metadata voters, it may itself be cut off, and lists all.
func (v *View) ForClients() []BrokerState {
	voters := v.Image.ReplicaGroup(metadata.MetadataGroup)
	if voters == nil || !v.isMajorityAlive(voters) {
		return v.Brokers
	}
	leads := map[int32]bool{v.Self: !v.Hangs(v.Self) && !v.isLeaving}
	for _, l := range v.leaders {
		leads[l.Node] = true
	}
	usable := slices.DeleteFunc(slices.Clone(v.Brokers), func(s BrokerState) bool {
		return !leads[s.Node] && (!s.IsAlive || !s.Serves)
	})
	if len(usable) == 0 { // All disks hang, but clients still need brokers to retry with.
		return v.Brokers
	}
	return usable
}

// View returns the current view.
func (b *Broker) View() *View { return b.view.Load() }

// localStatus builds this broker's heartbeat.
func (b *Broker) localStatus() *brokerStatus {
	n := &brokerStatus{
		PeerAddr: b.o.PeerAddr, Token: b.token, SentAt: clock.ToMs(b.o.Clock.Now()),
		Version: b.applied.Load().Version(), Serves: b.serves.Load(), aliveUntil: b.now() + 1,
	}
	n.IsReconciled, n.Level = !b.applyFailed.Load(), metadata.FeatureLevel
	if b.node != nil {
		n.DiskLevel = b.node.Reserve.Level()
	}
	v := b.View()
	n.IsCatchingUp = n.Serves && (v == nil || !v.IsReady())
	b.eachRunner(func(id metadata.ReplicaGroupID, r *runner) {
		s := r.Status()
		state := MemberState{
			Group: id, Condition: s.Condition, Term: s.Term, Leader: nodeOf(s.Leader), Leads: s.Leads,
			Last: s.Last, RefusesRecords: s.QuorumLevel >= space.Full, IsCopyPaused: s.IsCopyPaused,
		}
		state.AwaitsVoters = nodesOf(s.AwaitsVoters)
		b.addLeaderState(&state, &s)
		b.addSealState(&state, &s)
		n.Groups = append(n.Groups, state)
	})
	maps.DeleteFunc(b.leading, func(id metadata.ReplicaGroupID, _ leaderProgress) bool {
		return b.runnerOf(id) == nil
	})
	if b.hangs() {
		n.setHung(b.o.Node)
	}
	return n
}

func nodesOf(ids []raftgroup.MemberID) []int32 {
	nodes := make([]int32, len(ids))
	for i, id := range ids {
		nodes[i] = nodeOf(id)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

func (b *Broker) handleHeartbeat(from metadata.Member, n *brokerStatus) {
	if why := banReason(b.store.Image(), from); why != "" {
		b.sendJSON(n.PeerAddr, frameJoinResponse,
			&joinResponse{Token: n.Token, Rejection: why, IsFinal: true})
		return
	}
	n.disk = from
	n.aliveUntil, n.aheadMs = b.now()+silenceTicks, int64(n.SentAt-clock.ToMs(b.o.Clock.Now()))
	b.mu.Lock()
	prev := b.mu.statuses[from.Node]
	if from.Node != b.o.Node && (prev != nil || len(b.mu.statuses) < trackedMax) {
		b.mu.statuses[from.Node] = n
	}
	b.mu.Unlock()
	if prev != nil && prev.Token != n.Token {
		// The broker has restarted, possibly without timing out. Its previous process will never respond.
		b.calls.abandon(func(w *pendingCall) bool { return w.node == from.Node })
	}
	if n.DiskHangs && (prev == nil || !prev.DiskHangs) {
		b.reportDown(from.Node)
	}
	if prev == nil || prev.Token != n.Token || prev.aliveUntil <= b.now() {
		b.triggerHeartbeat() // Send a heartbeat to the new broker immediately.
	} else if !n.IsPeriodic { // Otherwise the view of the next tick is soon enough.
		b.heartbeater.signal()
	}
}

// Gone reports that no process listens at addr any more. It only speeds up failure detection, which
// otherwise relies on the heartbeat timeout.
func (b *Broker) Gone(addr string) {
	if !b.isOpen.Load() {
		return
	}
	down := NoNode
	b.mu.Lock()
	for node, n := range b.mu.statuses {
		if n.PeerAddr == addr && n.aliveUntil > 0 {
			last := *n
			last.aliveUntil, last.downUntil = 0, b.now()+silenceTicks
			b.mu.statuses[node], down = &last, node
		}
	}
	b.mu.Unlock()
	b.reportDown(down)
	b.triggerHeartbeat()
}

// isAlive reports whether node is this broker or has sent a heartbeat recently.
func (b *Broker) isAlive(node int32) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := b.mu.statuses[node]
	return node == b.o.Node || n != nil && b.now() < n.aliveUntil
}

// routeTo returns the next hop for an RPC to node: node itself, a relay, or NoNode if it is
// unreachable.
func (b *Broker) routeTo(node int32) int32 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return routeAmong(b.mu.statuses, b.o.Node, node, b.now())
}

// viewOf builds a view from the last heartbeat of each broker.
func viewOf(image *metadata.Image, self int32, all map[int32]*brokerStatus, now ticks) *View {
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

// carryOver fills in the parts of the view that depend on the previous view, which may be nil.
func (v *View) carryOver(older *View) {
	v.keepEpochs(older)
	v.trackLeaderless(older)
	v.trackImpaired(older)
	v.trackCatchUp(older)
	v.trackSeals(older)
}

// trackLeaderless records since when each Raft group has had no leader.
func (v *View) trackLeaderless(older *View) {
	v.leaderless = map[metadata.ReplicaGroupID]ticks{}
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
