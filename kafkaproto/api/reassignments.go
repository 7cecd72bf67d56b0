package api

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/reassign"
)

// errNoReassignment has Kafka's wording.
var errNoReassignment = refuse(kerr.NoReassignmentInProgress,
	"No partition reassignment is in progress.")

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

// AlterPartitionReassignments (key 45) moves partitions to other brokers.
//
// Behavior:
//   - The response is sent when the targets are stored. A new target replaces a running one, and a
//     null list cancels it. If none is running, the result is NO_REASSIGNMENT_IN_PROGRESS.
//   - An empty list, a duplicate or unknown broker, and a list of two get
//     INVALID_REPLICA_ASSIGNMENT. So does every change on a single node.
//   - A list with a broker that has no room for the partition gets INVALID_REPLICA_ASSIGNMENT too.
//   - The current replicas of a partition that is not moving always succeed, even without a quorum
//     of the metadata.
//   - A partition that a removal or a balance is moving gets REASSIGNMENT_IN_PROGRESS.
//   - A new order of the same replicas is a move like any other. Kafka applies it at once.
//
// Version notes:
//   - v0: flexible
//   - v1: allow_replication_factor_change. If it is false, a list of another length gets
//     INVALID_REPLICATION_FACTOR.
func (s *Service) alterPartitionReassignments(
	c *call, r *kmsg.AlterPartitionAssignmentsRequest,
) (Reply, error) {
	return topicChange{func(*Waiter) (kmsg.Response, error) {
		ctx, cancel := s.withAdminTimeout(c.ctx, r.TimeoutMillis)
		defer cancel()
		errs := s.reassignAll(ctx, r)
		out := kmsg.NewPtrAlterPartitionAssignmentsResponse()
		out.Version, out.AllowReplicationFactorChange = c.Version, r.AllowReplicationFactorChange
		for i, t := range r.Topics {
			to := kmsg.AlterPartitionAssignmentsResponseTopic{Topic: t.Topic}
			for k, err := range errs[i] {
				p := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
				p.Partition = t.Partitions[k].Partition
				p.ErrorCode, p.ErrorMessage = c.codeOf(err, aboutTopic(t.Topic, [16]byte{})), textOf(err)
				to.Partitions = append(to.Partitions, p)
			}
			out.Topics = append(out.Topics, to)
		}
		return out, nil
	}}, nil
}

// reassignAll returns the result of each partition of each topic in r.
func (s *Service) reassignAll(
	ctx context.Context, r *kmsg.AlterPartitionAssignmentsRequest,
) [][]error {
	f, all := s.newFinder(ctx), make([][]error, len(r.Topics))
	var targets []reassign.Target
	var results []*error // where each target's result goes
	for i, t := range r.Topics {
		indexes := make([]int32, len(t.Partitions))
		for k := range t.Partitions {
			indexes[k] = t.Partitions[k].Partition
		}
		_, all[i] = f.findEach(t.Topic, indexes)
		for k, p := range t.Partitions {
			if all[i][k] == nil {
				at := reassign.TopicPartition{Topic: t.Topic, Index: p.Partition}
				targets = append(targets, reassign.Target{TopicPartition: at, Replicas: p.Replicas})
				results = append(results, &all[i][k])
			}
		}
	}
	for i, err := range s.reassign(ctx, targets, r.AllowReplicationFactorChange) {
		*results[i] = err
	}
	return all
}

// reassign returns the result of each target.
func (s *Service) reassign(
	ctx context.Context, targets []reassign.Target, allowsFactorChange bool,
) []error {
	var errs []error
	var err error
	if s.o.Cluster == nil {
		err = fmt.Errorf("%w: the only node is %d, and a partition has one replica",
			metadata.ErrInvalidReplicaAssignment, s.o.Replicas.NodeID())
	} else if len(targets) > 0 {
		errs, err = s.o.Cluster.Reassigner().Reassign(ctx, targets, allowsFactorChange)
	}
	if err != nil {
		errs = slices.Repeat([]error{explainTimeout(ctx, err)}, len(targets))
	}
	for i, failure := range errs {
		if failure != nil {
			errs[i] = s.explainReassignment(targets[i], failure)
		}
	}
	return errs
}

