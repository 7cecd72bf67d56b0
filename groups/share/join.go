package share

import (
	"slices"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// The heartbeat with which a group begins to read a topic may bring its start offsets. Their
// baselines are then older than the response, so the group obeys every cancellation that follows.

// Start is the new start offset of a share group in one partition.
type Start struct {
	Partition Partition    `json:"Partition"`
	Offset    batch.Offset `json:"Offset"`
	// LeaderEpoch is a leader epoch in which the log had reached Offset, or batch.NoLeaderEpoch.
	LeaderEpoch batch.LeaderEpoch `json:"LeaderEpoch"`
	// Baseline is the position up to which the group will ignore cutoffs.
	Baseline entry.Position `json:"Baseline,omitzero"`
	// KeepsState makes a reset skip the start if the group has state in the topic. Only a request
	// to the coordinator itself sets it.
	KeepsState bool `json:"-"`
}

// Reads reports whether a member subscribes to a topic, or the group has or is writing state in it.
func (g *Group) Reads(topics consumer.Topics, id assignor.TopicID) bool {
	if g.isSubscribed(topics, id) {
		return true
	}
	for p := range g.partitions {
		if p.Topic == id {
			return true
		}
	}
	return false
}

// NewStarts returns the starts of a heartbeat in the topics that the group does not read yet. The
// others come too late, because an earlier join may have got its response.
func (g *Group) NewStarts(topics consumer.Topics, r *HeartbeatRequest) (starts []Start) {
	if len(r.Starts) == 0 || r.MemberEpoch == LeaveEpoch {
		return nil
	}
	isNew := map[assignor.TopicID]bool{}
	for _, s := range r.Starts {
		id := s.Partition.Topic
		if _, isKnown := isNew[id]; !isKnown {
			_, exists := topics.Name(id)
			isNew[id] = exists && !g.Reads(topics, id)
		}
		if isNew[id] {
			starts = append(starts, s)
		}
	}
	return starts
}

// NeededStarts returns the starts of a reset, except those that give way to the group's state.
// isBusy means that the outcome of an earlier write decides, so the caller must try again.
func (g *Group) NeededStarts(topics consumer.Topics, all []Start) (needed []Start, isBusy bool) {
	isKept := map[assignor.TopicID]bool{}
	for _, s := range all {
		id := s.Partition.Topic
		if _, isKnown := isKept[id]; s.KeepsState && !isKnown {
			isKept[id] = g.hasState(id)
			isBusy = isBusy || !isKept[id] && g.Reads(topics, id)
		}
		if !s.KeepsState || !isKept[id] {
			needed = append(needed, s)
		}
	}
	return needed, isBusy
}

func (g *Group) noteLeft(m *member) {
	for _, name := range m.topics {
		if m.mayRead(name) {
			g.left = append(g.left, name)
		}
	}
}

// LeftStarts returns the starts in the topics whose last subscriber has just left before the group
// had a state there, as when a topic is newer than the join. They have no baseline. The next join
// would otherwise take one, and revive the jobs that were cancelled during the subscription.
func (g *Group) LeftStarts(topics consumer.Topics, o Options) (starts []Start) {
	names := g.left
	g.left = nil
	if !o.StartsAtEarliest {
		return nil
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		t, exists := topics.Topic(name)
		if !exists || g.Reads(topics, t.ID) {
			continue
		}
		for i := range t.Partitions {
			p := Partition{t.ID, i}
			starts = append(starts, Start{Partition: p, LeaderEpoch: batch.NoLeaderEpoch})
		}
	}
	return starts
}
