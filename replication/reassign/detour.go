package reassign

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// A split needs every member of a Raft group, and one that has fallen behind on a full disk cannot
// catch up. A move of some partitions away from that member therefore begins with a detour: the
// broker that gets them replaces the member, with all partitions of the group.

// detour replaces the member of a Raft group on one broker.
type detour struct {
	group    *metadata.ReplicaGroup
	from, to int32
}

// roomTest reports whether a member cannot catch up until its disk has space.
type roomTest func(node int32, id metadata.ReplicaGroupID) bool

// detourFor returns the detour that a move of some partitions of g to target needs, if any.
func detourFor(
	image *metadata.Image, g *metadata.ReplicaGroup, target []int32, lacksRoom roomTest,
) (detour, bool) {
	gained, lost := without(target, g.Nodes()), without(g.Nodes(), target)
	i := slices.IndexFunc(lost, func(node int32) bool { return lacksRoom(node, g.ID) })
	if i < 0 || len(gained) == 0 {
		return detour{}, false
	}
	// Prefer a rack that the remaining members lack, so that the other partitions stay spread.
	racks, kept := topology.RacksIn(image), without(g.Nodes(), lost[i:i+1])
	isNewRack := func(node int32) bool {
		return !slices.ContainsFunc(kept, func(other int32) bool { return racks[other] == racks[node] })
	}
	return detour{g, lost[i], gained[max(0, slices.IndexFunc(gained, isNewRack))]}, true
}

// nodes returns the brokers of the group after the detour.
func (d detour) nodes() []int32 {
	nodes := d.group.Nodes()
	nodes[slices.Index(nodes, d.from)] = d.to
	return nodes
}

// detour returns the brokers to which g must move before it can be split for the tasks, or nil.
func (s *step) detour(g *metadata.ReplicaGroup, tasks []task) []int32 {
	for _, t := range tasks {
		if d, ok := detourFor(s.image, g, t.move().To, s.view.LacksRoom); ok {
			return d.nodes()
		}
	}
	return nil
}

// eachDetour calls do for each detour that the forecast's moves need, with the number and the size
// of the partitions that only the detour takes to its broker.
func (f *forecast) eachDetour(do func(d detour, partitions int, bytes int64)) {
	for _, g := range f.stuck {
		var d detour
		if !slices.ContainsFunc(f.partitions[g.ID], func(number metadata.PartitionNumber) (ok bool) {
			d, ok = detourFor(f.image, g, f.moving[number], f.lacksRoom)
			return ok
		}) {
			continue
		}
		partitions, bytes := 0, int64(0)
		for _, number := range f.partitions[g.ID] {
			if !slices.Contains(f.moving[number], d.to) {
				partitions, bytes = partitions+1, bytes+max(f.sizes[number].Bytes-f.stored[d.to][number], 0)
			}
		}
		if partitions > 0 {
			do(d, partitions, bytes)
		}
	}
}

// arrivingAt returns the bytes that a broker gets from moves and their detours.
func (f *forecast) arrivingAt(node int32) int64 {
	sum := f.arriving[node]
	f.eachDetour(func(d detour, _ int, bytes int64) {
		if d.to == node {
			sum += bytes
		}
	})
	return sum
}

// detourWarnings says which further partitions a plan moves.
func (f *forecast) detourWarnings() (warnings []string) {
	racks := topology.RacksIn(f.image)
	f.eachDetour(func(d detour, partitions int, bytes int64) {
		text := fmt.Sprintf("broker %d has fallen behind on a full disk, so the rest of replica group "+
			"%d moves to broker %d too: %s with %s", d.from, d.group.ID, d.to,
			topology.CountOf(partitions, "partition"), sizeText(bytes))
		after := racks.Critical(d.nodes())
		if len(after) > 0 && len(racks.Critical(d.group.Nodes())) == 0 {
			text += ", which then go offline if rack " + strings.Join(after, " or ") + " fails"
		}
		warnings = append(warnings, text)
	})
	return warnings
}
