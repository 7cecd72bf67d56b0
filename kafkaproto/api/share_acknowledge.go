package api

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/kafkaproto/failuretag"
	"github.com/chronosdb/chronosdb/kafkaproto/workertag"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// ShareAcknowledge (key 79) lets a share group member accept, release or reject its acquired
// records, or renew their locks.
//
// Behavior:
//   - The acknowledgements for one partition are applied atomically, and are durable if the
//     partition has no error in the response. After REQUEST_TIMED_OUT they may still take effect.
//   - A record that the member has not acquired gets INVALID_RECORD_STATE. An offset that was never
//     delivered gets INVALID_REQUEST. Offsets below the group's start offset are ignored, as in
//     Kafka.
//   - Epoch -1 closes the session and releases the member's remaining records.
//   - An acknowledgement batch may explain a failure and delay the retry, in a tagged field that
//     Kafka does not have. Package failuretag defines it.
//   - A request may name a lease, with which a member keeps its locks through a change of leader.
//     It may then open a session with epoch 0. Package workertag defines that field.
//
// Version notes:
//   - v2: lock renewal, and the lock timeout in the response
func (s *Service) shareAcknowledge(c *call, r *kmsg.ShareAcknowledgeRequest) (Reply, error) {
	in := dispatch.Request{
		Group: orEmpty(r.GroupID), Member: orEmpty(r.MemberID), Epoch: r.ShareSessionEpoch,
		Connection: c.ctx, MayRenew: r.IsRenewAck, Lease: workertag.Lease(&r.UnknownTags),
	}
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			part := dispatch.RequestPartition{
				Partition: share.Partition{Topic: t.TopicID, Index: p.Partition},
			}
			for _, b := range p.AcknowledgementBatches {
				part.Acks = append(part.Acks,
					ackOf(b.FirstOffset, b.LastOffset, b.AcknowledgeTypes, &b.UnknownTags))
			}
			in.Partitions = append(in.Partitions, part)
		}
	}
	shareCall, err := s.beginShare(c, &in)
	return acknowledgeReply{func(w *Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrShareAcknowledgeResponse()
		out.Version = c.Version
		var outcomes []dispatch.Outcome
		if err == nil {
			out.AcquisitionLockTimeoutMillis = int32(shareCall.Lock.Milliseconds())
			outcomes, err = shareCall.Finish(w.Ctx)
		}
		if in.Lease != 0 {
			setLeaseStatus(&out.UnknownTags, shareCall)
		}
		if err != nil {
			out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutGroup(in.Group)), textOf(err)
			return out, w.Ctx.Err()
		}
		s.addAcknowledged(c, out, outcomes)
		return out, nil
	}}, nil
}

// acknowledgeReply waits for acknowledgements that are already applied. It is a distinct type so
// that dispatch does not authorize it again.
type acknowledgeReply struct{ deferredReply }

// setLeaseStatus responds to a request with a lease. c is nil if the request has no session.
func setLeaseStatus(tags *kmsg.Tags, c *dispatch.Call) {
	var status share.LeaseStatus
	if c != nil {
		status = c.LeaseStatus()
	}
	workertag.SetStatus(tags, status)
}

func ackOf(first, last int64, types []int8, tags *kmsg.Tags) ledger.Ack {
	return ledger.Ack{
		First: batch.Offset(first), Last: batch.Offset(last), Types: types, Failure: failuretag.Get(tags),
	}
}

// beginShare merges the acknowledgements of duplicate partitions and passes the request to the
// dispatcher.
func (s *Service) beginShare(c *call, in *dispatch.Request) (*dispatch.Call, error) {
	in.Partitions = mergeByKey(in.Partitions,
		func(n *dispatch.RequestPartition) share.Partition { return n.Partition },
		func(first, dup *dispatch.RequestPartition) { first.Acks = append(first.Acks, dup.Acks...) })
	if g := s.o.Replicas.Image().Group(in.Group); g != nil && g.Share.Queue.RunsWorkflows {
		return nil, fmt.Errorf("%w: %s is a workflow queue, whose workers use the HTTP API; use a "+
			"client library of ChronosDB", errInvalidRequest, in.Group)
	}
	in.Principal = c.client.Principal
	if s.o.Authorizer.Mode() != authz.Off {
		in.Authorize = func(p share.Partition) error {
			_, err := c.authorizedTopic(acl.Read, s.o.Replicas.Image(), true, "", p.Topic)
			return err
		}
	}
	shareCall, err := s.o.Shares.Begin(in)
	if err == nil {
		c.session.holder = shareCall.Holder()
	}
	return shareCall, err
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
		p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = leaders.hint(c, o.Partition, p.ErrorCode)
		t := &out.Topics[len(out.Topics)-1]
		t.Partitions = append(t.Partitions, p)
	}
	for _, b := range leaders {
		out.NodeEndpoints = append(out.NodeEndpoints, kmsg.ShareAcknowledgeResponseNodeEndpoint{
			NodeID: b.node, Host: b.host, Port: b.port, Rack: b.rack,
		})
	}
}

// byPartition sorts outcomes in place, so that the response lists each topic once.
func byPartition(outcomes []dispatch.Outcome) []dispatch.Outcome {
	slices.SortFunc(outcomes,
		func(a, b dispatch.Outcome) int { return a.Partition.Compare(b.Partition) })
	return outcomes
}

func aboutShare(p share.Partition) subject { return aboutPartition("", p.Topic, p.Index) }

// shareLeaders collects the brokers that the leader hints of a response refer to.
type shareLeaders []broker

// hint returns the leader and epoch of p, and adds the leader to l, if one of codes is a leadership
// error and another broker leads p. Otherwise it returns -1, -1.
func (l *shareLeaders) hint(c *call, p share.Partition, codes ...int16) (node, epoch int32) {
	if !slices.Contains(codes, kerr.NotLeaderForPartition.Code) &&
		!slices.Contains(codes, kerr.FencedLeaderEpoch.Code) {
		return -1, -1
	}
	s := c.s
	b, epoch, ok := s.leaderHint(c, s.o.Replicas.Image().TopicByID(metadata.TopicID(p.Topic)), p.Index)
	if !ok || b.node == s.o.Replicas.NodeID() {
		return -1, -1
	}
	if !slices.ContainsFunc(*l, func(known broker) bool { return known.node == b.node }) {
		*l = append(*l, b)
	}
	return b.node, epoch
}
