package cluster

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// RecoveryPlan says what a forced recovery does.
type RecoveryPlan struct {
	// ID identifies the brokers that the plan removes, and the losses that it states.
	ID string
	// Lost are the brokers that are removed, and Survivors all others.
	Lost, Survivors []int32
	// Level is the cluster's feature level. A recovery raises it to metadata.RecoveryLevel.
	Level int
	// Groups are those that cannot go on by themselves, by id. The others only drop the lost brokers.
	Groups []GroupRecovery
}

// GroupRecovery says how one replica group is restarted.
type GroupRecovery struct {
	ID metadata.ReplicaGroupID
	// Source is the broker whose replica the group restarts from. With NoNode it restarts empty.
	Source int32
	// Rebuilt are the survivors that drop their replicas, which are damaged or differ from the
	// source.
	Rebuilt []int32
	// MayLose says that acknowledged records or metadata changes may be missing at the source.
	MayLose    bool
	Partitions []PartitionRecovery // by topic and index; none for the metadata
}

// PartitionRecovery says what remains of one partition.
type PartitionRecovery struct {
	Topic string
	Index int32
	// End and StagingEnd are the end offsets of its partition log and its staging log at the source.
	End, StagingEnd int64
	// IsOffline says that the source's replica is corrupt. The partition stays offline.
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

// surveysOf returns the surveys of a group's members, by broker.
func (c *census) surveysOf(id metadata.ReplicaGroupID) map[int32]*group.Survey {
	surveys := map[int32]*group.Survey{}
	for node, inv := range c.brokers {
		if s := inv.Groups[id]; s != nil {
			surveys[node] = s
		}
	}
	return surveys
}

// checkBrokers requires that each broker of the metadata is either a survivor or lost.
func (c *census) checkBrokers() error {
	for _, node := range c.survivors() {
		inv := c.brokers[node]
		for _, lost := range c.lost {
			if slices.Contains(inv.Hears, lost) && !mutant.On(mutant.RecoveryIgnoresReachable) {
				return refuseReachable(lost, node)
			}
		}
		if !slices.Contains(c.image.Brokers, inv.Self) {
			return refusef("the newest metadata does not know the disk of broker %d; stop that broker, and"+
				" start it with an empty data directory after the recovery", node)
		}
	}
	for _, known := range c.image.Brokers {
		if c.brokers[known.Node] == nil && !slices.Contains(c.lost, known.Node) &&
			!mutant.On(mutant.RecoveryIgnoresSilent) {
			return refusef("broker %d does not respond; start it, or name it in --lost if it is gone for"+
				" good", known.Node)
		}
	}
	// After a recovery, a repeated command names brokers that have been removed.
	if removed := c.removed(); len(removed) < len(c.lost) && c.image.RecoveryLife == 0 {
		return refusef("--lost names %v, and the cluster has only %v of those", c.lost, removed)
	}
	return nil
}

// removed returns the lost brokers that the metadata still has.
func (c *census) removed() (nodes []int32) {
	for _, known := range c.image.Brokers {
		if slices.Contains(c.lost, known.Node) {
			nodes = append(nodes, known.Node)
		}
	}
	return nodes
}

// findStuck adds the data groups that have no working leader and a reason why. It drops the
// metadata's group if that has no such reason either.
func (c *census) findStuck() {
	for _, g := range c.image.Groups {
		if g.ID == metadata.MetadataGroup {
			c.stuck = slices.DeleteFunc(c.stuck, func(s *stuckGroup) bool { return !c.isImpaired(s) })
			continue
		}
		s := &stuckGroup{ReplicaGroup: g, surveys: c.surveysOf(g.ID)}
		maps.DeleteFunc(s.surveys, func(_ int32, survey *group.Survey) bool {
			return !slices.Contains(memberIDs(g.Members), survey.Member) // It is about to be rebuilt.
		})
		if workingLeader(s.surveys) == NoNode && c.isImpaired(s) {
			c.stuck = append(c.stuck, s)
		}
	}
}

// isImpaired reports whether a group has a member that is lost or cannot vote. Other reasons for
// which a group has no leader, such as full disks, are no matter for a recovery.
func (c *census) isImpaired(s *stuckGroup) bool {
	if slices.ContainsFunc(s.Nodes(), func(node int32) bool { return c.brokers[node] == nil }) {
		return true
	}
	hasReplica := len(s.surveys) < len(s.Members) // Some broker has yet to open the group.
	for _, survey := range s.surveys {
		voters := slices.Concat(survey.Quorums...)
		// Restored voters elect nobody while a learner has applied an entry that they all lack.
		hasApplied := func(other *group.Survey) bool { return other.Last >= survey.Applied }
		if !survey.CanVote || countOf(voters, s.surveys, canVote) < len(voters) ||
			len(voters) > 0 && countOf(voters, s.surveys, hasApplied) == 0 {
			return true
		}
		hasReplica = hasReplica || survey.IsUsable
	}
	return !hasReplica
}

// canVote is false for a member without marks: its disk is from before its first copy.
func canVote(s *group.Survey) bool { return s.CanVote && s.Last > 0 }

func isComplete(s *group.Survey) bool { return s.IsComplete }

// countOf counts the voters that survive and meet a condition.
func countOf(
	voters []group.MemberID, surveys map[int32]*group.Survey, is func(*group.Survey) bool,
) (n int) {
	for _, id := range voters {
		if s := surveys[nodeOf(id)]; s != nil && s.Member == id && is(s) {
			n++
		}
	}
	return n
}

// hasQuorum reports whether the survivors are a majority of the voters that one member knows.
func hasQuorum(of *group.Survey, surveys map[int32]*group.Survey) bool {
	return !slices.ContainsFunc(of.Quorums, func(voters []group.MemberID) bool {
		return 2*countOf(voters, surveys, canVote) <= len(voters)
	})
}

// workingLeader returns the broker that leads a group with a quorum of survivors, or NoNode.
func workingLeader(surveys map[int32]*group.Survey) int32 {
	for _, node := range slices.Sorted(maps.Keys(surveys)) {
		if s := surveys[node]; s.Leads && hasQuorum(s, surveys) {
			return node
		}
	}
	return NoNode
}

// mayElect reports whether a group has no leader yet, although it has the voters to elect one.
func mayElect(s *stuckGroup) bool {
	newest := s.newest()
	return newest != nil && workingLeader(s.surveys) == NoNode && hasQuorum(newest, s.surveys)
}

func compareLogs(a, b *group.Survey) int {
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.Last, b.Last))
}

