package cluster

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// This file plans a recovery from the reports of the survivors, the brokers that the operator has
// not declared lost. A Raft group is stuck if it cannot regain a quorum by itself. A forced
// recovery restarts it from its best surviving replica, the source.

// RecoveryPlan describes what a forced recovery would do.
type RecoveryPlan struct {
	// ID is a hash that covers the removed brokers and the possible data loss.
	ID string
	// Lost lists the brokers that are removed, and Survivors all others.
	Lost, Survivors []int32
	// Level is the cluster's feature level. A recovery raises it to metadata.RecoveryLevel.
	Level int
	// Groups lists the stuck Raft groups in order of ID. All others only drop the lost brokers.
	Groups []GroupRecovery
	// CorrectsOffsets is set if every survivor's version applies a metadata.Truncation.
	CorrectsOffsets bool
}

// GroupRecovery describes how one Raft group is restarted.
type GroupRecovery struct {
	ID metadata.ReplicaGroupID
	// Source is the broker whose replica the group restarts from. With NoNode it restarts empty.
	Source int32
	// Rebuilt lists the survivors that discard their replicas because those are corrupt or diverge
	// from the source.
	Rebuilt []int32
	// MayLose is set if the source may lack acknowledged records or metadata changes.
	MayLose    bool
	Partitions []PartitionRecovery // sorted by topic and index; empty for the metadata
}

// PartitionRecovery describes the surviving data of one partition.
type PartitionRecovery struct {
	Topic string
	Index int32
	// End and StagingEnd are the end offsets of its partition log and its staging log at the source.
	End, StagingEnd int64
	// IsOffline is set if the source's replica is corrupt. The partition stays offline.
	IsOffline bool
	// DiscardedOn are the survivors that have records which the source lacks. Those records are lost.
	DiscardedOn []int32
}

// IsEmpty reports whether there is nothing to do.
func (p *RecoveryPlan) IsEmpty() bool { return len(p.Lost)+len(p.Groups) == 0 }

// MayLose reports whether acknowledged records or metadata changes may be lost.
func (p *RecoveryPlan) MayLose() bool {
	return slices.ContainsFunc(p.Groups, func(g GroupRecovery) bool { return g.MayLose })
}

// EmptiesPartitions reports whether some partitions restart without any of their records.
func (p *RecoveryPlan) EmptiesPartitions() bool {
	return slices.ContainsFunc(p.Groups, func(g GroupRecovery) bool {
		return g.Source == NoNode && g.MayLose
	})
}

// summariesOf returns the summaries of a Raft group's members, keyed by node ID.
func (c *clusterSurvey) summariesOf(id metadata.ReplicaGroupID) map[int32]*raftgroup.Summary {
	summaries := map[int32]*raftgroup.Summary{}
	for node, inv := range c.brokers {
		if s := inv.Groups[id]; s != nil {
			summaries[node] = s
		}
	}
	return summaries
}

// checkBrokers checks that each registered broker is either a survivor or lost.
func (c *clusterSurvey) checkBrokers() error {
	for _, node := range c.survivors() {
		inv := c.brokers[node]
		for _, lost := range c.lost {
			if slices.Contains(inv.Reachable, lost) {
				return refuseReachable(lost, node)
			}
		}
		if !slices.Contains(c.image.Brokers, inv.Self) {
			return refusef("the newest metadata does not know the disk of broker %d; stop that broker, and"+
				" start it with an empty data directory after the recovery", node)
		}
	}
	for _, known := range c.image.Brokers {
		if c.brokers[known.Node] == nil && !slices.Contains(c.lost, known.Node) {
			return refusef("broker %d does not respond; start it, or name it in --lost if it is "+
				"permanently lost", known.Node)
		}
	}
	// Tolerate unknown brokers after a recovery, because a repeated command lists brokers that it has
	// removed.
	if removed := c.removed(); len(removed) < len(c.lost) && c.image.RecoveryIncarnation == 0 {
		return refusef("--lost names %v, and the cluster has only %v of those", c.lost, removed)
	}
	return nil
}

