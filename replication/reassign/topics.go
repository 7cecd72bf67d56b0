package reassign

import (
	"context"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

// Target gives the brokers that a partition should have, the preferred leader first.
type Target struct {
	TopicPartition
	Replicas []int32
}

// assignment is a Target that has been checked.
type assignment struct {
	number metadata.PartitionNumber
	to     []int32
}

// Move moves partitions to the given brokers. It starts all moves or none.
func (s *Service) Move(ctx context.Context, targets []Target, isDryRun bool) (*Plan, error) {
	plan := func(d *draft) ([]placement.Move, *metadata.Operation, error) {
		l, c := d.layout, d.cluster
		var wanted []assignment
		var same *metadata.Operation
		isListed := map[metadata.PartitionNumber]bool{}
		for _, target := range targets {
			number, err := findPartition(l.image, target.TopicPartition)
			if err == nil && isListed[number] {
				err = fmt.Errorf("%w: partition %s is listed twice; list each partition once",
					metadata.ErrInvalidReplicaAssignment, target.TopicPartition)
			}
			if err == nil {
				isListed[number], err = true, checkReplicas(l.image, target.Replicas)
			}
			if err != nil {
				return nil, nil, err
			}
			switch t, isMoving := l.taskOf(number); {
			case isMoving && (t.operation.Kind != metadata.OperationMove ||
				!slices.Equal(t.move().To, target.Replicas) || same != nil && same != t.operation):
				return nil, nil, overlapError(t.operation, "is moving "+target.String())
			case isMoving:
				same = t.operation
			case !slices.Equal(l.groupOf(number).Nodes(), target.Replicas):
				wanted = append(wanted, assignment{number, target.Replicas})
			}
		}
		if same != nil && len(wanted) > 0 {
			return nil, nil, overlapError(same, "is moving some of the partitions")
		}
		return movesFor(l, c, wanted), same, nil
	}
	return s.start(ctx, request{metadata.OperationMove, nil, isDryRun, plan})
}

// SetReplicationFactor gives each partition of a topic that number of replicas.
func (s *Service) SetReplicationFactor(
	ctx context.Context, topic string, factor int, isDryRun bool,
) (*Plan, error) {
	plan := func(d *draft) ([]placement.Move, *metadata.Operation, error) {
		l, c := d.layout, d.cluster
		t := l.image.Topic(topic)
		if t == nil {
			return nil, nil, unknownTopic(topic)
		}
		if err := checkFactor(l.image, factor, metadata.ErrInvalidReplicationFactor); err != nil {
			return nil, nil, err
		}
		for i := range t.Partitions {
			moving, ok := l.taskOf(t.Partitions[i].Number)
			if ok && moving.operation.Kind == metadata.OperationReplicas && len(moving.move().To) == factor {
				return nil, moving.operation, nil
			} else if ok {
				name := TopicPartition{topic, int32(i)}
				return nil, nil, overlapError(moving.operation, "is moving "+name.String())
			}
		}
		if factor < topology.ReplicationFactorOf(l.image, t) {
			c = d.withoutFullDisks()
		}
		moves, err := placement.PlanReplicas(c, t.ID, factor)
		if err != nil {
			return nil, nil, fmt.Errorf("%w: %w", metadata.ErrInvalidReplicationFactor, err)
		}
		for _, m := range moves {
			if i := slices.IndexFunc(m.To, l.image.IsBeingRemoved); i >= 0 {
				return nil, nil, beingRemoved(m.To[i])
			}
		}
		return moves, nil, nil
	}
	return s.start(ctx, request{metadata.OperationReplicas, nil, isDryRun, plan})
}

func unknownTopic(name string) error {
	return fmt.Errorf("%w: %q; chronos topic list shows the topics", metadata.ErrUnknownTopic, name)
}

func beingRemoved(node int32) error {
	return fmt.Errorf("%w: broker %d is being removed; choose another broker, or wait for the removal",
		metadata.ErrInvalidReplicaAssignment, node)
}

func findPartition(image *metadata.Image, p TopicPartition) (metadata.PartitionNumber, error) {
	t := image.Topic(p.Topic)
	if t == nil {
		return 0, unknownTopic(p.Topic)
	}
	if p.Index < 0 || int(p.Index) >= len(t.Partitions) {
		return 0, fmt.Errorf("%w or partition: topic %s has the partitions 0 to %d, and no partition %d",
			metadata.ErrUnknownTopic, t.Name, len(t.Partitions)-1, p.Index)
	}
	return t.Partitions[p.Index].Number, nil
}

// checkReplicas returns an error unless a partition can have these replicas.
func checkReplicas(image *metadata.Image, nodes []int32) error {
	if err := checkBrokers(image, nodes, metadata.ErrInvalidReplicaAssignment); err != nil {
		return err
	}
	if i := slices.IndexFunc(nodes, image.IsBeingRemoved); i >= 0 {
		return beingRemoved(nodes[i])
	}
	return checkFactor(image, len(nodes), metadata.ErrInvalidReplicaAssignment)
}

func checkFactor(image *metadata.Image, factor int, kind error) error {
	if brokers := len(image.Brokers()); factor < 1 || factor > min(brokers, topology.ReplicasMax) {
		return fmt.Errorf("%w: %d replicas; a partition can have 1 to %d, and at most one on each of "+
			"the %d brokers", kind, factor, topology.ReplicasMax, brokers)
	}
	if factor == 2 {
		return fmt.Errorf("%w: a partition with 2 replicas loses its quorum when either broker fails; "+
			"use 3 replicas, or 1", kind)
	}
	return nil
}

// movesFor combines the partitions that share a Raft group and a target into one move. The result
// counts as a user's assignment, which a balance leaves alone.
func movesFor(l *layout, c placement.Cluster, wanted []assignment) (moves []placement.Move) {
	bytes := map[uint64]int64{}
	for _, g := range c.Groups {
		for _, p := range g.Partitions {
			bytes[p.Number] = p.Bytes
		}
	}
	indexOf := map[string]int{}
	for _, a := range wanted {
		g := l.groupOf(a.number)
		key := fmt.Sprint(g.ID, a.to)
		if _, ok := indexOf[key]; !ok {
			indexOf[key] = len(moves)
			moves = append(moves, placement.Move{Group: uint32(g.ID), From: g.Nodes(), To: a.to})
		}
		m := &moves[indexOf[key]]
		m.Partitions = append(m.Partitions, uint64(a.number))
		m.Bytes += bytes[uint64(a.number)] * int64(len(without(m.To, m.From)))
	}
	for _, m := range moves {
		slices.Sort(m.Partitions)
	}
	return moves
}
