package reassign

import (
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

// Some moves need a member that has fallen behind on a full disk, and no detour replaces it. Just
// dropping that member would cost the group's other topics a replica, so such a move must wait.

// blockers returns the members of g whose full disks hold up the moves to these targets.
func blockers(g *metadata.ReplicaGroup, targets [][]int32, isSplit bool, lacks roomTest) []int32 {
	behind := slices.DeleteFunc(g.Nodes(), func(node int32) bool { return !lacks(node, g.ID) })
	for _, target := range targets {
		lost := without(behind, target)
		if isSplit { // Each new broker can replace one of them.
			behind = without(behind, lost[:min(len(lost), len(without(target, g.Nodes())))])
		} else if behind = without(behind, lost); 2*len(behind) < len(target) {
			return nil // A change of members needs only a majority of its target.
		}
	}
	return behind
}

func blockedText(nodes []int32) string {
	return fmt.Sprintf("the replicas on %s must catch up first, but the disk is full; enlarge it, "+
		"delete records that you no longer need, or add a broker and give it those replicas with "+
		"chronos topic move", topology.NameBrokers(nodes))
}

// noteBlocked says which full disks the tasks of g wait for, if any.
func (s *step) noteBlocked(g *metadata.ReplicaGroup, isSplit bool, tasks ...task) {
	var targets [][]int32
	for _, t := range tasks {
		targets = append(targets, t.move().To)
	}
	if nodes := blockers(g, targets, isSplit, s.view.LacksRoom); len(nodes) > 0 {
		for _, t := range tasks {
			s.wait(t.operation, blockedText(nodes))
		}
	}
}

// blockedBy returns the brokers for whose full disks some of a plan's moves would wait without end,
// because the moves that can finish do not make room there.
func (f *forecast) blockedBy(moves []placement.Move) (nodes []int32) {
	staying := map[int32]int64{} // corrects f.departing
	for _, g := range f.stuck {
		var targets [][]int32
		for _, number := range f.partitions[g.ID] {
			isKnown := func(to []int32) bool { return slices.Equal(to, f.moving[number]) }
			if !slices.ContainsFunc(targets, isKnown) {
				targets = append(targets, f.moving[number]) // It is nil for a partition that stays.
			}
		}
		behind := blockers(g, targets, len(targets) > 1, f.lacksRoom)
		if len(behind) == 0 {
			continue
		}
		for _, number := range f.partitions[g.ID] {
			if to := f.moving[number]; to != nil {
				for _, node := range without(g.Nodes(), to) {
					staying[node] += f.sizes[number].Bytes
				}
			}
		}
		if slices.ContainsFunc(moves, func(m placement.Move) bool {
			return m.Group == uint32(g.ID) && (len(targets) > 1 || !isReordering(m.From, m.To))
		}) {
			nodes = append(nodes, without(behind, nodes)...)
		}
	}
	f.eachDetour(func(d detour, _ int, bytes int64) { staying[d.from] -= bytes })
	slices.Sort(nodes)
	return slices.DeleteFunc(nodes, func(node int32) bool {
		d, freed := f.disks[node], f.departing[node]-staying[node]
		// The broker must refill its reserve too. Room assumes the largest one for any Size above 0.
		return freed > 0 && space.Usage{Total: d.Total, Free: d.Free + freed, Size: 1}.Room() > 0
	})
}

func isReordering(from, to []int32) bool {
	return len(from) == len(to) && len(without(from, to)) == 0
}

// checkBlocked refuses a request for some topics that could only wait. A balance or a removal gets
// a warning instead, because its other moves are worth making.
func (f *forecast) checkBlocked(moves []placement.Move, kind metadata.OperationKind) error {
	isForTopics := kind == metadata.OperationMove || kind == metadata.OperationReplicas
	if nodes := f.blockedBy(moves); isForTopics && len(nodes) > 0 {
		return fmt.Errorf("%w: %s", ErrRefused, blockedText(nodes))
	}
	return nil
}

// withoutFullDisks returns the planner's picture, in which a broker that has fallen behind on a
// full disk is the first to lose a replica.
func (d *draft) withoutFullDisks() placement.Cluster {
	c := d.cluster
	c.Brokers, c.Others = nil, slices.Clone(c.Others)
	for _, b := range d.cluster.Brokers {
		isBehind := func(g *metadata.ReplicaGroup) bool { return d.lacksRoom(b.ID, g.ID) }
		if slices.ContainsFunc(d.image.ReplicaGroups(), isBehind) {
			c.Others = append(c.Others, b)
		} else {
			c.Brokers = append(c.Brokers, b)
		}
	}
	return c
}