// removed returns the lost brokers that the metadata still has.
func (c *clusterSurvey) removed() (nodes []int32) {
	for _, known := range c.image.Brokers {
		if slices.Contains(c.lost, known.Node) {
			nodes = append(nodes, known.Node)
		}
	}
	return nodes
}

// findStuck adds to c.stuck the impaired data Raft groups that have no working leader. It removes
// the metadata Raft group from c.stuck unless that is impaired.
func (c *clusterSurvey) findStuck() {
	for _, g := range c.image.Groups {
		if g.ID == metadata.MetadataGroup {
			c.stuck = slices.DeleteFunc(c.stuck, func(s *stuckGroup) bool { return !c.isImpaired(s) })
			continue
		}
		s := &stuckGroup{ReplicaGroup: g, summaries: c.summariesOf(g.ID)}
		listed := memberIDs(g.AllMembers())
		maps.DeleteFunc(s.summaries, func(_ int32, summary *raftgroup.Summary) bool {
			// Ignore a member that is about to be rebuilt.
			return !slices.Contains(listed, summary.Member)
		})
		if workingLeader(s.summaries) == NoNode && c.isImpaired(s) && !c.hasUnopenedSuccessor(s) {
			c.stuck = append(c.stuck, s)
		}
	}
}

// hasUnopenedSuccessor reports whether a survivor has the partitions of a Raft group, but has not
// applied the regroup that created the group. A plan would overlook that replica. If the group is
// stuck, a second recovery restarts it after this one has restored the metadata.
func (c *clusterSurvey) hasUnopenedSuccessor(s *stuckGroup) bool {
	return slices.ContainsFunc(s.Origin.Successors(), func(m metadata.Member) bool {
		return c.brokers[m.Node] != nil && s.summaries[m.Node] == nil &&
			slices.Contains(s.AllMembers(), m)
	})
}

// isImpaired reports whether a Raft group has a member that is lost or cannot vote. Other reasons
// for having no leader, such as full disks, do not call for a recovery.
func (c *clusterSurvey) isImpaired(s *stuckGroup) bool {
	if slices.ContainsFunc(s.Nodes(), func(node int32) bool { return c.brokers[node] == nil }) {
		return true
	}
	// Some member may have yet to open the group.
	hasReplica := slices.ContainsFunc(s.Nodes(), func(node int32) bool {
		return s.summaries[node] == nil
	})
	for _, summary := range s.summaries {
		voters := slices.Concat(summary.Quorums...)
		// Restored voters elect no leader while a learner has applied an entry that they all lack.
		hasApplied := func(other *raftgroup.Summary) bool { return other.Last >= summary.Applied }
		if !summary.CanVote || countOf(voters, s.summaries, canVote) < len(voters) ||
			len(voters) > 0 && countOf(voters, s.summaries, hasApplied) == 0 {
			return true
		}
		hasReplica = hasReplica || summary.IsUsable
	}
	return !hasReplica
}

// canVote is false for a member with an empty Raft log, whose disk predates its first snapshot
// transfer.
func canVote(s *raftgroup.Summary) bool { return s.CanVote && s.Last > 0 }

func isComplete(s *raftgroup.Summary) bool { return s.IsComplete }

// countOf counts the voters that survive and meet a condition.
func countOf(
	voters []raftgroup.MemberID, summaries map[int32]*raftgroup.Summary,
	is func(*raftgroup.Summary) bool,
) (n int) {
	for _, id := range voters {
		if s := summaries[nodeOf(id)]; s != nil && s.Member == id && is(s) {
			n++
		}
	}
	return n
}

// hasQuorum reports whether the survivors form a quorum of the configuration known to one member.
func hasQuorum(of *raftgroup.Summary, summaries map[int32]*raftgroup.Summary) bool {
	return !slices.ContainsFunc(of.Quorums, func(voters []raftgroup.MemberID) bool {
		return 2*countOf(voters, summaries, canVote) <= len(voters)
	})
}

