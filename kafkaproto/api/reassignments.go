package api

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// findPartition says in Kafka's words which one is missing. topic is nil if there is none.
func findPartition(topic *metadata.Topic, name string, index int32) error {
	if topic == nil {
		return refusef(kerr.UnknownTopicOrPartition, "No such topic as %s", name)
	}
	if index < 0 || int(index) >= len(topic.Partitions) {
		return refusef(kerr.UnknownTopicOrPartition, "No such partition as %s-%d", name, index)
	}
	return nil
}

// AlterPartitionReassignments (key 45): move partitions to other nodes.
//
// Behavior:
//   - The list that a partition has is done at once. Any other, or another order, is refused with
//     INVALID_REPLICA_ASSIGNMENT: its replicas are those of its whole group.
//   - A cancel gets NO_REASSIGNMENT_IN_PROGRESS.
//
// Version notes:
//   - v0: flexible; v1: whether the number of replicas may change, which it cannot
func (s *Service) alterPartitionReassignments(
	c *call, r *kmsg.AlterPartitionAssignmentsRequest,
) (Reply, error) {
	out := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	out.Version = c.Version
	out.AllowReplicationFactorChange = r.AllowReplicationFactorChange
	ctx, cancel := s.within(c.ctx, r.TimeoutMillis)
	defer cancel()
	f := s.newFinder(ctx)
	for _, t := range r.Topics {
		to := kmsg.AlterPartitionAssignmentsResponseTopic{Topic: t.Topic}
		indexes := make([]int32, len(t.Partitions))
		for i := range t.Partitions {
			indexes[i] = t.Partitions[i].Partition
		}
		topic, errs := f.findEach(t.Topic, indexes)
		for i, asked := range t.Partitions {
			err := errs[i]
			if err == nil {
				err = s.reassign(topic, asked.Partition, asked.Replicas)
			}
			p := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			p.Partition = asked.Partition
			p.ErrorCode, p.ErrorMessage = c.codeOf(err, aboutTopic(t.Topic, [16]byte{})), textOf(err)
			to.Partitions = append(to.Partitions, p)
		}
		out.Topics = append(out.Topics, to)
	}
	return ready{Response: out}, nil
}

// reassign judges the replicas that a partition is to have; nil cancels what is under way.
func (s *Service) reassign(topic *metadata.Topic, index int32, replicas []int32) error {
	if replicas == nil {
		return refusef(kerr.NoReassignmentInProgress, "No partition reassignment is in progress.")
	}
	if v := s.view(); v != nil {
		if has := placeOf(v, topic, index).replicas; !slices.Equal(has, replicas) {
			return fmt.Errorf("%w: the partition is on brokers %v with others of its group, and cannot"+
				" move by itself; make a topic with the lists that you want, and copy the records",
				metadata.ErrInvalidReplicaAssignment, has)
		}
		return nil
	}
	node := s.o.Replicas.NodeID()
	if len(replicas) != 1 || replicas[0] != node {
		return fmt.Errorf("%w: the only node is %d, and a partition has one replica",
			metadata.ErrInvalidReplicaAssignment, node)
	}
	return nil
}

// ListPartitionReassignments (key 46): partitions that are being moved. There are none.
func (s *Service) listPartitionReassignments(
	c *call, _ *kmsg.ListPartitionReassignmentsRequest,
) (Reply, error) {
	out := kmsg.NewPtrListPartitionReassignmentsResponse()
	out.Version = c.Version
	return ready{Response: out}, nil
}