// newest returns the survey of the member whose Raft log is most up to date, or nil.
func (s *stuckGroup) newest() (newest *group.Survey) {
	for _, node := range slices.Sorted(maps.Keys(s.surveys)) {
		if newest == nil || compareLogs(s.surveys[node], newest) > 0 {
			newest = s.surveys[node]
		}
	}
	return newest
}

// merit ranks the member on a broker as the source. In this order it counts that the member is
// intact, that it has all committed records of the other survivors, and that it has all records.
func (s *stuckGroup) merit(node int32) (merit int) {
	hasCommitted, hasAll := 2, 1
	for other, shortfall := range s.shortfalls[node] {
		if other != node && shortfall.IsCommitted {
			hasCommitted = 0
		}
		if other != node && len(shortfall.Partitions) > 0 {
			hasAll = 0
		}
	}
	if s.surveys[node].IsIntact {
		merit = 4
	}
	return merit + hasCommitted + hasAll
}

// source returns the broker with the best replica, or NoNode.
func (s *stuckGroup) source() int32 {
	best := NoNode
	for _, node := range slices.Sorted(maps.Keys(s.surveys)) {
		if survey := s.surveys[node]; survey.IsUsable && (best == NoNode ||
			cmp.Or(s.merit(node)-s.merit(best), compareLogs(survey, s.surveys[best])) > 0) {
			best = node
		}
		if best != NoNode && mutant.On(mutant.RecoveryTakesAnySurvivor) {
			break
		}
	}
	return best
}

// metadataSource is source for the metadata. A broker has acted on the metadata that it knows to be
// committed, so it cannot continue with a history that lacks any of it.
func (s *stuckGroup) metadataSource() (int32, error) {
	source := s.source()
	if source == NoNode {
		return source, refusef("no surviving broker has a usable replica of the metadata; restore a" +
			" broker's data directory from a backup")
	}
	for _, other := range slices.Sorted(maps.Keys(s.surveys)) {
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
		!slices.ContainsFunc(newest.Quorums, func(voters []group.MemberID) bool {
			return len(voters) == 0 || 2*countOf(voters, s.surveys, isComplete) < len(voters)
		})
}

func (s *stuckGroup) plan() GroupRecovery {
	g := GroupRecovery{ID: s.ID, Source: s.source(), MayLose: !s.hasAllAcknowledged()}
	if s.ID == metadata.MetadataGroup {
		return g
	}
	discardedOn := map[group.PartitionID][]int32{}
	for _, node := range slices.Sorted(maps.Keys(s.surveys)) {
		lacked := s.shortfalls[g.Source][node].Partitions
		if node == g.Source || g.Source != NoNode && s.surveys[node].IsIntact && len(lacked) == 0 {
			continue
		}
		g.Rebuilt = append(g.Rebuilt, node)
		for _, id := range lacked {
			discardedOn[id] = append(discardedOn[id], node)
		}
	}
	for id, name := range s.names {
		h := s.holdings[g.Source][id]
		g.Partitions = append(g.Partitions, PartitionRecovery{
			Topic: name.Topic, Index: name.Index, End: int64(h.Newest[progress.Visible].End),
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

func (c *census) plan() *RecoveryPlan {
	p := &RecoveryPlan{Lost: c.removed(), Survivors: c.survivors(), Level: c.image.Level}
	hash := sha256.New()
	_, _ = fmt.Fprintln(hash, p.Lost, max(p.Level, 2)) // A hash takes every write.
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
func (c *census) highestTerm() (term int32) {
	for _, inv := range c.brokers {
		term = max(term, int32(inv.HighestTerm))
	}
	for _, g := range c.image.Groups {
		term = max(term, g.AdoptsAt)
	}
	return term
}

func (c *census) decision(plan *RecoveryPlan, term int32) *decision {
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
