package topology

import (
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/throttle"
)

// Report summarizes a View for operators.
type Report struct {
	Self, Controller int32
	ClusterID        string
	Level            int
	Brokers          []BrokerState
	Groups           []GroupReport // sorted by ID, so the metadata comes first
	// Elections counts the Raft leaderships that this broker has gained since startup.
	Elections int64
	// DirectoryHits counts the batches since startup for which the owners of all IDs knew the holders.
	// DirectoryMisses counts those that have asked the owners, and then had to ask every Raft group.
	DirectoryHits, DirectoryMisses int64
	// Sent and Received describe this broker's copies of replicas.
	Sent, Received throttle.Stats
	// CatchingUp lists the Raft groups that keep this broker from being ready after startup.
	CatchingUp []metadata.ReplicaGroupID
	// Truncation is the newest accepted loss of records, or nil.
	Truncation *metadata.Truncation
	// Exposures lists the Raft groups that depend on one rack. RackRemoval may be nil.
	Exposures   []Exposure
	RackRemoval *RackRemoval
	// SlowDisks and BadLinks hold the cluster up, although their brokers run.
	SlowDisks []SlowDisk
	BadLinks  []BadLink
}

// GroupReport describes one Raft group in a Report.
type GroupReport struct {
	Leadership
	ID         metadata.ReplicaGroupID
	Partitions int
	Members    []MemberReport
	// IsAtRisk is set if there is a leader, but one more failure in the ISR would lose the quorum.
	IsAtRisk bool
	// LacksQuorum is set if there is no leader and too few members are alive to elect one.
	LacksQuorum bool
	// UnderMinimum counts the partitions that reject acks=all because of min.insync.replicas.
	UnderMinimum int
	// Problem explains why partitions of the Raft group cannot accept writes.
	Problem Problem

	isUnconfirmed bool
}

// MemberReport describes one member of a Raft group.
type MemberReport struct {
	Node              int32
	IsAlive, IsInSync bool
	DiskHangs         bool
	// IsJoining and IsLeaving are set during a move. The Raft group is fully replicated without such
	// a member.
	IsJoining, IsLeaving bool
	Condition            raftgroup.Condition // from the member's last heartbeat
	// Behind is the member's lag in Raft entries, or 0 if that is unknown. It is also 0 for an in-sync
	// member, because its heartbeat and the leader's are sent at different times.
	Behind int64
}

// IsOutOfSync reports whether the member should be in the ISR and is not.
func (m MemberReport) IsOutOfSync() bool { return !m.IsInSync && !m.IsJoining && !m.IsLeaving }

// IsLeaderless reports whether there is no leader, or one that is known not to have committed yet.
func (g *GroupReport) IsLeaderless() bool { return g.Node == NoNode || g.isUnconfirmed }

// IsUnderReplicated reports whether there is a leader and some member is not in sync.
func (g *GroupReport) IsUnderReplicated() bool {
	return !g.IsLeaderless() &&
		slices.ContainsFunc(g.Members, MemberReport.IsOutOfSync)
}

// Problems returns the groups that have a lasting Problem.
func (r *Report) Problems() []GroupReport {
	return slices.DeleteFunc(slices.Clone(r.Groups),
		func(g GroupReport) bool { return !g.Problem.IsLasting() })
}

// Down returns the brokers without a recent heartbeat.
func (r *Report) Down() (nodes []int32) {
	for _, s := range r.Brokers {
		if !s.IsAlive {
			nodes = append(nodes, s.Node)
		}
	}
	return nodes
}

// Hung returns the brokers that report a hung disk.
func (r *Report) Hung() (nodes []int32) {
	for _, s := range r.Brokers {
		if s.IsAlive && s.DiskHangs {
			nodes = append(nodes, s.Node)
		}
	}
	return nodes
}

// Stats counts partitions by health. A partition can appear in several counts.
type Stats struct {
	All, UnderReplicated, UnderMinimum, AtRisk, Leaderless int
	// Unwritable counts the partitions with a lasting Problem.
	Unwritable int
}

