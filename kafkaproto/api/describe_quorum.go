package api

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/clock"
)

// metadataTopic is how Kafka calls the log of its metadata, which no client can read.
const metadataTopic = "__cluster_metadata"

// DescribeQuorum (key 55): who decides about the metadata, and how far they are.
//
// Behavior:
//   - The only node is the leader and the only voter. The offsets are those of its command log, the
//     epoch counts its starts.
//   - Of every other topic or partition: UNKNOWN_TOPIC_OR_PARTITION.
//
// Version notes:
//   - v1: when voters fetched last; v2: messages and nodes
func (s *Service) describeQuorum(c *call, r *kmsg.DescribeQuorumRequest) (Reply, error) {
	return inTurn(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrDescribeQuorumResponse()
		out.Version = c.Version
		for _, asked := range r.Topics {
			topic := kmsg.NewDescribeQuorumResponseTopic()
			topic.Topic = asked.Topic
			for _, p := range asked.Partitions {
				topic.Partitions = append(topic.Partitions, s.quorumOf(c, asked.Topic, p.Partition))
			}
			out.Topics = append(out.Topics, topic)
		}
		node := kmsg.NewDescribeQuorumResponseNode()
		node.NodeID = s.o.Replicas.NodeID()
		node.Listeners = []kmsg.DescribeQuorumResponseNodeListener{{
			Name: "CONTROLLER", Host: s.o.AdvertisedHost, Port: uint16(s.o.AdvertisedPort),
		}}
		out.Nodes = append(out.Nodes, node)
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
			"only partition 0 of %s has a quorum of its own", metadataTopic)
		about := aboutPartition(topic, [16]byte{}, index)
		to.ErrorCode, to.ErrorMessage = c.codeOf(err, about), textOf(err)
		return to
	}
	now := int64(clock.ToMs(s.o.Clock.Now()))
	end := int64(s.o.Replicas.MetadataEnd())
	to.LeaderID, to.LeaderEpoch = s.o.Replicas.NodeID(), s.o.Replicas.Image().Starts()
	to.HighWatermark = end
	to.CurrentVoters = []kmsg.DescribeQuorumResponseTopicPartitionReplicaState{{
		ReplicaID: to.LeaderID, LogEndOffset: end, LastFetchTimestamp: now, LastCaughtUpTimestamp: now,
	}}
	return to
}
