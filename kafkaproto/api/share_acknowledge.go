package api

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// ShareAcknowledge (key 79): a member of a share group accepts, releases or rejects records that it
// holds, or renews their locks.
//
// Behavior:
//   - What is said of one partition counts all or not at all, and is durable when the answer has no
//     error for it. After REQUEST_TIMED_OUT it may count all the same.
//   - A record that the member does not hold is INVALID_RECORD_STATE, an offset that nobody has had
//     INVALID_REQUEST. Offsets below the group's start are passed over, as in Kafka.
//   - Epoch -1 closes the session, and releases what the member still holds.
//
// Version notes:
//   - v2: renewal, and the time of a lock
func (s *Service) shareAcknowledge(c *call, r *kmsg.ShareAcknowledgeRequest) (Reply, error) {
	in := dispatch.Request{
		Group: orEmpty(r.GroupID), Member: orEmpty(r.MemberID), Epoch: r.ShareSessionEpoch,
		Connection: c.ctx, MayRenew: r.IsRenewAck,
	}
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			named := dispatch.Named{Partition: share.Partition{Topic: t.TopicID, Index: p.Partition}}
			for _, b := range p.AcknowledgementBatches {
				named.Acks = append(named.Acks, ackOf(b.FirstOffset, b.LastOffset, b.AcknowledgeTypes))
			}
			in.Partitions = append(in.Partitions, named)
		}
	}
	begun, err := s.beginShare(&in)
	return inTurn(func(w *Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrShareAcknowledgeResponse()
		out.Version = c.Version
		var outcomes []dispatch.Outcome
		if err == nil {
			out.AcquisitionLockTimeoutMillis = int32(begun.Lock.Milliseconds())
			outcomes, err = begun.Finish(w.Ctx)
		}
		if err != nil {
			out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutGroup(in.Group)), textOf(err)
			return out, w.Ctx.Err()
		}
		s.addAcknowledged(c, out, outcomes)
		return out, nil
	}), nil
}

func ackOf(first, last int64, types []int8) ledger.Ack {
	return ledger.Ack{First: batch.Offset(first), Last: batch.Offset(last), Types: types}
}

// beginShare makes one of what a request says of a partition in several places.
func (s *Service) beginShare(in *dispatch.Request) (*dispatch.Call, error) {
	in.Partitions = merged(in.Partitions,
		func(n *dispatch.Named) share.Partition { return n.Partition },
		func(first, again *dispatch.Named) { first.Acks = append(first.Acks, again.Acks...) })
	return s.o.Shares.Begin(in)
}

func (s *Service) addAcknowledged(
	c *call, out *kmsg.ShareAcknowledgeResponse, outcomes []dispatch.Outcome,
) {
	var leaders shareLeaders
	for i := range byPartition(outcomes) {
		o := &outcomes[i]
		if i == 0 || o.Partition.Topic != outcomes[i-1].Partition.Topic {
			out.Topics = append(out.Topics, kmsg.ShareAcknowledgeResponseTopic{TopicID: o.Partition.Topic})
		}
		p := kmsg.ShareAcknowledgeResponseTopicPartition{Partition: o.Partition.Index}
		p.ErrorCode, p.ErrorMessage = c.codeOf(o.AckErr, aboutShare(o.Partition)), textOf(o.AckErr)
		p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = leaders.hint(s, o.Partition, p.ErrorCode)
		t := &out.Topics[len(out.Topics)-1]
		t.Partitions = append(t.Partitions, p)
	}
	for _, b := range leaders {
		out.NodeEndpoints = append(out.NodeEndpoints, kmsg.ShareAcknowledgeResponseNodeEndpoint{
			NodeID: b.node, Host: b.host, Port: b.port, Rack: b.rack,
		})
	}
}

// byPartition sorts, so that each topic is named once.
func byPartition(outcomes []dispatch.Outcome) []dispatch.Outcome {
	slices.SortFunc(outcomes,
		func(a, b dispatch.Outcome) int { return a.Partition.Compare(b.Partition) })
	return outcomes
}

func aboutShare(p share.Partition) subject { return aboutPartition("", p.Topic, p.Index) }

// shareLeaders are the brokers that an answer sends its client to.
type shareLeaders []broker

// hint returns who leads a partition that is refused with one of the codes; -1 unless that is
// another broker.
func (l *shareLeaders) hint(s *Service, p share.Partition, codes ...int16) (node, epoch int32) {
	if !slices.Contains(codes, kerr.NotLeaderForPartition.Code) &&
		!slices.Contains(codes, kerr.FencedLeaderEpoch.Code) {
		return -1, -1
	}
	b, epoch, ok := s.leaderHint(s.o.Replicas.Image().TopicByID(metadata.TopicID(p.Topic)), p.Index)
	if !ok || b.node == s.o.Replicas.NodeID() {
		return -1, -1
	}
	if !slices.ContainsFunc(*l, func(known broker) bool { return known.node == b.node }) {
		*l = append(*l, b)
	}
	return b.node, epoch
}