// workingLeader returns the broker that leads a group with a quorum of survivors, or NoNode.
func workingLeader(summaries map[int32]*raftgroup.Summary) int32 {
	for _, node := range slices.Sorted(maps.Keys(summaries)) {
		if s := summaries[node]; s.Leads && hasQuorum(s, summaries) {
			return node
		}
	}
	return NoNode
}

// mayElect reports whether a group has no leader yet, although it has the voters to elect one.
func mayElect(s *stuckGroup) bool {
	newest := s.newest()
	return newest != nil && workingLeader(s.summaries) == NoNode && hasQuorum(newest, s.summaries)
}

func compareLogs(a, b *raftgroup.Summary) int {
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.Last, b.Last))
}

// newest returns the summary of the member with the most up-to-date Raft log, or nil.
func (s *stuckGroup) newest() (newest *raftgroup.Summary) {
	for _, node := range slices.Sorted(maps.Keys(s.summaries)) {
		if newest == nil || compareLogs(s.summaries[node], newest) > 0 {
			newest = s.summaries[node]
		}
	}
	return newest
}

// score ranks a broker's member as the source of a recovery. The criteria, most important first,
// are that it is intact (raftgroup.Summary.IsIntact), has all committed records of the other
// survivors, and has all their records.
//
// A member that has lost its Raft log cannot tell whether it is intact. It counts as intact if it
// has all records of the other survivors, because it may also have the only copy of later ones.
func (s *stuckGroup) score(node int32) (score int) {
	hasCommitted, hasAll := 2, 1
	for other, shortfall := range s.shortfalls[node] {
		if other != node && shortfall.IsCommitted {
			hasCommitted = 0
		}
		if other != node && len(shortfall.Partitions) > 0 {
			hasAll = 0
		}
	}
	summary := s.summaries[node]
	hasLostRaftLog := summary.Condition == raftgroup.StaleDisk && summary.Last == 0
	if summary.IsIntact || hasLostRaftLog && hasAll > 0 {
		score = 4
	}
	return score + hasCommitted + hasAll
}

// source returns the broker with the best replica, or NoNode.
func (s *stuckGroup) source() int32 {
	best := NoNode
	for _, node := range slices.Sorted(maps.Keys(s.summaries)) {
		if summary := s.summaries[node]; summary.IsUsable && (best == NoNode ||
			cmp.Or(s.score(node)-s.score(best), compareLogs(summary, s.summaries[best])) > 0) {
			best = node
		}
	}
	return best
}

// metadataSource chooses the source for the metadata. It fails if the best replica lacks metadata
// that another survivor knows to be committed, because that survivor has already acted on it.
func (s *stuckGroup) metadataSource() (int32, error) {
	source := s.source()
	if source == NoNode {
		return source, refusef("no surviving broker has a usable replica of the metadata; put back" +
			" a copy of a broker's data directory, or restore a backup to a new cluster")
	}
	for _, other := range slices.Sorted(maps.Keys(s.summaries)) {
		if other != source && s.shortfalls[source][other].IsCommitted {
			return source, refusef("broker %d has committed metadata that broker %d lacks, and cannot be"+
				" the source itself; stop one of the two, and name it in --lost", other, source)
		}
	}
	return source, nil
}

// hasAllAcknowledged reports whether every quorum of the group includes a survivor that still has
// everything it acknowledged.
func (s *stuckGroup) hasAllAcknowledged() bool {
	newest := s.newest()
	return newest != nil && !newest.HasPendingChange &&
		!slices.ContainsFunc(newest.Quorums, func(voters []raftgroup.MemberID) bool {
			return len(voters) == 0 || 2*countOf(voters, s.summaries, isComplete) < len(voters)
		})
}

