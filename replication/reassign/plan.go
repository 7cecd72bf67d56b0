package reassign

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

// Plan is the response to a request.
type Plan struct {
	// Operation is 0 for a dry run, and if there is nothing to do.
	Operation metadata.OperationID
	Kind      metadata.OperationKind
	Brokers   []int32
	// IsResumed is set if the same request is already running as Operation. Moves then has its
	// unfinished moves, and nothing was changed.
	IsResumed bool
	Moves     []PlannedMove
	Bytes     int64
	// Before and After are the loads of the brokers.
	Before, After []placement.BrokerLoad
	// Disks has no entry for a broker that has not reported its disk.
	Disks map[int32]DiskChange
	Racks []RackChange
	// Warnings say how the plan makes the cluster worse, or falls short of the request.
	Warnings []string
	// Proposal is set by a dry run, unless IsResumed is.
	Proposal *Proposal
}

// DiskChange is the effect of a plan, and of the running operations, on one broker's disk.
type DiskChange struct {
	FreeBefore, FreeAfter int64
}

// PlannedMove is one move of a Plan.
type PlannedMove struct {
	Group      metadata.ReplicaGroupID
	Partitions []TopicPartition
	// IsSplit is set if the partitions leave their Raft group first.
	IsSplit  bool
	From, To []int32
	Bytes    int64
}

// request is what distinguishes the kinds of operations.
type request struct {
	kind     metadata.OperationKind
	brokers  []int32
	isDryRun bool
	// plan returns the moves, or else the running operation that already does the same.
	plan func(d *draft) ([]placement.Move, *metadata.Operation, error)
}

// draft holds the inputs of one attempt to plan a request, and collects its warnings.
type draft struct {
	*layout
	*survey
	cluster  placement.Cluster
	warnings []string
}

// start plans a request on the latest image, and stores the plan as an operation.
func (s *Service) start(ctx context.Context, r request) (plan *Plan, _ error) {
	measured := s.measure(ctx)
	err := s.change(ctx, func(image *metadata.Image) ([]metadata.Command, error) {
		l := s.layouts.of(image)
		f := newForecast(l, measured)
		d := &draft{l, measured, describe(l, s.broker.View(), measured.sizes, r.brokers), nil}
		d.cluster.Rooms = f.rooms()
		moves, same, err := r.plan(d)
		if same != nil {
			moves = unfinishedMoves(l, same)
		} else if err = cmp.Or(err, checkGroupCount(l, moves),
			f.check(f.add(moves).sortedTargets(), r.kind), f.checkBlocked(moves, r.kind)); err != nil {
			return nil, err
		}
		plan = present(d, f, r, moves)
		// The brokers to remove still lead until the operation starts.
		plan.Before = placement.Loads(describe(l, s.broker.View(), measured.sizes, nil), nil)
		if same != nil {
			plan.Operation, plan.IsResumed = same.ID, true
		} else if r.isDryRun {
			plan.Proposal = propose(d.cluster, moves)
		}
		if same != nil || r.isDryRun || len(moves)+len(r.brokers) == 0 {
			return nil, nil
		}
		o := s.newOperation(image, r.kind, moves)
		o.Brokers, o.RemovesRack, plan.Operation = r.brokers, removesRack(image, r.brokers), o.ID
		return []metadata.Command{setOperation(o)}, nil
	})
	if err != nil {
		return nil, err
	}
	s.logPlan(plan)
	return plan, nil
}

// logPlan logs what a new operation leaves. For a Kafka client's request, whose response has no
// place for it, the log is where an operator sees the plan.
func (s *Service) logPlan(plan *Plan) {
	if plan == nil || plan.Operation == 0 || plan.IsResumed {
		return
	}
	free, critical := map[int32]string{}, map[string]int{}
	for node, d := range plan.Disks {
		free[node] = sizeText(d.FreeAfter)
	}
	for _, r := range plan.Racks {
		critical[r.Rack] = r.After.Critical
	}
	id := zap.Int64("operation", int64(plan.Operation))
	s.logger.Info("an operation has started", id, zap.String("kind", string(plan.Kind)),
		zap.Int("moves", len(plan.Moves)), zap.Int64("bytes", plan.Bytes), zap.Any("free_after", free),
		zap.Any("partitions_that_need_rack", critical))
	for _, warning := range plan.Warnings {
		s.logger.Warn(warning, id)
	}
}

func (s *Service) newOperation(
	image *metadata.Image, kind metadata.OperationKind, moves []placement.Move,
) metadata.Operation {
	o := metadata.Operation{
		ID: image.NextOperation(), Kind: kind, Moves: storedMoves(moves), PlannedMoves: len(moves),
		StartedAt: s.now(),
	}
	for _, m := range moves {
		o.PlannedBytes += m.Bytes
	}
	return o
}

// describe returns the planner's picture of the cluster. The brokers in removed get no replicas,
// and their empty Raft groups are left out, because the controller deletes those.
func describe(l *layout, v *topology.View, measured sizes, removed []int32) (c placement.Cluster) {
	for _, b := range l.image.Brokers() {
		one := placement.Broker{ID: b.Node, Rack: b.Rack, Weight: b.Weight}
		if v.IsAlive(b.Node) && !l.image.IsBeingRemoved(b.Node) && !slices.Contains(removed, b.Node) {
			c.Brokers = append(c.Brokers, one)
		} else {
			c.Others = append(c.Others, one)
		}
		if l.image.IsDrained(b.Node) {
			c.NoLeaders = append(c.NoLeaders, b.Node)
		}
	}
	for _, g := range l.image.ReplicaGroups()[1:] {
		if g.Partitions == 0 && (hasAny(g, removed) || isUnneeded(l.image, g)) {
			continue
		}
		load := placement.GroupLoad{
			ID: uint32(g.ID), Members: g.Nodes(), ReplicationFactor: g.ReplicationFactor,
		}
		for _, number := range l.partitions[g.ID] {
			load.Partitions = append(load.Partitions, placement.PartitionLoad{
				Number: uint64(number), Topic: l.places[number].topic.ID,
				Bytes: measured[number].Bytes, Written: measured[number].Written,
			})
		}
		c.Groups = append(c.Groups, load)
	}
	return c
}

