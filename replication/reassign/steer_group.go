package reassign

import (
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// temporaryGroupsMax is the number of temporary Raft groups from which on no lasting group is
// split. A reassignment with more distinct replica lists proceeds in waves.
const temporaryGroupsMax = 128

// steerGroup adds the next change of one Raft group, which is not sealed.
func (s *step) steerGroup(g *metadata.ReplicaGroup) {
	if isUnneeded(s.image, g) {
		remove := &metadata.DeleteReplicaGroups{IDs: []metadata.ReplicaGroupID{g.ID}}
		if s.add(metadata.Command{DeleteReplicaGroups: remove}) == nil {
			return
		}
	}
	var whole, partial []task
	for _, t := range s.tasks[g.ID] {
		switch {
		case s.isImpossible(t, g):
			s.finish(t)
			s.abandoned[t.operation.ID] = true
		case !t.isWhole():
			partial = append(partial, t)
		case len(whole) == 0:
			whole = append(whole, t)
		default: // A merge has combined two groups of one plan, and either target will do.
			s.finish(t)
		}
	}
	switch detour := s.detour(g, partial); {
	case len(partial) == 1 && len(whole) == 0 && len(partial[0].partitions) == g.Partitions:
		s.moveAlone(g, partial[0])
	case len(partial) == 0 && len(whole) == 1:
		s.move(g, whole[0])
	case detour != nil:
		reason := s.changeMembers(g, detour, g.ReplicationFactor)
		for _, t := range partial {
			s.wait(t.operation, reason)
		}
	case g.IsChanging(): // A cancellation, or a change of members that stands in the way of a split.
		s.changeMembers(g, g.Nodes(), g.ReplicationFactor)
	case len(partial) > 0:
		s.noteBlocked(g, true, partial...)
		s.split(g, partial)
	case g.IsTemporary:
		s.merge(g)
	}
}

// isUnneeded reports whether a Raft group has no partitions and should get none. Deleting the empty
// groups of a removed broker is cheaper than moving them, and needs no quorum in them.
func isUnneeded(image *metadata.Image, g *metadata.ReplicaGroup) bool {
	return g.ID != metadata.MetadataGroup && g.Partitions == 0 && (g.IsTemporary ||
		g.ReplicationFactor == 0 || slices.ContainsFunc(g.Nodes(), image.IsBeingRemoved))
}

// isImpossible reports whether the cluster has changed so that a move no longer makes sense: a
// recovery has removed a target, or a new broker has given the group more replicas than planned.
func (s *step) isImpossible(t task, g *metadata.ReplicaGroup) bool {
	m := t.move()
	return len(m.To) < min(m.ReplicationFactor, len(g.Members)) ||
		slices.ContainsFunc(m.To, func(node int32) bool { return s.image.Broker(node) == nil })
}

// finish removes a task from its move.
func (s *step) finish(t task) {
	m, ok := s.edits[t.move()]
	if !ok {
		m = *t.move()
	}
	s.edits[t.move()] = withoutPartitions(m, t.partitions)
}

// withoutPartitions returns the move that remains when some partitions leave m. nil stands for the
// whole Raft group.
func withoutPartitions(m metadata.Move, numbers []metadata.PartitionNumber) metadata.Move {
	if numbers == nil || len(m.Partitions) == 0 {
		return metadata.Move{}
	}
	rest := without(m.Partitions, numbers)
	m.Bytes = int64(float64(m.Bytes) * float64(len(rest)) / float64(len(m.Partitions)))
	m.Partitions = rest
	return m
}

// moveAlone advances a move of single partitions that have a Raft group to themselves.
func (s *step) moveAlone(g *metadata.ReplicaGroup, t task) {
	m, next := *t.move(), *g
	switch {
	case t.operation.Kind == metadata.OperationBalance && len(t.partitions) == len(m.Partitions):
		// The groups that a balance splits off are meant to stay, and to get new partitions.
		m.Group, m.Partitions, next.IsTemporary = g.ID, nil, false
		s.edits[t.move()] = m
		_ = s.setGroup(next)
	case !g.IsTemporary: // A new partition would force a split, and the copy would start again.
		next.IsTemporary = true
		_ = s.setGroup(next)
	default:
		s.move(g, t)
	}
}

// move advances the change of members that takes a Raft group to a move's target.
func (s *step) move(g *metadata.ReplicaGroup, t task) {
	m := t.move()
	if !slices.Equal(g.Nodes(), m.To) || g.IsChanging() {
		s.wait(t.operation, s.changeMembers(g, m.To, m.ReplicationFactor))
		s.noteBlocked(g, false, t)
		return
	}
	if next := *g; g.ReplicationFactor != m.ReplicationFactor {
		next.ReplicationFactor = m.ReplicationFactor
		_ = s.setGroup(next)
	}
	s.finish(t)
}

// changeMembers adds the next step of a Raft group towards target. If there is none and the group
// needs an operator, it returns the reason.
func (s *step) changeMembers(g *metadata.ReplicaGroup, target []int32, factor int) string {
	next, ok := s.view.NextMembers(s.next, g, target)
	if !ok {
		return s.obstacle(g, target)
	}
	// The factor changes together with the members, because a cancellation may come right after.
	if slices.Equal(next.Nodes(), target) {
		next.ReplicationFactor = factor
	}
	if err := s.setGroup(next); err != nil {
		return err.Error()
	}
	return ""
}

func (s *step) obstacle(g *metadata.ReplicaGroup, target []int32) string {
	if s.view.LacksQuorum(g.ID) {
		return fmt.Sprintf("replica group %d has no quorum", g.ID)
	}
	if !s.view.Leadership(g.ID).IsConfirmed {
		return "" // The voters are unknown during an election.
	}
	return s.view.ObstacleToJoining(g.ID, target)
}

func (s *step) setGroup(g metadata.ReplicaGroup) error {
	set := &metadata.SetReplicaGroups{Groups: []metadata.ReplicaGroup{g}}
	return s.add(metadata.Command{SetReplicaGroups: set})
}

// split seals a Raft group in order to give each task a temporary group of its own.
func (s *step) split(g *metadata.ReplicaGroup, tasks []task) {
	temporary, hosted := countGroups(s.next)
	room := temporaryGroupsMax - temporary
	if g.IsTemporary { // Waiting for room could mean waiting for itself.
		room = max(room, 1)
	}
	for _, node := range g.Nodes() {
		// Each temporary group needs room for a new member on some broker before it can be merged.
		free := topology.GroupsMax - hosted[node]
		room = min(room, free/2, free-spareGroups/2)
	}
	if room = min(room, len(tasks)); room <= 0 {
		for _, t := range tasks {
			s.queued[t.operation.ID] = true
			if temporary == 0 {
				s.wait(t.operation, fmt.Sprintf("one of the brokers %v has reached the limit of %d "+
					"replica groups", g.Nodes(), topology.GroupsMax))
			}
		}
		return
	}
	parts := make([]metadata.Part, room)
	for i := range parts {
		parts[i] = metadata.Part{
			Partitions: tasks[i].partitions, IsTemporary: true, ReplicationFactor: g.ReplicationFactor,
		}
	}
	commands, reason := s.view.PlanSeal(s.next, []metadata.ReplicaGroupID{g.ID}, parts)
	_ = s.add(commands...) // If it fails, the next step tries again.
	for _, t := range tasks {
		s.wait(t.operation, reason)
	}
}

// countGroups returns the number of temporary Raft groups, and the number of groups on each broker.
// Both include the groups that the current seals are about to create.
func countGroups(image *metadata.Image) (temporary int, hosted map[int32]int) {
	hosted = topology.GroupsByBroker(image)
	for _, g := range image.ReplicaGroups() {
		if g.IsTemporary {
			temporary++
		}
	}
	for _, seal := range image.Seals() {
		temporary += len(seal.Parts)
		for _, node := range image.ReplicaGroup(seal.Sources[0]).Nodes() {
			hosted[node] += len(seal.Parts)
		}
	}
	return temporary, hosted
}

// merge merges an idle temporary Raft group, and all others like it, into the smallest lasting
// group with the same replica list and factor. If there is none, the first of them takes its role.
func (s *step) merge(g *metadata.ReplicaGroup) {
	var into *metadata.ReplicaGroup
	var temporary []metadata.ReplicaGroupID
	for _, other := range s.next.ReplicaGroups()[1:] {
		switch {
		case other.ReplicationFactor != g.ReplicationFactor || !slices.Equal(other.Nodes(), g.Nodes()):
		case len(s.tasks[other.ID]) > 0 || other.IsChanging():
		case other.IsTemporary && !s.next.IsSealed(other.ID):
			temporary = append(temporary, other.ID)
		case !other.IsTemporary && (into == nil || other.Partitions < into.Partitions):
			into = other
		}
	}
	if into == nil {
		next := *g
		next.IsTemporary = false
		_ = s.setGroup(next)
		return
	}
	sources := append([]metadata.ReplicaGroupID{into.ID}, temporary...)
	commands, _ := s.view.PlanSeal(s.next, sources, nil)
	_ = s.add(commands...) // If it fails, the next step tries again.
}
