package api

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// metadataTopic is Kafka's name for the metadata log. Clients cannot read it.
const metadataTopic = "__cluster_metadata"

// DescribeQuorum (key 55) reports the members of the metadata quorum and their progress.
//
// Behavior:
//   - A single node is the leader and the only voter. Offsets refer to its metadata command log,
//     and the epoch is the number of times it has started.
//   - In a cluster, any broker responds, based on the latest broker heartbeats. The epoch is the
//     term of the metadata Raft group, and offsets count its marks (the Raft entries that carry log
//     end offsets). Non-voting brokers are observers. The timestamps of an unreachable broker are
//     -1. Without a leader, the error is NOT_LEADER_OR_FOLLOWER.
//   - Any other topic or partition gets UNKNOWN_TOPIC_OR_PARTITION.
//
// Version notes:
//   - v1: last fetch times of voters; v2: error messages and nodes
func (s *Service) describeQuorum(c *call, r *kmsg.DescribeQuorumRequest) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrDescribeQuorumResponse()
		out.Version = c.Version
		for _, requested := range r.Topics {
			topic := kmsg.NewDescribeQuorumResponseTopic()
			topic.Topic = requested.Topic
			for _, p := range requested.Partitions {
				topic.Partitions = append(topic.Partitions, s.quorumOf(c, requested.Topic, p.Partition))
			}
			out.Topics = append(out.Topics, topic)
		}
		for _, e := range s.quorumEndpoints(c) {
			node := kmsg.NewDescribeQuorumResponseNode()
			node.NodeID = e.node
			node.Listeners = []kmsg.DescribeQuorumResponseNodeListener{{
				Name: "CONTROLLER", Host: e.host, Port: uint16(e.port),
			}}
			out.Nodes = append(out.Nodes, node)
		}
		return out, nil
	}), nil
}

func (s *Service) quorumOf(
	c *call, topic string, index int32,
) kmsg.DescribeQuorumResponseTopicPartition {
	to := kmsg.NewDescribeQuorumResponseTopicPartition()
	to.Partition = index
	if topic != metadataTopic || index != 0 {
		err := refusef(kerr.UnknownTopicOrPartition,
			"only the quorum of partition 0 of %s can be described", metadataTopic)
		about := aboutPartition(topic, [16]byte{}, index)
		to.ErrorCode, to.ErrorMessage = c.codeOf(err, about), textOf(err)
		return to
	}
	now := int64(clock.ToMs(s.o.Clock.Now()))
	if v := s.view(); v != nil {
		describeVoters(&to, v, now)
		if to.LeaderID == topology.NoNode {
			err := refusef(kerr.NotLeaderForPartition, "the metadata quorum has no leader")
			to.ErrorCode, to.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
		}
		return to
	}
	end := int64(s.o.Replicas.MetadataEnd())
	to.LeaderID, to.LeaderEpoch = s.o.Replicas.NodeID(), s.o.Replicas.Image().Starts()
	to.HighWatermark = end
	to.CurrentVoters = []kmsg.DescribeQuorumResponseTopicPartitionReplicaState{{
		ReplicaID: to.LeaderID, LogEndOffset: end, LastFetchTimestamp: now, LastCaughtUpTimestamp: now,
	}}
	return to
}

// quorumEndpoints returns the client endpoints of all brokers, because those endpoints also accept
// the requests that Kafka's controllers handle.
func (s *Service) quorumEndpoints(c *call) (all []endpoint) {
	v := s.view()
	if v == nil {
		return []endpoint{s.self(c).endpoint}
	}
	for _, known := range v.Brokers {
		if b, ok := s.findBroker(c, v, known.Node); ok {
			all = append(all, b.endpoint)
		}
	}
	return all
}

// describeVoters fills in the state of the metadata Raft group from v.
func describeVoters(to *kmsg.DescribeQuorumResponseTopicPartition, v *topology.View, now int64) {
	l, voters := v.Leadership(metadata.MetadataGroup), v.Image.ReplicaGroup(metadata.MetadataGroup)
	if voters == nil { // The view predates this broker's first metadata image.
		to.LeaderID = topology.NoNode
		return
	}
	to.LeaderID, to.LeaderEpoch = l.Node, int32(l.Term)
	var ends []int64 // log end offsets of the voters
	for _, b := range v.Brokers {
		r := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
		r.ReplicaID, r.LogEndOffset, r.LastFetchTimestamp, r.LastCaughtUpTimestamp = b.Node, -1, -1, -1
		for _, m := range b.Members {
			if m.Group == metadata.MetadataGroup {
				r.LogEndOffset = int64(m.Last) + 1
			}
		}
		if b.IsAlive {
			r.LastFetchTimestamp = now
		}
		if b.IsAlive && b.Version >= v.Image.Version() {
			r.LastCaughtUpTimestamp = now
		}
		if _, votes := voters.MemberOn(b.Node); votes {
			to.CurrentVoters, ends = append(to.CurrentVoters, r), append(ends, r.LogEndOffset)
		} else {
			to.Observers = append(to.Observers, r)
		}
	}
	slices.Sort(ends)
	to.HighWatermark = ends[(len(ends)-1)/2]
}