func convert[To, From ~uint64](numbers []From) (converted []To) {
	for _, number := range numbers {
		converted = append(converted, To(number))
	}
	return converted
}

func storedMoves(moves []placement.Move) (stored []metadata.Move) {
	for _, m := range moves {
		one := metadata.Move{To: m.To, ReplicationFactor: m.ReplicationFactor, Bytes: m.Bytes}
		one.Partitions = convert[metadata.PartitionNumber](m.Partitions)
		if one.Partitions == nil {
			one.Group = metadata.ReplicaGroupID(m.Group)
		}
		stored = append(stored, one)
	}
	return stored
}

// unfinishedMoves converts the moves of a running operation back to the planner's form.
func unfinishedMoves(l *layout, o *metadata.Operation) (moves []placement.Move) {
	for _, g := range l.image.ReplicaGroups() {
		for _, t := range l.tasks[g.ID] {
			if m := t.move(); t.operation == o {
				moves = append(moves, placement.Move{
					Group: uint32(g.ID), Partitions: convert[uint64](t.partitions), From: g.Nodes(),
					To: m.To, ReplicationFactor: m.ReplicationFactor,
					Bytes: m.Bytes - withoutPartitions(*m, t.partitions).Bytes,
				})
			}
		}
	}
	return moves
}

// partitionsOf returns the partitions that each of a plan's moves covers.
func (l *layout) partitionsOf(moves []placement.Move) [][]metadata.PartitionNumber {
	all := make([][]metadata.PartitionNumber, len(moves))
	splitOff := map[uint32][]metadata.PartitionNumber{}
	for i, m := range moves {
		all[i] = convert[metadata.PartitionNumber](m.Partitions)
		splitOff[m.Group] = append(splitOff[m.Group], all[i]...)
	}
	for i, m := range moves {
		if m.Partitions == nil {
			all[i] = without(l.partitions[metadata.ReplicaGroupID(m.Group)], splitOff[m.Group])
		}
	}
	return all
}

// present describes moves, which the forecast includes.
func present(d *draft, f *forecast, r request, moves []placement.Move) *Plan {
	plan := &Plan{
		Kind: r.kind, Brokers: r.brokers, After: placement.Loads(d.cluster, moves),
		Disks: map[int32]DiskChange{},
	}
	for i, numbers := range d.partitionsOf(moves) {
		m := moves[i]
		id := metadata.ReplicaGroupID(m.Group)
		isSplit := m.Partitions != nil && len(numbers) < len(d.partitions[id])
		plan.Moves = append(plan.Moves,
			PlannedMove{id, d.namesOf(numbers), isSplit, m.From, m.To, m.Bytes})
		plan.Bytes += m.Bytes
	}
	for node, disk := range d.disks {
		plan.Disks[node] = DiskChange{disk.Free, f.freeAfter(node)}
	}
	plan.Racks = rackChanges(d.layout, plan.Moves, r.brokers)
	plan.Warnings = slices.Concat(rackWarnings(d.image, plan.Moves, r.brokers), f.spaceWarnings(),
		f.detourWarnings(), d.warnings)
	if nodes := f.blockedBy(moves); len(nodes) > 0 {
		plan.Warnings = append(plan.Warnings, "some moves will wait: "+blockedText(nodes))
	}
	return plan
}

// spareGroups is the number of Raft groups on each broker that no plan may use up, because a move
// needs temporary groups.
const spareGroups = 8

// checkGroupCount refuses moves whose distinct replica lists would need too many Raft groups.
func checkGroupCount(l *layout, moves []placement.Move) error {
	keyOf := func(nodes []int32, factor int) string { return fmt.Sprint(nodes, factor) }
	hosted, known := map[int32]int{}, map[string]bool{}
	add := func(nodes []int32, factor int) {
		known[keyOf(nodes, factor)] = true
		for _, node := range nodes {
			hosted[node]++
		}
	}
	for _, g := range l.image.ReplicaGroups()[1:] {
		if !g.IsTemporary {
			add(g.Nodes(), g.ReplicationFactor)
		}
	}
	for _, o := range running(l.image) {
		for _, m := range o.Moves {
			if !known[keyOf(m.To, m.ReplicationFactor)] {
				add(m.To, m.ReplicationFactor)
			}
		}
	}
	for _, m := range moves {
		targets := without(m.To, m.From)
		if m.Partitions != nil && known[keyOf(m.To, m.ReplicationFactor)] {
			continue
		} else if m.Partitions != nil {
			targets = m.To
		}
		add(targets, m.ReplicationFactor)
		known[keyOf(m.To, m.ReplicationFactor)] = true
		for _, node := range targets {
			if hosted[node] > topology.GroupsMax-spareGroups {
				return fmt.Errorf("%w: broker %d would be in more than %d replica groups, because each "+
					"distinct list of replicas needs one; use fewer distinct lists, or add brokers",
					metadata.ErrInvalidReplicaAssignment, node, topology.GroupsMax-spareGroups)
			}
		}
	}
	return nil
}
