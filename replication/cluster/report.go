package cluster

import (
	"slices"

	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Report is what an operator is told of a View.
type Report struct {
	Self, Controller int32
	ClusterID        string
	Level            int
	Brokers          []BrokerState
	Groups           []GroupReport // by id: that of the metadata first
	// Elections counts how often this broker has begun to lead a group since its start.
	Elections int64
	// CatchingUp are the groups that keep this broker from being ready after its start.
	CatchingUp []metadata.ReplicaGroupID
}

// GroupReport is one replica group in a Report.
type GroupReport struct {
	Leadership
	ID         metadata.ReplicaGroupID
	Partitions int
	Members    []MemberReport
	// IsAtRisk says that it has a leader, and stops if one more member dies that is in sync.
	IsAtRisk bool
	// IsStranded says that it has no leader, and that too few members are heard to elect one.
	IsStranded bool
	// UnderMinimum counts the partitions that refuse acks=all for their min.insync.replicas.
	UnderMinimum int
	// Problem says why partitions of the group cannot take writes.
	Problem Problem

	isUnconfirmed bool
}

// MemberReport is one member of a group.
type MemberReport struct {
	Node              int32
	IsHeard, IsInSync bool
	DiskHangs         bool
	Condition         group.Condition // as it has said last
	// Behind is how many of its leader's marks it lacks. It is 0 for one that is in sync, as their
	// news are of different moments, and where either has not told any.
	Behind int64
}

// IsLeaderless says that the group has no leader, or one that is known not to have committed yet.
func (g *GroupReport) IsLeaderless() bool { return g.Node == NoNode || g.isUnconfirmed }

// IsUnderReplicated says that the group has a leader, and a member that is not in sync.
func (g *GroupReport) IsUnderReplicated() bool {
	return !g.IsLeaderless() &&
		slices.ContainsFunc(g.Members, func(m MemberReport) bool { return !m.IsInSync })
}

// Problems returns the groups that have a lasting Problem.
func (r *Report) Problems() []GroupReport {
	return slices.DeleteFunc(slices.Clone(r.Groups),
		func(g GroupReport) bool { return !g.Problem.IsLasting() })
}

// Down returns the brokers that are not heard.
func (r *Report) Down() (nodes []int32) {
	for _, s := range r.Brokers {
		if !s.IsHeard {
			nodes = append(nodes, s.Node)
		}
	}
	return nodes
}

// Hung returns the brokers that report a disk that hangs.
func (r *Report) Hung() (nodes []int32) {
	for _, s := range r.Brokers {
		if s.IsHeard && s.DiskHangs {
			nodes = append(nodes, s.Node)
		}
	}
	return nodes
}

// Tally counts partitions by what is wrong with them. One may be in several counts.
type Tally struct {
	All, UnderReplicated, UnderMinimum, AtRisk, Leaderless, Stranded int
	// Unwritable counts those with a lasting Problem.
	Unwritable int
}

// Tally counts the partitions of the cluster.
func (r *Report) Tally() (t Tally) {
	for i := range r.Groups {
		t.add(&r.Groups[i])
	}
	return t
}

// Led returns the report without the groups that this broker does not lead.
func (r *Report) Led() *Report {
	led := *r
	led.Groups = slices.DeleteFunc(slices.Clone(r.Groups), func(g GroupReport) bool {
		return g.Node != r.Self || !g.IsConfirmed
	})
	return &led
}

func (t *Tally) add(g *GroupReport) {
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
	if g.IsStranded {
		t.Stranded += g.Partitions
	}
}

// Report judges the newest view. minInSync returns a topic's min.insync.replicas.
func (b *Broker) Report(minInSync func(t *metadata.Topic) int) *Report {
	r := b.View().report(minInSync)
	r.Elections = b.elections.Load()
	return r
}

func (v *View) report(minInSync func(t *metadata.Topic) int) *Report {
	r := &Report{
		Self: v.Self, Controller: v.Controller(), ClusterID: v.Image.ClusterID(), Level: v.Image.Level(),
		Brokers: v.Brokers, CatchingUp: v.CatchingUp(),
	}
	short := map[metadata.ReplicaGroupID]int{} // where in r.Groups those are that lack a voter
	for i, g := range v.Image.ReplicaGroups() {
		r.Groups = append(r.Groups, v.reportGroup(g))
		if l := v.Leadership(g.ID); l.IsConfirmed && len(l.InSync) < len(v.said(l.Node, g.ID).Voters) {
			short[g.ID] = i
		}
	}
	if len(short) > 0 {
		v.countUnderMinimum(r, short, minInSync)
	}
	for i, g := range v.Image.ReplicaGroups() {
		r.Groups[i].Problem = v.problemOf(g, r.Groups[i].UnderMinimum)
	}
	return r
}

func (v *View) countUnderMinimum(
	r *Report, short map[metadata.ReplicaGroupID]int, minInSync func(t *metadata.Topic) int,
) {
	for t := range v.Image.EachTopic() {
		least := minInSync(t)
		for i := range t.Partitions {
			if at, ok := short[t.Partitions[i].Group]; ok && len(r.Groups[at].InSync) < least {
				r.Groups[at].UnderMinimum++
			}
		}
	}
}

func (v *View) reportGroup(g *metadata.ReplicaGroup) GroupReport {
	r := GroupReport{
		Leadership: v.Leadership(g.ID), ID: g.ID, Partitions: g.Partitions,
		IsStranded: v.IsStranded(g.ID), isUnconfirmed: v.leaderCause(g.ID) == CauseUnconfirmed,
	}
	leader, alive := v.said(r.Node, g.ID), 0
	for _, node := range g.Nodes() {
		said := v.said(node, g.ID)
		m := MemberReport{
			Node: node, IsHeard: v.Hears(node), DiskHangs: v.Hangs(node), Condition: said.Condition,
		}
		// A leader takes a moment longer than this broker to miss one that has died.
		m.IsInSync = m.IsHeard && !m.DiskHangs && r.Node != NoNode && slices.Contains(r.InSync, node)
		if m.IsInSync {
			alive++
		} else if said.Term != 0 {
			m.Behind = max(0, int64(leader.Last)-int64(said.Last))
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

// said returns what a broker has last said of its part in a group. One that has said nothing of it
// has nothing of it yet.
func (v *View) said(node int32, id metadata.ReplicaGroupID) MemberState {
	if s := v.Broker(node); s != nil {
		if i := slices.IndexFunc(s.Members, func(m MemberState) bool { return m.Group == id }); i >= 0 {
			return s.Members[i]
		}
	}
	return MemberState{Condition: group.Copying}
}

// IsStranded says that a group has no leader, and that too few members are heard to elect one.
func (v *View) IsStranded(id metadata.ReplicaGroupID) bool {
	g := v.Image.ReplicaGroup(id)
	return g != nil && v.Leadership(id).Node == NoNode && !v.hearsMost(g)
}

// wonSince counts the groups that this broker leads, and did not in an older view, which may be
// nil.
func (v *View) wonSince(older *View) (won int64) {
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
