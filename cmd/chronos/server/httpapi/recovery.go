package httpapi

import (
	"errors"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// UpgradeRequest is the body of POST /v1/cluster/upgrade.
type UpgradeRequest struct {
	Lost   []int32 `json:"lost,omitempty"`
	DryRun bool    `json:"dry_run,omitempty"` // only check that the upgrade is possible
}

// Upgraded is the response to an UpgradeRequest.
type Upgraded struct {
	From int `json:"from_feature_level"`
	To   int `json:"feature_level"`
}

// RecoveryRequest is the body of POST /v1/cluster/recover. Without a PlanID it asks for the plan,
// and changes nothing.
type RecoveryRequest struct {
	Lost        []int32 `json:"lost,omitempty"`
	PlanID      string  `json:"plan_id,omitempty"`
	AcceptLoss  bool    `json:"accept_loss,omitempty"`
	AcceptEmpty bool    `json:"accept_empty,omitempty"`
}

// RecoveryPlan is the response to a RecoveryRequest.
type RecoveryPlan struct {
	ID        string  `json:"plan_id"`
	IsDone    bool    `json:"done"`
	Lost      []int32 `json:"lost"`
	Survivors []int32 `json:"survivors"`
	Upgraded
	MayLose           bool            `json:"may_lose"`
	EmptiesPartitions bool            `json:"empties_partitions"`
	Groups            []GroupRecovery `json:"groups"`
	// CorrectsOffsets is always true: committed offsets beyond the surviving ends move back to them.
	CorrectsOffsets bool `json:"corrects_offsets"`
}

// Loss describes a loss of acknowledged writes that an operator has accepted.
type Loss struct {
	AtMs       clock.UnixMs `json:"at_ms"`
	Partitions int          `json:"partitions"` // those that may have lost records
}

func lossOf(t *metadata.Truncation) *Loss {
	if t == nil {
		return nil
	}
	return &Loss{t.At, len(t.Ends)}
}

// IsEmpty reports whether there is nothing to recover.
func (p *RecoveryPlan) IsEmpty() bool { return len(p.Lost)+len(p.Groups) == 0 }

// GroupRecovery describes how one Raft group is restarted.
type GroupRecovery struct {
	Group      uint32              `json:"group"`
	Source     int32               `json:"source"` // -1 if the group restarts empty
	Rebuilt    []int32             `json:"rebuilt"`
	MayLose    bool                `json:"may_lose"`
	Partitions []PartitionRecovery `json:"partitions"`
}

// PartitionRecovery describes the surviving data of one partition.
type PartitionRecovery struct {
	Topic       string  `json:"topic"`
	Index       int32   `json:"partition"`
	End         int64   `json:"end_offset"`
	StagingEnd  int64   `json:"staging_end_offset"`
	IsOffline   bool    `json:"offline"`
	DiscardedOn []int32 `json:"discarded_on,omitempty"`
}

// brokerFor validates the IDs of the lost brokers and returns this node's broker.
func (c *call) brokerFor(lost []int32) (*cluster.Broker, error) {
	if len(lost) > topology.BrokersMax {
		return nil, invalidf("lost names %d brokers, and a cluster has at most %d", len(lost),
			topology.BrokersMax)
	}
	for _, node := range lost {
		if node < 0 {
			return nil, invalidf("lost names broker %d, but node IDs must not be negative", node)
		}
	}
	b := c.Schedules.Broker()
	if b == nil {
		return nil, problemf(kindRefused, "this is a single node, and not a broker of a cluster")
	}
	return b, nil
}

func upgradeCluster(c *call, r UpgradeRequest) (any, error) {
	from, err := c.upgrade(r)
	if err != nil {
		return nil, recoveryProblem(err)
	}
	if !r.DryRun {
		c.audit("cluster upgraded", zap.Int("feature_level", metadata.FeatureLevel),
			zap.Int32s("lost", r.Lost))
	}
	return Upgraded{from, metadata.FeatureLevel}, nil
}

// upgrade returns the previous feature level.
func (c *call) upgrade(r UpgradeRequest) (from int, _ error) {
	if c.Schedules.Broker() == nil && len(r.Lost) == 0 {
		return metadata.FeatureLevel, nil // A single node raises its level as it starts.
	}
	b, err := c.brokerFor(r.Lost)
	switch {
	case err != nil:
		return 0, err
	case r.DryRun:
		return b.CheckUpgrade(c.ctx, r.Lost)
	}
	return b.Upgrade(c.ctx, r.Lost)
}

func recoverCluster(c *call, r RecoveryRequest) (any, error) {
	b, err := c.brokerFor(r.Lost)
	if err != nil {
		return nil, err
	}
	var plan *topology.RecoveryPlan
	if r.PlanID == "" {
		plan, err = b.PlanRecovery(c.ctx, r.Lost)
	} else {
		plan, err = b.Recover(c.ctx, topology.RecoveryRequest(r))
	}
	if err != nil {
		return nil, recoveryProblem(err)
	}
	response := recoveryPlanOf(plan)
	response.IsDone = r.PlanID != ""
	if response.IsDone && !plan.IsEmpty() {
		c.audit("cluster recovered", zap.Int32s("lost", plan.Lost), zap.String("plan_id", plan.ID))
	}
	return response, nil
}

func recoveryProblem(err error) error {
	switch {
	case errors.Is(err, cluster.ErrRecoveryInterrupted), errors.Is(err, cluster.ErrNoResponse),
		errors.Is(err, cluster.ErrNoMetadataQuorum):
		return problemf(kindUnavailable, "%v", err)
	case errors.Is(err, topology.ErrRecoveryRefused):
		return problemf(kindRefused, "%v", err)
	}
	return err
}

func recoveryPlanOf(p *topology.RecoveryPlan) *RecoveryPlan {
	plan := &RecoveryPlan{
		ID: p.ID, Lost: append([]int32{}, p.Lost...), Survivors: p.Survivors,
		Upgraded: Upgraded{p.Level, p.Level}, MayLose: p.MayLose(),
		EmptiesPartitions: p.EmptiesPartitions(), Groups: []GroupRecovery{},
		CorrectsOffsets: true,
	}
	for _, g := range p.Groups {
		one := GroupRecovery{
			Group: uint32(g.ID), Source: g.Source, Rebuilt: append([]int32{}, g.Rebuilt...),
			MayLose: g.MayLose, Partitions: []PartitionRecovery{},
		}
		for _, partition := range g.Partitions {
			one.Partitions = append(one.Partitions, PartitionRecovery(partition))
		}
		plan.Groups = append(plan.Groups, one)
	}
	return plan
}