func (s *stuckGroup) plan() GroupRecovery {
	g := GroupRecovery{ID: s.ID, Source: s.source(), MayLose: !s.hasAllAcknowledged()}
	if s.ID == metadata.MetadataGroup {
		return g
	}
	discardedOn := map[raftgroup.PartitionID][]int32{}
	for _, node := range slices.Sorted(maps.Keys(s.summaries)) {
		lacked := s.shortfalls[g.Source][node].Partitions
		if node == g.Source || g.Source != NoNode && s.summaries[node].IsIntact && len(lacked) == 0 {
			continue
		}
		g.Rebuilt = append(g.Rebuilt, node)
		for _, id := range lacked {
			discardedOn[id] = append(discardedOn[id], node)
		}
	}
	for id, name := range s.names {
		h := s.tails[g.Source][id]
		g.Partitions = append(g.Partitions, PartitionRecovery{
			Topic: name.Topic, Index: name.Index, End: int64(h.Newest[progress.PartitionLog].End),
			StagingEnd: int64(h.Newest[progress.Staging].End), IsOffline: h.IsOffline,
			DiscardedOn: discardedOn[id],
		})
	}
	slices.SortFunc(g.Partitions, func(a, b PartitionRecovery) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index),
			cmp.Compare(a.End, b.End))
	})
	g.MayLose = s.Partitions > 0 && (g.MayLose || g.Source == NoNode || len(discardedOn) > 0)
	return g
}

func (c *clusterSurvey) plan() *RecoveryPlan {
	p := &RecoveryPlan{Lost: c.removed(), Survivors: c.survivors(), Level: c.image.Level}
	p.CorrectsOffsets = !slices.ContainsFunc(p.Survivors, func(node int32) bool {
		return !c.brokers[node].KnowsTruncations
	})
	hash := sha256.New()
	_, _ = fmt.Fprintln(hash, p.Lost, max(p.Level, 2)) // Writing to a hash cannot fail.
	for _, s := range c.stuck {
		g := s.plan()
		if p.Groups = append(p.Groups, g); g.MayLose {
			_, _ = fmt.Fprintln(hash, g.ID, g.Source == NoNode, g.Partitions)
		}
	}
	p.ID = fmt.Sprintf("%x", hash.Sum(nil)[:8])
	return p
}

// highestTerm returns the highest term that any survivor knows of, in any group.
func (c *clusterSurvey) highestTerm() (term int32) {
	for _, inv := range c.brokers {
		term = max(term, int32(inv.HighestTerm))
	}
	for _, g := range c.image.Groups {
		term = max(term, g.AdoptTerm)
	}
	return term
}

func (c *clusterSurvey) decision(plan *RecoveryPlan, term int32) *decision {
	d := &decision{
		Term: term, Lost: plan.Lost, Survivors: plan.Survivors,
		Groups: map[metadata.ReplicaGroupID]*groupDecision{},
	}
	for _, g := range plan.Groups {
		d.Groups[g.ID] = &groupDecision{Rebuilt: g.Rebuilt}
		if g.Source != NoNode {
			d.Groups[g.ID].Source = memberOf(c.brokers[g.Source].Groups[g.ID].Member)
		}
	}
	return d
}

// truncation returns the surviving ends of the partitions that may lose records. It returns nil if
// the recovery loses nothing.
func (c *clusterSurvey) truncation(now clock.UnixMs) (t *metadata.Truncation) {
	for _, s := range c.stuck {
		g := s.plan()
		if !g.MayLose {
			continue
		}
		if t == nil {
			t = &metadata.Truncation{At: now, Ends: map[metadata.PartitionNumber]batch.Offset{}}
		}
		for id := range s.names {
			if s.tails[g.Source][id] == (raftgroup.PartitionTails{IsOffline: true}) {
				continue // Its end is unknown.
			}
			t.Ends[metadata.PartitionNumber(id)] = s.tails[g.Source][id].Newest[progress.PartitionLog].End
		}
	}
	return t
}
