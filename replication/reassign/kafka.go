package reassign

import (
	"context"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file has the semantics of Kafka's reassignment APIs, which address single partitions.

// Reassign starts, replaces or cancels the moves of partitions. A target without a replica list
// cancels. errs has the result of each target; if err is set, no result is known. If a partition is
// listed twice, the later target counts.
func (s *Service) Reassign(
	ctx context.Context, targets []Target, allowsFactorChange bool,
) (errs []error, err error) {
	measured := s.measure(ctx)
	var plan *Plan
	err = s.change(ctx, func(image *metadata.Image) ([]metadata.Command, error) {
		l := s.layouts.of(image)
		var wanted []assignment
		var withdrawn []metadata.PartitionNumber
		f := newForecast(l, measured)
		errs, wanted, withdrawn = s.sortTargets(f, targets, allowsFactorChange)
		commands := withdraw(image, withdrawn, s.now())
		if plan = nil; len(wanted) == 0 {
			return commands, nil
		}
		d := &draft{l, measured, describe(l, s.broker.View(), measured.sizes, nil), nil}
		moves := movesFor(l, d.cluster, wanted)
		o := s.newOperation(image, metadata.OperationMove, moves)
		plan = present(d, f, request{kind: o.Kind}, moves)
		plan.Operation = o.ID
		return append(commands, setOperation(o)), checkGroupCount(l, moves)
	})
	if err != nil {
		return nil, err
	}
	s.logPlan(plan)
	return errs, nil
}

// sortTargets returns the error of each target, the partitions that need a new move, and the
// partitions that must leave their running move. It adds the new moves to the forecast.
func (s *Service) sortTargets(
	f *forecast, targets []Target, allowsFactorChange bool,
) (errs []error, wanted []assignment, withdrawn []metadata.PartitionNumber) {
	l, errs := f.layout, make([]error, len(targets))
	isSeen := map[metadata.PartitionNumber]bool{}
	for i, target := range slices.Backward(targets) {
		number, err := findPartition(l.image, target.TopicPartition)
		if err == nil {
			err = s.checkTarget(l, number, target.Replicas, allowsFactorChange)
		}
		errs[i] = err
		if err != nil || isSeen[number] {
			continue
		}
		isSeen[number] = true
		t, isMoving := l.taskOf(number)
		if isMoving && slices.Equal(t.move().To, target.Replicas) {
			continue
		}
		errs[i] = f.redirect(number, target.Replicas)
		if errs[i] != nil {
			continue
		}
		if isMoving {
			withdrawn = append(withdrawn, number)
		}
		if target.Replicas != nil && !slices.Equal(l.groupOf(number).Nodes(), target.Replicas) {
			wanted = append(wanted, assignment{number, target.Replicas})
		}
	}
	slices.Reverse(wanted)
	return errs, wanted, withdrawn
}

func (s *Service) checkTarget(
	l *layout, number metadata.PartitionNumber, to []int32, allowsFactorChange bool,
) error {
	has := l.groupOf(number).Nodes()
	t, isMoving := l.taskOf(number)
	switch {
	case !isMoving && to == nil:
		return fmt.Errorf("%w: partition %s is not being reassigned", ErrNothingRunning, l.nameOf(number))
	case !isMoving && slices.Equal(has, to), isMoving && slices.Equal(t.move().To, to):
		return nil
	case isMoving && (t.operation.Kind == metadata.OperationRemove ||
		t.operation.Kind == metadata.OperationBalance):
		return overlapError(t.operation, "is moving "+l.nameOf(number).String())
	case to == nil:
		return nil
	case isMoving:
		has = t.move().To
	}
	if err := checkReplicas(l.image, to); err != nil {
		return err
	}
	if !allowsFactorChange && len(to) != len(has) {
		return fmt.Errorf("%w: the request forbids changing the replication factor of %s from %d to %d",
			metadata.ErrInvalidReplicationFactor, l.nameOf(number), len(has), len(to))
	}
	return nil
}

// withdraw returns the commands that take partitions out of their running moves. An operation that
// is left without moves is cancelled.
func withdraw(
	image *metadata.Image, numbers []metadata.PartitionNumber, now clock.UnixMs,
) (commands []metadata.Command) {
	if len(numbers) == 0 {
		return nil
	}
	for _, old := range running(image) {
		o, isChanged := *old, false
		o.Moves = nil
		for _, m := range old.Moves {
			rest := m
			if m.Partitions != nil {
				rest = withoutPartitions(m, numbers)
			}
			isChanged = isChanged || len(rest.Partitions) < len(m.Partitions)
			o.PlannedBytes -= m.Bytes - rest.Bytes
			if m.Partitions == nil || len(rest.Partitions) > 0 {
				o.Moves = append(o.Moves, rest)
			} else {
				o.PlannedMoves--
			}
		}
		if isChanged && len(o.Moves) == 0 {
			o = ended(*old, now, true)
		}
		if isChanged {
			commands = append(commands, setOperation(o))
		}
	}
	return commands
}

// Reassignment describes the move of one partition as ListPartitionReassignments does.
type Reassignment struct {
	// Replicas lists the target brokers, followed by those in Removing.
	Replicas, Adding, Removing []int32
}

// Reassignments returns the partitions whose move has not reached its target. A move stays listed
// while its former members still vote, because a user may stop those brokers once it is gone.
func Reassignments(image *metadata.Image) map[metadata.PartitionNumber]Reassignment {
	if len(running(image)) == 0 {
		return nil
	}
	l, all := newLayout(image), map[metadata.PartitionNumber]Reassignment{}
	for id := range l.tasks {
		g := image.ReplicaGroup(id)
		has := g.Nodes()
		for _, number := range l.partitions[id] {
			if t, ok := l.taskOf(number); ok && (!slices.Equal(has, t.move().To) || g.IsChanging()) {
				to := t.move().To
				removing := without(slices.Concat(has, nodesOf(g.Leaving)), to)
				all[number] = Reassignment{slices.Concat(to, removing), without(to, has), removing}
			}
		}
	}
	return all
}