// Stats counts the partitions in the report.
func (r *Report) Stats() (t Stats) {
	for i := range r.Groups {
		t.add(&r.Groups[i])
	}
	return t
}

// Led returns a copy of the report with only the Raft groups that this broker leads.
func (r *Report) Led() *Report {
	led := *r
	led.Groups = slices.DeleteFunc(slices.Clone(r.Groups), func(g GroupReport) bool {
		return g.Node != r.Self || !g.IsConfirmed
	})
	return &led
}

func (t *Stats) add(g *GroupReport) {
	t.All += g.Partitions
	t.UnderMinimum += g.UnderMinimum
	if g.IsUnderReplicated() {
		t.UnderReplicated += g.Partitions
	}
	if g.IsAtRisk {
		t.AtRisk += g.Partitions
	}
	if g.IsLeaderless() {
		t.Leaderless += g.Partitions
	}
	if g.Problem.IsLasting() {
		t.Unwritable += g.Problem.Partitions
	}
}

// Report summarizes the view. It leaves out the counters, which only the broker knows.
func (v *View) Report(minInSync func(t *metadata.Topic) int) *Report {
	r := &Report{
		Self: v.Self, Controller: v.Controller(), ClusterID: v.Image.ClusterID(), Level: v.Image.Level(),
		Truncation: v.Image.LastTruncation(),
		Brokers:    v.Brokers, CatchingUp: v.CatchingUp(),
	}
	r.Exposures, r.RackRemoval = Exposures(v.Image), LastRackRemoval(v.Image)
	r.SlowDisks, r.BadLinks = v.SlowDisks(), v.BadLinks()
	// shrunk maps each Raft group with a voter outside the ISR to its index in r.Groups.
	shrunk := map[metadata.ReplicaGroupID]int{}
	for i, g := range v.Image.ReplicaGroups() {
		r.Groups = append(r.Groups, v.reportGroup(g))
		if l := v.Leadership(g.ID); l.IsConfirmed &&
			len(l.InSync) < len(v.memberState(l.Node, g.ID).Voters) {
			shrunk[g.ID] = i
		}
	}
	if len(shrunk) > 0 {
		v.countUnderMinimum(r, shrunk, minInSync)
	}
	for i, g := range v.Image.ReplicaGroups() {
		r.Groups[i].Problem = v.problemOf(g, r.Groups[i].UnderMinimum)
	}
	return r
}

func (v *View) countUnderMinimum(
	r *Report, shrunk map[metadata.ReplicaGroupID]int, minInSync func(t *metadata.Topic) int,
) {
	for t := range v.Image.EachTopic() {
		minimum := minInSync(t)
		for i := range t.Partitions {
			if at, ok := shrunk[t.Partitions[i].Group]; ok && len(r.Groups[at].InSync) < minimum {
				r.Groups[at].UnderMinimum++
			}
		}
	}
}

func (v *View) reportGroup(g *metadata.ReplicaGroup) GroupReport {
	r := GroupReport{
		Leadership: v.Leadership(g.ID), ID: g.ID, Partitions: g.Partitions,
		LacksQuorum: v.LacksQuorum(g.ID), isUnconfirmed: v.leaderCause(g.ID) == CauseUnconfirmed,
	}
	leader, alive := v.memberState(r.Node, g.ID), 0
	for _, member := range g.AllMembers() {
		node := member.Node
		state := v.memberState(node, g.ID)
		m := MemberReport{
			Node: node, IsAlive: v.IsAlive(node), DiskHangs: v.Hangs(node), Condition: state.Condition,
			IsJoining: slices.Contains(g.Joining, member),
			IsLeaving: slices.Contains(g.Leaving, member) || slices.Contains(g.Demoting, node),
		}
		// The leader may notice a failed member slightly later than this broker does.
		m.IsInSync = m.IsAlive && !m.DiskHangs && r.Node != NoNode && r.ShowsInSync(node)
		if m.IsInSync {
			alive++
		} else if state.Term != 0 && !m.IsJoining && !m.IsLeaving {
			m.Behind = max(0, int64(leader.Last)-int64(state.Last))
		}
		r.Members = append(r.Members, m)
	}
	voters := len(leader.Voters)
	if voters == 0 {
		voters = len(g.Members)
	}
	r.IsAtRisk = !r.IsLeaderless() && 2*(alive-1) <= voters
	return r
}

