package api

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// findPartition returns an error with Kafka's wording if topic is nil or lacks the partition.
func findPartition(topic *metadata.Topic, name string, index int32) error {
	if topic == nil {
		return refusef(kerr.UnknownTopicOrPartition, "No such topic as %s", name)
	}
	if index < 0 || int(index) >= len(topic.Partitions) {
		return refusef(kerr.UnknownTopicOrPartition, "No such partition as %s-%d", name, index)
	}
	return nil
}

// AlterPartitionReassignments (key 45) requests that partitions move to other brokers.
//
// Behavior:
//   - The partition's current replica list succeeds as a no-op. Any other list or order gets
//     INVALID_REPLICA_ASSIGNMENT, because all partitions of a Raft group share its replicas.
//   - A cancellation gets NO_REASSIGNMENT_IN_PROGRESS.
//
// Version notes:
//   - v0: flexible; v1: allow_replication_factor_change (no effect)
func (s *Service) alterPartitionReassignments(
	c *call, r *kmsg.AlterPartitionAssignmentsRequest,
) (Reply, error) {
	out := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	out.Version = c.Version
	out.AllowReplicationFactorChange = r.AllowReplicationFactorChange
	ctx, cancel := s.withAdminTimeout(c.ctx, r.TimeoutMillis)
	defer cancel()
	f := s.newFinder(ctx)
	for _, t := range r.Topics {
		to := kmsg.AlterPartitionAssignmentsResponseTopic{Topic: t.Topic}
		indexes := make([]int32, len(t.Partitions))
		for i := range t.Partitions {
			indexes[i] = t.Partitions[i].Partition
		}
		topic, errs := f.findEach(t.Topic, indexes)
		for i, requested := range t.Partitions {
			err := errs[i]
			if err == nil {
				err = s.reassign(topic, requested.Partition, requested.Replicas)
			}
			p := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			p.Partition = requested.Partition
			p.ErrorCode, p.ErrorMessage = c.codeOf(err, aboutTopic(t.Topic, [16]byte{})), textOf(err)
			to.Partitions = append(to.Partitions, p)
		}
		out.Topics = append(out.Topics, to)
	}
	return ready{Response: out}, nil
}

// reassign validates the target replicas of a partition. nil requests a cancellation.
func (s *Service) reassign(topic *metadata.Topic, index int32, replicas []int32) error {
	if replicas == nil {
		return refusef(kerr.NoReassignmentInProgress, "No partition reassignment is in progress.")
	}
	if v := s.view(); v != nil {
		if has := placementOf(v, topic, index).replicas; !slices.Equal(has, replicas) {
			return fmt.Errorf("%w: the partition shares brokers %v with the other partitions of its "+
				"replica group and cannot be reassigned individually; create a topic with the desired "+
				"assignment and copy the records",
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

// ListPartitionReassignments (key 46) always returns an empty list.
func (s *Service) listPartitionReassignments(
	c *call, _ *kmsg.ListPartitionReassignmentsRequest,
) (Reply, error) {
	out := kmsg.NewPtrListPartitionReassignmentsResponse()
	out.Version = c.Version
	return ready{Response: out}, nil
}
