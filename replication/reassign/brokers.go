package reassign

import (
	"context"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

// This file has the requests that concern the whole cluster. Their plans depend on the load of
// every broker, so they overlap with any other operation.

// metadataReplicasMin is the number of brokers below which the metadata survives no failure.
const metadataReplicasMin = 3

// Remove moves all replicas off some brokers, which may be down, and then removes and bans them.
func (s *Service) Remove(ctx context.Context, brokers []int32, isDryRun bool) (*Plan, error) {
	r := s.removal(brokers)
	r.isDryRun = isDryRun
	return s.start(ctx, r)
}

func (s *Service) removal(brokers []int32) request {
	nodes := slices.Sorted(slices.Values(brokers))
	plan := func(d *draft) ([]placement.Move, *metadata.Operation, error) {
		l, c := d.layout, d.cluster
		if err := checkBrokers(l.image, brokers, ErrRefused); err != nil {
			return nil, nil, err
		}
		if same, err := checkAlone(l.image, metadata.OperationRemove, nodes); same != nil || err != nil {
			return nil, same, err
		}
		if err := checkRemovable(l, s.broker.View(), nodes); err != nil {
			return nil, nil, err
		}
		moves, err := placement.PlanRemoval(c, nodes)
		if err != nil {
			return nil, nil, fmt.Errorf("%w: %w", ErrRefused, err)
		}
		return moves, nil, nil
	}
	return request{kind: metadata.OperationRemove, brokers: nodes, plan: plan}
}

// Balance spreads the replicas and the leaders over the brokers that are up.
func (s *Service) Balance(ctx context.Context, isDryRun bool) (*Plan, error) {
	r := balance()
	r.isDryRun = isDryRun
	return s.start(ctx, r)
}

func balance() request {
	plan := func(d *draft) ([]placement.Move, *metadata.Operation, error) {
		if same, err := checkAlone(d.image, metadata.OperationBalance, nil); same != nil || err != nil {
			return nil, same, err
		}
		moves, warnings := balanceWithin(d.layout, d.cluster, d.survey)
		d.warnings = append(warnings, assignedWarnings(d.layout)...)
		return moves, nil, nil
	}
	return request{kind: metadata.OperationBalance, plan: plan}
}

// balanceWithin plans a balance that leaves every target its spare space. If the best balance would
// not, the result has a warning.
func balanceWithin(l *layout, c placement.Cluster, measured *survey) ([]placement.Move, []string) {
	rooms := map[int32]int64{}
	for node, d := range measured.disks {
		rooms[node] = max(min(d.Room, d.Free-spareBytes(d)), 0)
	}
	c.Rooms = nil
	moves := placement.PlanBalance(c)
	f := newForecast(l, measured).add(moves)
	short := slices.DeleteFunc(f.sortedTargets(), func(node int32) bool {
		room, isKnown := rooms[node]
		return !isKnown || room > 0 && f.arriving[node] <= room
	})
	if len(short) == 0 {
		return moves, nil
	}
	c.Rooms = rooms
	return placement.PlanBalance(c), []string{fmt.Sprintf("the balance is incomplete, because there "+
		"is too little free space on %s; enlarge the disk or shorten the retention, and balance again",
		topology.NameBrokers(short))}
}

// checkAlone returns an error if an operation is running, unless it is the requested one.
func checkAlone(
	image *metadata.Image, kind metadata.OperationKind, brokers []int32,
) (same *metadata.Operation, _ error) {
	all := running(image)
	for _, o := range all {
		if o.Kind == kind && slices.Equal(o.Brokers, brokers) {
			return o, nil
		}
	}
	if len(all) > 0 {
		return nil, overlapError(all[0], "has not finished")
	}
	return nil, nil
}

// checkBrokers returns an error that wraps kind unless nodes lists distinct, registered brokers.
func checkBrokers(image *metadata.Image, nodes []int32, kind error) error {
	if len(nodes) == 0 {
		return fmt.Errorf("%w: the list of brokers is empty", kind)
	}
	for i, node := range nodes {
		if image.Broker(node) == nil {
			return &unknownBrokerError{topology.UnknownBrokerError(image, node), kind}
		}
		if slices.Contains(nodes[:i], node) {
			return fmt.Errorf("%w: broker %d is listed twice; list each broker once", kind, node)
		}
	}
	return nil
}

// unknownBrokerError matches both topology.ErrUnknownBroker and the error of the request's kind.
type unknownBrokerError struct{ cause, kind error }

// Error implements error.
func (e *unknownBrokerError) Error() string { return e.cause.Error() }

// Unwrap returns the errors that e matches.
func (e *unknownBrokerError) Unwrap() []error { return []error{e.cause, e.kind} }

// checkRemovable refuses a removal that would leave too few brokers, or that could never finish.
func checkRemovable(l *layout, v *topology.View, nodes []int32) error {
	left := len(l.image.Brokers()) - len(nodes)
	for _, g := range l.image.ReplicaGroups()[1:] {
		if g.Partitions == 0 || !hasAny(g, nodes) {
			continue
		}
		name := l.nameOf(l.partitions[g.ID][0])
		if len(g.Members) > left {
			return fmt.Errorf("%w: partition %s has %d replicas, and the number of brokers would fall to "+
				"%d; add a broker first, or lower the replication factor with chronos topic replicas",
				ErrRefused, name, len(g.Members), left)
		}
		if v.LacksQuorum(g.ID) {
			return fmt.Errorf("%w: partition %s cannot be copied, because too many of its brokers %v are "+
				"down; start them, or run chronos cluster recover if their disks are lost",
				ErrRefused, name, g.Nodes())
		}
	}
	voters := len(l.image.ReplicaGroup(metadata.MetadataGroup).Members)
	if needed := min(voters, metadataReplicasMin); left < needed {
		return fmt.Errorf("%w: the metadata needs %d replicas, and the number of brokers would fall to "+
			"%d; add a broker first", ErrRefused, needed, left)
	}
	return nil
}
