package operations

import (
	"context"

	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
	"github.com/chronosdb/chronosdb/replication/reassign"
)

// Node serves the requests on one broker. It is safe for concurrent use.
type Node struct {
	Broker     *cluster.Broker
	Reassigner *reassign.Service
	MinInSync  func(*metadata.Topic) int
}

// Drain sets whether a broker avoids leadership. The response has the Raft groups that the broker
// led before, because those are the plan.
func (n *Node) Drain(ctx context.Context, broker int32, isDrained, isDryRun bool) (*Drain, error) {
	d, err := n.Leads(broker)
	if err != nil {
		return nil, err
	}
	d.IsDryRun = isDryRun
	if isDryRun {
		return d, nil
	}
	d.IsDrained = isDrained
	return d, n.Broker.Drain(ctx, broker, isDrained)
}

// Leads returns the Raft groups that a broker leads, and what would refuse writes without it.
func (n *Node) Leads(broker int32) (*Drain, error) {
	v := n.Broker.View()
	if v.Image.Broker(broker) == nil {
		return nil, topology.UnknownBrokerError(v.Image, broker)
	}
	d := &Drain{
		Broker: broker, IsDrained: v.Image.IsDrained(broker), Leads: []LedGroup{}, IsStale: isStale(v),
		NeededBy: dependentsOf(v.Image, v.Needing(broker, n.MinInSync)),
	}
	stuck := map[metadata.ReplicaGroupID]int{} // the index in d.Leads
	for i, g := range v.LedBy(broker) {
		d.Leads = append(d.Leads,
			LedGroup{Group: uint32(g.ID), Partitions: g.Partitions, Successor: g.Successor})
		if g.Successor == topology.NoNode {
			stuck[g.ID] = i
		}
	}
	if len(stuck) == 0 {
		return d, nil
	}
	for _, t := range v.Image.Topics() {
		for index := range t.Partitions {
			if i, ok := stuck[t.Partitions[index].Group]; ok && len(d.Leads[i].Names) < PartitionsMax {
				d.Leads[i].Names = append(d.Leads[i].Names, Partition{t.Name, int32(index)})
			}
		}
	}
	return d, nil
}

// dependentsOf summarizes some Raft groups. It returns nil if there are none.
func dependentsOf(image *metadata.Image, groups []*metadata.ReplicaGroup) *Dependents {
	if len(groups) == 0 {
		return nil
	}
	d, has := &Dependents{Names: []Partition{}}, map[metadata.ReplicaGroupID]bool{}
	for _, g := range groups {
		has[g.ID] = true
	}
	d.Metadata = has[metadata.MetadataGroup]
	for _, t := range image.Topics() {
		for index := range t.Partitions {
			if !has[t.Partitions[index].Group] {
				continue
			}
			d.Partitions++
			if len(d.Names) < PartitionsMax {
				d.Names = append(d.Names, Partition{t.Name, int32(index)})
			}
		}
	}
	return d
}

func isStale(v *topology.View) bool { return v.Controller() == topology.NoNode }

// Remove moves all replicas off some brokers, and then removes the brokers.
func (n *Node) Remove(ctx context.Context, brokers []int32, isDryRun bool) (*Plan, error) {
	plan, err := n.Reassigner.Remove(ctx, brokers, isDryRun)
	return planOf(plan, isDryRun), err
}

// Balance spreads the replicas and the leaders over the brokers.
func (n *Node) Balance(ctx context.Context, isDryRun bool) (*Plan, error) {
	plan, err := n.Reassigner.Balance(ctx, isDryRun)
	return planOf(plan, isDryRun), err
}

// Confirm starts the removal of the brokers, or without any the balance, that a dry run has shown.
func (n *Node) Confirm(
	ctx context.Context, brokers []int32, shown *reassign.Proposal,
) (*Plan, error) {
	plan, err := n.Reassigner.Confirm(ctx, brokers, shown)
	return planOf(plan, false), err
}

