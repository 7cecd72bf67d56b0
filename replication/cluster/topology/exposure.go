package topology

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

// Exposure describes a Raft group that has no quorum without one rack.
type Exposure struct {
	Group      metadata.ReplicaGroupID
	Partitions int
	Racks      []string // two if each holds half of the voters
	// IsAvoidable is set if other brokers would give the Raft group a quorum without any one rack.
	IsAvoidable bool
	// IsAssigned is set if a user has chosen the replicas, which a balance leaves alone.
	IsAssigned bool
}

// Exposures returns the Raft groups that depend on one rack, sorted by ID. It leaves out groups of
// one replica. A cluster that has always been in one rack, or in none, has no exposures.
func Exposures(image *metadata.Image) (all []Exposure) {
	racks := RacksIn(image)
	if !racks.AreSeveral() && LastRackRemoval(image) == nil {
		return nil
	}
	staying, canSpread := placement.RacksOf(stayingBrokers(image)), [ReplicasMax + 1]bool{}
	for size := range canSpread {
		canSpread[size] = staying.CanSpread(size)
	}
	for _, g := range image.ReplicaGroups() {
		voters := except(g.Nodes(), g.Demoting)
		e := Exposure{Group: g.ID, Partitions: g.Partitions, Racks: racks.Critical(voters)}
		if len(e.Racks) == 0 || len(voters) == 1 {
			continue
		}
		if g.ID == metadata.MetadataGroup {
			e.IsAvoidable = canSpread[defaultReplicas]
		} else {
			e.IsAvoidable = canSpread[min(len(voters), ReplicasMax)]
			e.IsAssigned = g.ReplicationFactor == 0
		}
		// An empty Raft group matters only if it may get partitions.
		if !e.IsAssigned || g.Partitions > 0 {
			all = append(all, e)
		}
	}
	return all
}

// RackRemoval is a removal of brokers that leaves too few racks to outlive one of them.
type RackRemoval struct {
	Brokers []int32
	EndedAt clock.UnixMs // 0 while it runs
}

// LastRackRemoval returns the newest such removal among the operations of an image, or nil.
func LastRackRemoval(image *metadata.Image) (last *RackRemoval) {
	for _, o := range image.Operations() {
		if o.RemovesRack && !o.IsCancelled {
			last = &RackRemoval{o.Brokers, o.EndedAt}
		}
	}
	return last
}

// DescribeExposures says what stops without each rack.
func DescribeExposures(all []Exposure) string {
	type loss struct {
		hasMetadata        bool
		groups, partitions int
	}
	losses := map[string]loss{}
	for _, e := range all {
		for _, rack := range e.Racks {
			l := losses[rack]
			l.partitions += e.Partitions
			if e.Group == metadata.MetadataGroup {
				l.hasMetadata = true
			} else {
				l.groups++
			}
			losses[rack] = l
		}
	}
	var texts []string
	for _, rack := range slices.Sorted(maps.Keys(losses)) {
		l, parts := losses[rack], []string(nil)
		if l.hasMetadata {
			parts = append(parts, "the metadata")
		}
		if l.groups > 0 {
			parts = append(parts, CountOf(l.groups, "replica group")+" with "+CountOf(l.partitions, "partition"))
		}
		texts = append(texts, fmt.Sprintf("without rack %q, %s would have no quorum", rack,
			strings.Join(parts, " and ")))
	}
	return strings.Join(texts, ", and ")
}

// CountOf returns "1 partition" or "2 partitions".
func CountOf(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
