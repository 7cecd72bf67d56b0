package cluster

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

// Part describes a Raft group that a regroup splits off.
type Part = metadata.Part

// regroupPauseTicks is the minimum time between two seals of the same partitions, each of which
// interrupts their clients.
const regroupPauseTicks ticks = 100

// sealTimes records when the views have shown a Raft group in a regroup.
type sealTimes struct {
	attempt     metadata.Version // 0 for a Raft group that a regroup has created
	first, last ticks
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
				t = sealTimes{attempt: s.Attempt, first: v.madeAt}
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
	image *metadata.Image, sources []metadata.ReplicaGroupID, parts []Part,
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
			err = cmp.Or(err, validRange("replica count", part.ReplicationFactor, 0, ReplicasMax))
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
	return cmp.Or(validRange("last term", term, 1, math.MaxInt32-termGap),
		validRange("last index", index, 1, math.MaxInt64))
}