// Move moves some partitions of a topic to the brokers in to.
func (n *Node) Move(
	ctx context.Context, topic string, partitions, to []int32, isDryRun bool,
) (*Plan, error) {
	targets := make([]reassign.Target, len(partitions))
	for i, index := range partitions {
		targets[i].Topic, targets[i].Index, targets[i].Replicas = topic, index, to
	}
	plan, err := n.Reassigner.Move(ctx, targets, isDryRun)
	return planOf(plan, isDryRun), err
}

// SetReplicationFactor gives each partition of a topic that number of replicas.
func (n *Node) SetReplicationFactor(
	ctx context.Context, topic string, factor int, isDryRun bool,
) (*Plan, error) {
	plan, err := n.Reassigner.SetReplicationFactor(ctx, topic, factor, isDryRun)
	return planOf(plan, isDryRun), err
}

// planOf returns nil if p is nil.
func planOf(p *reassign.Plan, isDryRun bool) *Plan {
	if p == nil {
		return nil
	}
	plan := &Plan{
		Operation: int64(p.Operation), Kind: string(p.Kind), Brokers: append([]int32{}, p.Brokers...),
		IsDryRun: isDryRun, IsResumed: p.IsResumed, Bytes: p.Bytes, Moves: []Move{},
		Before: loadsOf(p.Before), After: loadsOf(p.After), Warnings: p.Warnings,
		Proposal: p.Proposal,
	}
	setFree(plan.Before, p.Disks, func(d reassign.DiskChange) int64 { return d.FreeBefore })
	setFree(plan.After, p.Disks, func(d reassign.DiskChange) int64 { return d.FreeAfter })
	for _, r := range p.Racks {
		plan.Racks = append(plan.Racks, RackChange{r.Rack, RackLoad(r.Before), RackLoad(r.After)})
	}
	for _, m := range p.Moves {
		move := Move{
			Group: uint32(m.Group), IsSplit: m.IsSplit, PartitionCount: len(m.Partitions),
			Partitions: []Partition{}, From: m.From, To: m.To, Bytes: m.Bytes,
		}
		for _, one := range m.Partitions[:min(len(m.Partitions), PartitionsMax)] {
			move.Partitions = append(move.Partitions, Partition(one))
		}
		plan.Moves = append(plan.Moves, move)
	}
	return plan
}

func loadsOf(loads []placement.BrokerLoad) []BrokerLoad {
	all := make([]BrokerLoad, len(loads))
	for i, l := range loads {
		all[i] = BrokerLoad{Broker: l.ID, Replicas: l.Replicas, Leaders: l.Leaders, Bytes: l.Bytes}
	}
	return all
}

func setFree(
	loads []BrokerLoad, disks map[int32]reassign.DiskChange, free func(reassign.DiskChange) int64,
) {
	for i := range loads {
		if d, isKnown := disks[loads[i].Broker]; isKnown {
			loads[i].FreeBytes = new(free(d))
		}
	}
}

// Cancel cancels a running operation, or all of them if id is 0.
func (n *Node) Cancel(ctx context.Context, id int64) (c Cancelled, _ error) {
	ids, err := n.Reassigner.Cancel(ctx, metadata.OperationID(id))
	for _, id := range ids {
		c.Operations = append(c.Operations, int64(id))
	}
	return c, err
}

// List returns the running operations and those that have ended last. It needs no quorum.
func (n *Node) List(ctx context.Context) (List, error) {
	list := List{Operations: []Progress{}, IsStale: isStale(n.Broker.View())}
	all, err := n.Reassigner.Progress(ctx)
	for _, p := range all {
		one := Progress{
			ID: int64(p.ID), Kind: string(p.Kind), Brokers: append([]int32{}, p.Brokers...),
			State: p.State, StartedMs: p.StartedAt.UnixMilli(), Moves: p.Moves, MovesDone: p.MovesDone,
			Bytes: p.Bytes, BytesDone: p.BytesDone, WaitsFor: p.WaitsFor,
		}
		if one.HasEnded() {
			one.EndedMs = p.EndedAt.UnixMilli()
		}
		if p.TimeLeft >= 0 {
			one.TimeLeftMs = new(p.TimeLeft.Milliseconds())
		}
		list.Operations = append(list.Operations, one)
	}
	return list, err
}
