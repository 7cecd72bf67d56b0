package reassign

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file works out which racks the cluster depends on before and after a plan. It is pure.

// RackLoad describes one rack before or after a plan.
type RackLoad struct {
	Brokers int
	// Critical counts the partitions that have no quorum without this rack.
	Critical int
}

// RackChange is the effect of a plan on one rack.
type RackChange struct {
	Rack          string
	Before, After RackLoad
}

// rackChanges returns the effect of moves and removals on each rack, sorted by name.
func rackChanges(l *layout, moves []PlannedMove, removed []int32) (all []RackChange) {
	racks, changes := topology.RacksIn(l.image), map[string]*RackChange{}
	for node, rack := range racks {
		if changes[rack] == nil {
			changes[rack] = &RackChange{Rack: rack}
		}
		changes[rack].Before.Brokers++
		if !slices.Contains(removed, node) {
			changes[rack].After.Brokers++
		}
	}
	for _, g := range l.image.ReplicaGroups() {
		for _, rack := range racks.Critical(g.Nodes()) {
			changes[rack].Before.Critical += g.Partitions
			changes[rack].After.Critical += g.Partitions
		}
	}
	for _, m := range moves {
		for _, rack := range racks.Critical(m.From) {
			changes[rack].After.Critical -= len(m.Partitions)
		}
		for _, rack := range racks.Critical(m.To) {
			changes[rack].After.Critical += len(m.Partitions)
		}
	}
	delete(changes, "")
	for _, rack := range slices.Sorted(maps.Keys(changes)) {
		all = append(all, *changes[rack])
	}
	return all
}

// removesRack reports whether the cluster can outlive any rack only with the given brokers.
func removesRack(image *metadata.Image, removed []int32) bool {
	before := topology.RacksIn(image)
	after := maps.Clone(before)
	maps.DeleteFunc(after, func(node int32, _ string) bool { return slices.Contains(removed, node) })
	return before.CanSpread(metadataReplicasMin) && !after.CanSpread(metadataReplicasMin) &&
		len(after.Critical(slices.Collect(maps.Keys(after)))) > 0
}

// rackWarnings says which racks a plan makes the cluster depend on.
func rackWarnings(image *metadata.Image, moves []PlannedMove, removed []int32) (all []string) {
	racks, exposed := topology.RacksIn(image), 0
	var critical []string
	for _, m := range moves {
		if after := racks.Critical(m.To); len(after) > 0 && len(racks.Critical(m.From)) == 0 {
			exposed += len(m.Partitions)
			critical = append(critical, after...)
		}
	}
	if exposed > 0 {
		slices.Sort(critical)
		all = append(all, fmt.Sprintf("the plan puts a majority of the replicas of %s into one rack, "+
			"so they go offline if rack %s fails; to outlive a rack, a partition needs three replicas "+
			"on running brokers in three racks", topology.CountOf(exposed, "partition"),
			strings.Join(slices.Compact(critical), " or ")))
	}
	if removesRack(image, removed) {
		all = append(all, "fewer than three racks remain, so the metadata and the coordinators stop "+
			"if the wrong rack fails; add a broker in a third rack first")
	}
	return all
}

// assignedWarnings names the partitions that depend on one rack, and that a balance does not move.
func assignedWarnings(l *layout) []string {
	var numbers []metadata.PartitionNumber
	for _, e := range topology.Exposures(l.image) {
		if e.IsAssigned && e.IsAvoidable {
			numbers = append(numbers, l.partitions[e.Group]...)
		}
	}
	if len(numbers) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("a balance does not move replicas that you have chosen, and those of "+
		"%s, such as %s, have a majority in one rack; chronos topic replicas returns a topic to "+
		"automatic placement", topology.CountOf(len(numbers), "partition"),
		l.namesOf(numbers)[0])}
}
