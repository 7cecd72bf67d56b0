package topology

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// A regroup splits or merges Raft groups on the same brokers. This file has the pure decisions that
// start and end one. DESIGN.md has the rules.

const (
	// regroupPauseTicks is the minimum time between two seals of the same partitions, each of which
	// interrupts their clients.
	regroupPauseTicks Ticks = 100
	// resignTicks is how long a sealed leader may keep leading, while share groups acknowledge their
	// records.
	resignTicks Ticks = 30
	// agreeTicks is how long the members may then take to agree. The leader rebuilds the state of
	// each partition first, so the time grows by one tick for every partitionsPerTick.
	agreeTicks        Ticks = 20
	partitionsPerTick int   = 200
)

// SealReport says that a member is sealed, and has applied its last Raft entry.
type SealReport struct {
	Attempt  metadata.Version `json:"Attempt"`
	Term     int32            `json:"Term"`
	Index    int64            `json:"Index"`
	IsLeader bool             `json:"IsLeader,omitempty"` // the member is the Raft leader in Term
}

// validate accepts nil.
func (r *SealReport) validate() error {
	if r == nil {
		return nil
	}
	return cmp.Or(ValidRange("attempt", r.Attempt, 1, math.MaxInt64), validLastEntry(r.Term, r.Index))
}

// sealTimes records when the views have shown a Raft group in a regroup.
type sealTimes struct {
	attempt     metadata.Version // 0 for a Raft group that a regroup has created
	first, last Ticks
	ledAt       Ticks // when its partitions were last seen to lead, at most resignTicks after first
}

// trackSeals records the seals and the results of regroups. older may be nil.
func (v *View) trackSeals(older *View) {
	v.seals = map[metadata.ReplicaGroupID]sealTimes{}
	if older == nil || older.Image == nil {
		older = &View{Image: v.Image}
	}
	for id, t := range older.seals {
		if v.madeAt-t.last < regroupPauseTicks {
			v.seals[id] = t
		}
	}
	for id := older.Image.NextReplicaGroup(); id < v.Image.NextReplicaGroup(); id++ {
		if g := v.Image.ReplicaGroup(id); g != nil && len(g.Origin) > 0 {
			v.seals[id] = sealTimes{last: v.madeAt}
		}
	}
	for _, s := range v.Image.Seals() {
		for _, id := range s.Sources {
			t := v.seals[id]
			if t.attempt != s.Attempt {
				t = sealTimes{attempt: s.Attempt, first: v.madeAt, ledAt: v.madeAt}
			}
			if v.Leadership(id).IsConfirmed {
				t.ledAt = min(v.madeAt, t.first+resignTicks)
			}
			t.last = v.madeAt
			v.seals[id] = t
		}
	}
}

// PlanSeal returns the commands that start a regroup of the sources, which are on the same brokers.
// Each part becomes a new Raft group, and all other partitions form one more. The controller then
// finishes or abandons the regroup by itself. If the regroup cannot start now, PlanSeal returns no
// commands and the reason.
func (v *View) PlanSeal(
	image *metadata.Image, sources []metadata.ReplicaGroupID, parts []metadata.Part,
) (commands []metadata.Command, waitsFor string) {
	for _, id := range sources {
		if g := image.ReplicaGroup(id); g != nil {
			if waitsFor = v.obstacleToSeal(g); waitsFor != "" {
				return nil, waitsFor
			}
		}
	}
	seal := metadata.Command{Seal: &metadata.Seal{Sources: sources, Parts: parts}}
	sealed, _, err := metadata.Apply(image, seal)
	if err == nil {
		err = checkOutcome(sealed, sources)
	}
	if err != nil {
		return nil, err.Error()
	}
	return []metadata.Command{seal}, ""
}

// obstacleToSeal returns the reason why a seal of g would pause its partitions in vain, or "".
func (v *View) obstacleToSeal(g *metadata.ReplicaGroup) string {
	if _, isRecent := v.seals[g.ID]; isRecent {
		return fmt.Sprintf("group %d was paused for a split or merge a moment ago", g.ID)
	}
	l := v.Leadership(g.ID)
	for _, node := range g.Nodes() {
		switch cause := v.memberCause(node, g.ID); {
		case !v.IsAlive(node):
			return v.memberCauseText(CauseBrokersDown, node, g.ID)
		case cause != CauseNone:
			return v.memberCauseText(cause, node, g.ID)
		case v.memberState(node, g.ID).Condition == raftgroup.ClockSkewed:
			return v.memberCauseText(CauseClock, node, g.ID)
		case l.IsConfirmed && !slices.Contains(l.InSync, node):
			return fmt.Sprintf("the replica of group %d on broker %d is not in sync", g.ID, node)
		}
	}
	switch leader := v.memberState(l.Node, g.ID); {
	case v.leaderCause(g.ID) != CauseNone:
		return fmt.Sprintf("group %d has no working leader", g.ID)
	case leader.OfflineCount > 0:
		return fmt.Sprintf("group %d has offline partitions", g.ID)
	case len(leader.Voters) != len(g.Members):
		return fmt.Sprintf("the members of group %d are changing", g.ID)
	}
	return ""
}

// IsEndingSeals reports whether this broker is the controller and some Raft group is sealed.
func (v *View) IsEndingSeals() bool { return len(v.Image.Seals()) > 0 && v.Controller() == v.Self }