// explainReassignment returns Kafka's result for a target that could not be stored. A target that
// asks for no change does not need to be stored.
func (s *Service) explainReassignment(target reassign.Target, err error) error {
	v, topic := s.view(), s.o.Replicas.Image().Topic(target.Topic)
	p := s.listedPlacement(v, topic, target.Index)
	switch {
	case target.Replicas == nil && !p.isMoving, errors.Is(err, reassign.ErrNothingRunning):
		return errNoReassignment
	case len(target.Replicas) > 0 && !p.isMoving && slices.Equal(target.Replicas, p.replicas):
		return nil
	case errors.Is(err, reassign.ErrRefused):
		return refuse(kerr.InvalidReplicaAssignment, err.Error())
	}
	return err
}

// ListPartitionReassignments (key 46) lists the partitions whose replicas are changing.
//
// Behavior:
//   - The list includes the moves of the chronos commands, such as chronos cluster balance.
//   - A null topic list selects all topics. Unknown topics and partitions are omitted, as in Kafka.
//   - Without a quorum of the metadata, the broker responds with what it knows, because
//     kafka-topics --describe sends this request.
func (s *Service) listPartitionReassignments(
	c *call, r *kmsg.ListPartitionReassignmentsRequest,
) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrListPartitionReassignmentsResponse()
		out.Version = c.Version
		v := s.recentView(c.ctx)
		moving := s.reassignments(v)
		if len(moving) == 0 {
			return out, nil
		}
		wanted := partitionFilter(r.Topics,
			func(t *kmsg.ListPartitionReassignmentsRequestTopic) (string, []int32) {
				return t.Topic, t.Partitions
			})
		for _, t := range v.Image.Topics() {
			to := kmsg.ListPartitionReassignmentsResponseTopic{Topic: t.Name}
			for i := range t.Partitions {
				if m, ok := moving[t.Partitions[i].Number]; ok && wanted(t.Name, int32(i)) {
					to.Partitions = append(to.Partitions, kmsg.ListPartitionReassignmentsResponseTopicPartition{
						Partition: int32(i), Replicas: m.Replicas, AddingReplicas: m.Adding,
						RemovingReplicas: m.Removing,
					})
				}
			}
			if len(to.Partitions) > 0 {
				out.Topics = append(out.Topics, to)
			}
		}
		return out, nil
	}), nil
}

// imageReassignments holds the reassignments of one metadata image.
type imageReassignments struct {
	image *metadata.Image
	all   map[metadata.PartitionNumber]reassign.Reassignment
}

// reassignments returns the running reassignments, which the caller must not change. It computes
// them once for each image, because every Metadata response needs them.
func (s *Service) reassignments(
	v *topology.View,
) map[metadata.PartitionNumber]reassign.Reassignment {
	if v == nil {
		return nil
	}
	last := s.lastReassignments.Load()
	if last == nil || last.image != v.Image {
		last = &imageReassignments{v.Image, reassign.Reassignments(v.Image)}
		s.lastReassignments.Store(last)
	}
	return last.all
}

// listedPlacement is like placementOf, but lists the replicas of a moving partition as Kafka does:
// the target replicas first, and then those that are being removed. Kafka's tools subtract the
// lists of ListPartitionReassignments from these, so the two must agree from the start of a move.
func (s *Service) listedPlacement(v *topology.View, t *metadata.Topic, index int32) placement {
	p := placementOf(v, t, index)
	if len(p.replicas) == 0 { // The partition is unknown.
		return p
	}
	if m, ok := s.reassignments(v)[t.Partitions[index].Number]; ok {
		p.setReplicas(v, m.Replicas)
		p.isMoving = true
	}
	return p
}
