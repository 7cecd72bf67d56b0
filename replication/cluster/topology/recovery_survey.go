package topology

import (
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// Survey holds the reports of all surviving brokers, from which a recovery is planned.
type Survey struct {
	lost    []int32
	brokers map[int32]*Inventory
	// Image is the metadata that the recovery starts from.
	Image *ImageSummary
	// Stuck lists the Raft groups that must be forced, in order of ID.
	Stuck []*StuckGroup
}

// StuckGroup describes the surviving members of a Raft group that cannot regain a quorum by itself.
type StuckGroup struct {
	*metadata.ReplicaGroup
	// Summaries is keyed by node ID, and was collected before any member was suspended.
	Summaries map[int32]*raftgroup.Summary
	// A comparison fills in the remaining fields. Shortfalls[a][b] describes the records that broker b
	// has and broker a lacks.
	Tails      map[int32]map[raftgroup.PartitionID]raftgroup.PartitionTails
	Shortfalls map[int32]map[int32]raftgroup.Shortfall
	Names      map[raftgroup.PartitionID]PartitionName
}

// Survivors returns the sorted brokers that have reported.
func (c *Survey) Survivors() []int32 { return slices.Sorted(maps.Keys(c.brokers)) }

// NewSurvey finds the stuck Raft groups in the survivors' inventories. It calls compare if it needs
// the comparison of the metadata's replicas. The caller compares the other groups afterwards.
func NewSurvey(
	lost []int32, inventories map[int32]*Inventory, compare func(*StuckGroup) error,
) (c *Survey, err error) {
	c = &Survey{lost: lost, brokers: inventories}
	// Examine the metadata Raft group first, because its best replica defines the brokers and Raft
	// groups.
	own := &StuckGroup{
		ReplicaGroup: &metadata.ReplicaGroup{}, Summaries: c.summariesOf(metadata.MetadataGroup),
	}
	source := workingLeader(own.Summaries)
	if source == NoNode || slices.ContainsFunc(c.Survivors(), func(node int32) bool {
		// A corrupt or stale metadata member cannot be rebuilt, so it must be forced.
		return own.Summaries[node].Condition >= raftgroup.Corrupt
	}) {
		if err := compare(own); err != nil {
			return nil, err
		}
		if source, err = own.MetadataSource(); err != nil {
			return nil, err
		}
		c.Stuck = append(c.Stuck, own)
	}
	c.Image = &c.brokers[source].Image
	if err := c.checkBrokers(); err != nil {
		return nil, err
	}
	c.findStuck()
	return c, nil
}

// CheckSurvivors refuses a recovery if one of the nodes, which self can reach, is listed as lost.
func CheckSurvivors(self int32, nodes, lost []int32) error {
	for _, node := range nodes {
		if slices.Contains(lost, node) {
			return refuseReachable(node, self)
		}
	}
	return nil
}

func refuseReachable(lost, from int32) error {
	return RefuseRecovery("broker %d is named in --lost, but broker %d can still reach it; stop it "+
		"permanently, or do not name it", lost, from)
}

// Inventory is a survivor's report of its metadata and its Raft members.
type Inventory struct {
	Self      metadata.Member `json:"Self"`
	Reachable []int32         `json:"Hears"`
	// HighestTerm includes the terms that other brokers have reported.
	HighestTerm raftgroup.Term `json:"HighestTerm"`
	// Image is the metadata with all changes in this broker's log, committed or not.
	Image  ImageSummary                                   `json:"Image"`
	Groups map[metadata.ReplicaGroupID]*raftgroup.Summary `json:"Groups"`
}

// ImageSummary is the part of an image that a recovery plan needs.
type ImageSummary struct {
	Level               int                      `json:"Level"`
	RecoveryIncarnation metadata.DiskIncarnation `json:"RecoveryLife"`
	Brokers             []metadata.Member        `json:"Brokers"`
	Groups              []*metadata.ReplicaGroup `json:"Groups"`
}

// PartitionName names a partition for the operator.
type PartitionName struct {
	Topic string `json:"Topic"`
	Index int32  `json:"Index"`
}