// EndSeals returns the controller's commands for the seals that can be finished or must be
// abandoned.
func (v *View) EndSeals(image *metadata.Image) (commands []metadata.Command) {
	if v.Controller() != v.Self {
		return nil
	}
	for _, s := range image.Seals() {
		c := metadata.Command{Regroup: v.agreement(image, s)}
		// Other changes during the seal may have used up the limit on Raft groups.
		if c.Regroup == nil || checkOutcome(image, s.Sources) != nil {
			if c.Regroup == nil && !v.isOverdue(image, s) {
				continue
			}
			c = metadata.Command{Unseal: &metadata.Unseal{Group: s.Sources[0]}}
		}
		commands = append(commands, c)
		image, _, _ = metadata.Apply(image, c) // It cannot fail for a seal of this image.
	}
	return commands
}

// agreement returns the command that finishes a seal, or nil until all its sources have agreed.
func (v *View) agreement(image *metadata.Image, s *metadata.Seal) *metadata.Regroup {
	c := &metadata.Regroup{}
	for _, id := range s.Sources {
		last, ok := v.agreedEntry(image.ReplicaGroup(id), s.Attempt)
		if !ok {
			return nil
		}
		c.Last = append(c.Last, last)
	}
	return c
}

// agreedEntry returns the entry that every member of g has reported as its last. One report must be
// from the leader of that entry's term. A leader that has restarted may have sent later marks,
// which the others can still commit after their reports.
func (v *View) agreedEntry(
	g *metadata.ReplicaGroup, attempt metadata.Version,
) (last metadata.LastEntry, ok bool) {
	var reports []*SealReport
	for _, node := range g.Nodes() {
		r := v.memberState(node, g.ID).Sealed
		if r != nil && r.Attempt == attempt {
			reports = append(reports, r)
		}
	}
	i := slices.IndexFunc(reports, func(r *SealReport) bool { return r.IsLeader })
	if i < 0 {
		return last, false
	}
	leader, agreeing := reports[i], 0
	for _, r := range reports {
		if r.Term == leader.Term && r.Index == leader.Index {
			agreeing++
		}
	}
	return metadata.LastEntry{Group: g.ID, Term: leader.Term, Index: leader.Index},
		agreeing == len(g.Members)
}

// isOverdue reports whether a seal has lasted too long, or waits for a broker that is down.
func (v *View) isOverdue(image *metadata.Image, s *metadata.Seal) bool {
	if v.seals[s.Sources[0]].attempt != s.Attempt {
		return false // The view predates the seal.
	}
	ledAt, partitions := Ticks(0), 0
	for _, id := range s.Sources {
		g := image.ReplicaGroup(id)
		for _, node := range g.Nodes() {
			if !v.IsAlive(node) && v.memberState(node, id).Sealed == nil {
				return true
			}
		}
		ledAt, partitions = max(ledAt, v.seals[id].ledAt), partitions+g.Partitions
	}
	return v.madeAt >= ledAt+agreeTicks+Ticks(partitions/partitionsPerTick)
}

// GroupOf returns the Raft group of a partition that exists in t. If t is from an image on the
// other side of a regroup, it returns the Raft group that the partition has in the view.
func (v *View) GroupOf(t *metadata.Topic, index int32) metadata.ReplicaGroupID {
	id := t.Partitions[index].Group
	if v.Image.ReplicaGroup(id) == nil {
		if own := v.Image.TopicByID(t.ID); own != nil && int(index) < len(own.Partitions) {
			return own.Partitions[index].Group
		}
	}
	return id
}

// IsRegroupedWithout reports whether g has been replaced or deleted since image, and all newer Raft
// groups have a quorum without node. A broker with a stale metadata replica never gets a later
// image, so only the heartbeats of the other members can tell it that.
func (v *View) IsRegroupedWithout(
	image *metadata.Image, g *metadata.ReplicaGroup, node int32,
) bool {
	isOfGroup := func(m MemberState) bool { return m.Group == g.ID }
	others := slices.DeleteFunc(g.AllMembers(), func(m metadata.Member) bool { return m.Node == node })
	if len(others) == 0 || slices.ContainsFunc(others, func(m metadata.Member) bool {
		s := v.Broker(m.Node)
		return s == nil || !s.IsAlive || !s.IsReconciled || s.Version <= image.Version() ||
			slices.ContainsFunc(s.Members, isOfGroup)
	}) {
		return false
	}
	for id := range v.leaders {
		if id >= image.NextReplicaGroup() && !v.HasQuorumWithout(&metadata.ReplicaGroup{ID: id}, node) {
			return false
		}
	}
	return true
}

// checkOutcome returns an error if the regroup of the sealed sources would make too many groups.
func checkOutcome(image *metadata.Image, sources []metadata.ReplicaGroupID) error {
	c := &metadata.Regroup{}
	for _, id := range sources {
		c.Last = append(c.Last, metadata.LastEntry{Group: id})
	}
	after, _, err := metadata.Apply(image, metadata.Command{Regroup: c})
	if err != nil {
		return err
	}
	return CheckGroupGrowth(image, after)
}

// validRegroup checks the fields of a regroup's commands that metadata.Apply does not depend on.
func validRegroup(c metadata.Command) (err error) {
	if c.Seal != nil {
		for _, part := range c.Seal.Parts {
			err = cmp.Or(err, ValidRange("replica count", part.ReplicationFactor, 0, ReplicasMax))
		}
	}
	if c.Regroup != nil {
		for _, last := range c.Regroup.Last {
			err = cmp.Or(err, validLastEntry(last.Term, last.Index))
		}
	}
	return err
}

func validLastEntry(term int32, index int64) error {
	return cmp.Or(ValidRange("last term", term, 1, math.MaxInt32-TermGap),
		ValidRange("last index", index, 1, math.MaxInt64))
}

// AttemptIn returns the seal of a Raft group in image, or 0.
func AttemptIn(image *metadata.Image, id metadata.ReplicaGroupID) raftgroup.Attempt {
	if s := image.SealOf(id); s != nil {
		return raftgroup.Attempt(s.Attempt)
	}
	return 0
}
