package topology

import (
	"cmp"
	"crypto/sha256"
	"errors"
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
	// Level is the cluster's feature level.
	Level int
	// Groups lists the stuck Raft groups in order of ID. All others only drop the lost brokers.
	Groups []GroupRecovery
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
func (c *Survey) summariesOf(id metadata.ReplicaGroupID) map[int32]*raftgroup.Summary {
	summaries := map[int32]*raftgroup.Summary{}
	for node, inv := range c.brokers {
		if s := inv.Groups[id]; s != nil {
			summaries[node] = s
		}
	}
	return summaries
}

// checkBrokers checks that each registered broker is either a survivor or lost.
func (c *Survey) checkBrokers() error {
	for _, node := range c.Survivors() {
		inv := c.brokers[node]
		for _, lost := range c.lost {
			if slices.Contains(inv.Reachable, lost) {
				return refuseReachable(lost, node)
			}
		}
		if !slices.Contains(c.Image.Brokers, inv.Self) {
			return RefuseRecovery("the newest metadata does not know the disk of broker %d; stop that broker, and"+
				" start it with an empty data directory after the recovery", node)
		}
	}
	for _, known := range c.Image.Brokers {
		if c.brokers[known.Node] == nil && !slices.Contains(c.lost, known.Node) {
			return RefuseRecovery("broker %d does not respond; start it, or name it in --lost if it is "+
				"permanently lost", known.Node)
		}
	}
	// Tolerate unknown brokers after a recovery, because a repeated command lists brokers that it has
	// removed.
	if removed := c.removed(); len(removed) < len(c.lost) && c.Image.RecoveryIncarnation == 0 {
		return RefuseRecovery("--lost names %v, and the cluster has only %v of those", c.lost, removed)
	}
	return nil
}

// removed returns the lost brokers that the metadata still has.
func (c *Survey) removed() (nodes []int32) {
	for _, known := range c.Image.Brokers {
		if slices.Contains(c.lost, known.Node) {
			nodes = append(nodes, known.Node)
		}
	}
	return nodes
}

// findStuck adds to c.stuck the impaired data Raft groups that have no working leader. It removes
// the metadata Raft group from c.stuck unless that is impaired.
func (c *Survey) findStuck() {
	for _, g := range c.Image.Groups {
		if g.ID == metadata.MetadataGroup {
			c.Stuck = slices.DeleteFunc(c.Stuck, func(s *StuckGroup) bool { return !c.isImpaired(s) })
			continue
		}
		s := &StuckGroup{ReplicaGroup: g, Summaries: c.summariesOf(g.ID)}
		listed := MemberIDs(g.AllMembers())
		maps.DeleteFunc(s.Summaries, func(_ int32, summary *raftgroup.Summary) bool {
			// Ignore a member that is about to be rebuilt.
			return !slices.Contains(listed, summary.Member)
		})
		if workingLeader(s.Summaries) == NoNode && c.isImpaired(s) && !c.hasUnopenedSuccessor(s) {
			c.Stuck = append(c.Stuck, s)
		}
	}
}

// hasUnopenedSuccessor reports whether a survivor has the partitions of a Raft group, but has not
// applied the regroup that created the group. A plan would overlook that replica. If the group is
// stuck, a second recovery restarts it after this one has restored the metadata.
func (c *Survey) hasUnopenedSuccessor(s *StuckGroup) bool {
	return slices.ContainsFunc(s.Origin.Successors(), func(m metadata.Member) bool {
		return c.brokers[m.Node] != nil && s.Summaries[m.Node] == nil &&
			slices.Contains(s.AllMembers(), m)
	})
}

// isImpaired reports whether a Raft group has a member that is lost or cannot vote. Other reasons
// for having no leader, such as full disks, do not call for a recovery.
func (c *Survey) isImpaired(s *StuckGroup) bool {
	if slices.ContainsFunc(s.Nodes(), func(node int32) bool { return c.brokers[node] == nil }) {
		return true
	}
	// Some member may have yet to open the group.
	hasReplica := slices.ContainsFunc(s.Nodes(), func(node int32) bool {
		return s.Summaries[node] == nil
	})
	for _, summary := range s.Summaries {
		voters := slices.Concat(summary.Quorums...)
		// Restored voters elect no leader while a learner has applied an entry that they all lack.
		hasApplied := func(other *raftgroup.Summary) bool { return other.Last >= summary.Applied }
		if !summary.CanVote || countOf(voters, s.Summaries, canVote) < len(voters) ||
			len(voters) > 0 && countOf(voters, s.Summaries, hasApplied) == 0 {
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
		if s := summaries[NodeOf(id)]; s != nil && s.Member == id && is(s) {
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

// MayElect reports whether a group has no leader yet, although it has the voters to elect one.
func (s *StuckGroup) MayElect() bool {
	newest := s.newest()
	return newest != nil && workingLeader(s.Summaries) == NoNode && hasQuorum(newest, s.Summaries)
}

func compareLogs(a, b *raftgroup.Summary) int {
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.Last, b.Last))
}

// newest returns the summary of the member with the most up-to-date Raft log, or nil.
func (s *StuckGroup) newest() (newest *raftgroup.Summary) {
	for _, node := range slices.Sorted(maps.Keys(s.Summaries)) {
		if newest == nil || compareLogs(s.Summaries[node], newest) > 0 {
			newest = s.Summaries[node]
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
func (s *StuckGroup) score(node int32) (score int) {
	hasCommitted, hasAll := 2, 1
	for other, shortfall := range s.Shortfalls[node] {
		if other != node && shortfall.IsCommitted {
			hasCommitted = 0
		}
		if other != node && len(shortfall.Partitions) > 0 {
			hasAll = 0
		}
	}
	summary := s.Summaries[node]
	hasLostRaftLog := summary.Condition == raftgroup.StaleDisk && summary.Last == 0
	if summary.IsIntact || hasLostRaftLog && hasAll > 0 {
		score = 4
	}
	return score + hasCommitted + hasAll
}

// source returns the broker with the best replica, or NoNode.
func (s *StuckGroup) source() int32 {
	best := NoNode
	for _, node := range slices.Sorted(maps.Keys(s.Summaries)) {
		if summary := s.Summaries[node]; summary.IsUsable && (best == NoNode ||
			cmp.Or(s.score(node)-s.score(best), compareLogs(summary, s.Summaries[best])) > 0) {
			best = node
		}
	}
	return best
}

// MetadataSource chooses the source for the metadata. It fails if the best replica lacks metadata
// that another survivor knows to be committed, because that survivor has already acted on it.
func (s *StuckGroup) MetadataSource() (int32, error) {
	source := s.source()
	if source == NoNode {
		return source, RefuseRecovery("no surviving broker has a usable replica of the metadata; put back" +
			" a copy of a broker's data directory, or restore a backup to a new cluster")
	}
	for _, other := range slices.Sorted(maps.Keys(s.Summaries)) {
		if other != source && s.Shortfalls[source][other].IsCommitted {
			return source, RefuseRecovery("broker %d has committed metadata that broker %d lacks, and cannot be"+
				" the source itself; stop one of the two, and name it in --lost", other, source)
		}
	}
	return source, nil
}

// hasAllAcknowledged reports whether every quorum of the group includes a survivor that still has
// everything it acknowledged.
func (s *StuckGroup) hasAllAcknowledged() bool {
	newest := s.newest()
	return newest != nil && !newest.HasPendingChange &&
		!slices.ContainsFunc(newest.Quorums, func(voters []raftgroup.MemberID) bool {
			return len(voters) == 0 || 2*countOf(voters, s.Summaries, isComplete) < len(voters)
		})
}

func (s *StuckGroup) plan() GroupRecovery {
	g := GroupRecovery{ID: s.ID, Source: s.source(), MayLose: !s.hasAllAcknowledged()}
	if s.ID == metadata.MetadataGroup {
		return g
	}
	discardedOn := map[raftgroup.PartitionID][]int32{}
	for _, node := range slices.Sorted(maps.Keys(s.Summaries)) {
		lacked := s.Shortfalls[g.Source][node].Partitions
		if node == g.Source || g.Source != NoNode && s.Summaries[node].IsIntact && len(lacked) == 0 {
			continue
		}
		g.Rebuilt = append(g.Rebuilt, node)
		for _, id := range lacked {
			discardedOn[id] = append(discardedOn[id], node)
		}
	}
	for id, name := range s.Names {
		h := s.Tails[g.Source][id]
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

// Plan returns what a recovery would do. All stuck Raft groups must have been compared.
func (c *Survey) Plan() *RecoveryPlan {
	p := &RecoveryPlan{Lost: c.removed(), Survivors: c.Survivors(), Level: c.Image.Level}
	hash := sha256.New()
	_, _ = fmt.Fprintln(hash, p.Lost, p.Level) // Writing to a hash cannot fail.
	for _, s := range c.Stuck {
		g := s.plan()
		p.Groups = append(p.Groups, g)
		if g.MayLose {
			_, _ = fmt.Fprintln(hash, g.ID, g.Source == NoNode, g.Partitions)
		}
	}
	p.ID = fmt.Sprintf("%x", hash.Sum(nil)[:8])
	return p
}

// HighestTerm returns the highest term that any survivor knows of, in any group.
func (c *Survey) HighestTerm() (term int32) {
	for _, inv := range c.brokers {
		term = max(term, int32(inv.HighestTerm))
	}
	for _, g := range c.Image.Groups {
		term = max(term, g.AdoptTerm)
	}
	return term
}

// Decide returns the decision that carries out a plan of this survey in term.
func (c *Survey) Decide(plan *RecoveryPlan, term int32, now clock.UnixMs) *Decision {
	d := &Decision{
		Term: term, Lost: plan.Lost, Survivors: plan.Survivors, Truncation: c.truncation(now),
		Groups: map[metadata.ReplicaGroupID]*groupDecision{},
	}
	for _, g := range plan.Groups {
		d.Groups[g.ID] = &groupDecision{Rebuilt: g.Rebuilt}
		if g.Source != NoNode {
			d.Groups[g.ID].Source = MemberOf(c.brokers[g.Source].Groups[g.ID].Member)
		}
	}
	return d
}

// truncation returns the surviving ends of the partitions that may lose records. It returns nil if
// the recovery loses nothing.
func (c *Survey) truncation(now clock.UnixMs) (t *metadata.Truncation) {
	for _, s := range c.Stuck {
		g := s.plan()
		if !g.MayLose {
			continue
		}
		if t == nil {
			t = &metadata.Truncation{At: now, Ends: map[metadata.PartitionNumber]batch.Offset{}}
		}
		for id := range s.Names {
			if s.Tails[g.Source][id] == (raftgroup.PartitionTails{IsOffline: true}) {
				continue // Its end is unknown.
			}
			t.Ends[metadata.PartitionNumber(id)] = s.Tails[g.Source][id].Newest[progress.PartitionLog].End
		}
	}
	return t
}

// ErrRecoveryRefused means that a recovery or an upgrade cannot be done as it was requested.
// Nothing was changed.
var ErrRecoveryRefused = errors.New("refused")

// RefuseRecovery returns an error that wraps ErrRecoveryRefused.
func RefuseRecovery(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRecoveryRefused, fmt.Sprintf(format, args...))
}

// RecoveryRequest is an operator's confirmation of a forced recovery, which restarts Raft groups
// that have lost their quorum from the best surviving replica.
type RecoveryRequest struct {
	// Lost lists the brokers whose disks are permanently lost. It is empty after a restore from
	// backups.
	Lost []int32
	// PlanID is the ID of the plan that the operator has seen.
	PlanID string
	// AcceptLoss is required if RecoveryPlan.MayLose is true, and AcceptEmpty if
	// RecoveryPlan.EmptiesPartitions is true.
	AcceptLoss, AcceptEmpty bool
}

// Check refuses a plan that the operator has not confirmed.
func (r *RecoveryRequest) Check(plan *RecoveryPlan) error {
	switch {
	case plan.IsEmpty():
	case r.PlanID != plan.ID:
		return RefuseRecovery("the plan has changed since it was shown; run chronos cluster recover again")
	case plan.EmptiesPartitions() && !r.AcceptEmpty:
		return RefuseRecovery("some partitions have no surviving replica; add --accept-empty to restart them" +
			" without their records")
	case plan.MayLose() && !r.AcceptLoss:
		return RefuseRecovery("acknowledged records may be lost; add --accept-loss to accept that")
	}
	return nil
}