// memberState returns a member's state from its broker's last heartbeat. A member that is not in
// the heartbeat has no data yet, and counts as Copying.
func (v *View) memberState(node int32, id metadata.ReplicaGroupID) MemberState {
	if s := v.Broker(node); s != nil {
		for i := range s.Members { // slices.IndexFunc would copy each state, many times for each view.
			if s.Members[i].Group == id {
				return s.Members[i]
			}
		}
	}
	return MemberState{Condition: raftgroup.Copying}
}

// LacksQuorum reports whether a Raft group has no leader and too few live members to elect one.
func (v *View) LacksQuorum(id metadata.ReplicaGroupID) bool {
	g := v.Image.ReplicaGroup(id)
	return g != nil && v.Leadership(id).Node == NoNode && !v.IsMajorityAlive(g)
}

// WonSince counts the leaderships that this broker has gained since older, which may be nil.
func (v *View) WonSince(older *View) (won int64) {
	for id, l := range v.leaders {
		if l.Node != v.Self || !l.IsConfirmed {
			continue
		}
		if older == nil || !older.leaders[id].IsConfirmed || older.leaders[id].Term != l.Term {
			won++
		}
	}
	return won
}

// LedGroup is a Raft group that some broker leads.
type LedGroup struct {
	ID         metadata.ReplicaGroupID
	Partitions int
	// Successor is the broker that would take over after a drain, or NoNode if none could.
	Successor int32
}

// LedBy returns the Raft groups that a broker leads, in order of ID.
func (v *View) LedBy(node int32) (led []LedGroup) {
	for _, g := range v.Image.ReplicaGroups() {
		l := v.Leadership(g.ID)
		if l.Node != node {
			continue
		}
		one := LedGroup{ID: g.ID, Partitions: g.Partitions, Successor: NoNode}
		if i := slices.IndexFunc(g.Members, func(m metadata.Member) bool {
			// A leader that is not confirmed yet reports no ISR.
			return m.Node != node && (slices.Contains(l.InSync, m.Node) || !l.IsConfirmed) &&
				v.IsAlive(m.Node) && !v.Hangs(m.Node) && !v.Image.AvoidsLeadership(m.Node) &&
				v.memberState(m.Node, g.ID).Condition == raftgroup.Healthy
		}); i >= 0 {
			one.Successor = g.Members[i].Node
		}
		led = append(led, one)
	}
	return led
}

// Needing returns the Raft groups that would refuse writes if a broker stopped, in order of ID. A
// drained broker may stop at any time, so it is no substitute. minInSync returns a topic's
// min.insync.replicas.
func (v *View) Needing(
	node int32, minInSync func(t *metadata.Topic) int,
) (needing []*metadata.ReplicaGroup) {
	minimum := map[metadata.ReplicaGroupID]int{}
	for t := range v.Image.EachTopic() {
		least := minInSync(t)
		for i := range t.Partitions {
			minimum[t.Partitions[i].Group] = max(minimum[t.Partitions[i].Group], least)
		}
	}
	for _, g := range v.Image.ReplicaGroups() {
		isUsed := g.ID == metadata.MetadataGroup || g.Partitions > 0
		isMember := slices.ContainsFunc(g.AllMembers(),
			func(m metadata.Member) bool { return m.Node == node })
		if isUsed && isMember && !v.takesWritesWithout(g, node, minimum[g.ID]) {
			needing = append(needing, g)
		}
	}
	return needing
}

func (v *View) takesWritesWithout(g *metadata.ReplicaGroup, node int32, minInSync int) bool {
	r, others := v.reportGroup(g), 0
	for _, m := range r.Members {
		if m.Node != node && m.IsInSync && m.Condition == raftgroup.Healthy &&
			!v.Image.IsDrained(m.Node) {
			others++
		}
	}
	voters := len(v.memberState(r.Node, g.ID).Voters)
	return r.IsConfirmed && 2*others > voters && others >= min(minInSync, voters)
}
