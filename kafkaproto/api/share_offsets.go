package api

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/kafkaproto/workertag"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// shareLagSince is the first version of DescribeShareGroupOffsets that reports the lag.
const shareLagSince = 1

// DescribeShareGroupOffsets (key 90) returns the start offsets of share groups. The start offset is
// the first offset that is neither accepted nor archived.
//
// Behavior:
//   - A null topic list selects all partitions for which the group has state.
//   - A partition without state has start offset -1 and no error, as in Kafka. The same applies to
//     an unknown topic or group.
//
// Version notes:
//   - v1: the lag, which excludes completed records above the start offset, and is -1 while the
//     leader is unavailable. Unlike in Kafka, the lag also covers subscribed partitions that no
//     member has fetched yet. If such a partition has a backlog, its start offset is where the
//     group would begin.
func (s *Service) describeShareGroupOffsets(
	c *call, r *kmsg.DescribeShareGroupOffsetsRequest,
) (Reply, error) {
	return deferredReply(func(w *Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrDescribeShareGroupOffsetsResponse()
		out.Version = c.Version
		size := responseSize(0)
		for _, requested := range r.Groups {
			g := kmsg.NewDescribeShareGroupOffsetsResponseGroup()
			g.GroupID = requested.GroupID
			d, err := c.shareGroup(requested.GroupID)
			if err != nil && !errors.Is(err, share.ErrNotShareGroup) {
				g.ErrorCode, g.ErrorMessage = c.codeOf(err, aboutGroup(requested.GroupID)), textOf(err)
			} else {
				g.Topics = s.shareOffsets(c, s.shareLags(w.Ctx, c, requested.GroupID, &d), requested.Topics)
			}
			for _, t := range g.Topics {
				size.add(len(t.Topic) + scalarBytes*len(t.Partitions))
			}
			if err := size.check(); err != nil {
				return nil, err
			}
			out.Groups = append(out.Groups, g)
		}
		return out, nil
	}), nil
}

// shareLags returns the start offset and the lag to report for each partition.
func (s *Service) shareLags(
	ctx context.Context, c *call, group string, d *share.Description,
) map[share.Partition]groups.ShareLag {
	all := map[share.Partition]groups.ShareLag{}
	for _, p := range d.Partitions {
		all[p.Partition] = groups.ShareLag{Start: p.State.Start(), Lag: -1}
	}
	if c.Version < shareLagSince || len(d.Partitions)+len(d.Members) == 0 {
		return all
	}
	for _, l := range s.o.Shares.Lags(ctx, group, d) {
		if stored, ok := all[l.Partition]; ok {
			l.Start = stored.Start
		} else if l.Lag <= 0 {
			// Clients treat a start offset as a guarantee that no later record will be skipped.
			l.Start = batch.NoOffset
		}
		all[l.Partition] = l
	}
	return all
}

func (s *Service) shareOffsets(
	c *call, lags map[share.Partition]groups.ShareLag,
	requested []kmsg.DescribeShareGroupOffsetsRequestGroupTopic,
) (out []kmsg.DescribeShareGroupOffsetsResponseGroupTopic) {
	image := s.o.Replicas.Image()
	if requested == nil {
		requested = requestTopicsFor(c, image,
			slices.SortedFunc(maps.Keys(lags), share.Partition.Compare))
	}
	for _, t := range requested {
		to := kmsg.NewDescribeShareGroupOffsetsResponseGroupTopic()
		to.Topic = t.Topic
		topic, denied := image.Topic(t.Topic), c.authorize(acl.Describe, acl.OfTopic(t.Topic))
		code, text := c.codeOf(denied, aboutTopic(t.Topic, [16]byte{})), textOf(denied)
		if topic != nil && denied == nil {
			to.TopicID = topic.ID
		}
		for _, index := range t.Partitions {
			p := kmsg.NewDescribeShareGroupOffsetsResponseGroupTopicPartition()
			p.Partition, p.StartOffset, p.LeaderEpoch = index, -1, -1
			p.ErrorCode, p.ErrorMessage = code, text
			key := share.Partition{Topic: to.TopicID, Index: index}
			if l, ok := lags[key]; ok && denied == nil {
				p.StartOffset, p.Lag = int64(l.Start), l.Lag
				if l.Start >= 0 {
					p.LeaderEpoch = placementOf(s.view(), topic, index).epoch
				}
			}
			to.Partitions = append(to.Partitions, p)
		}
		out = append(out, to)
	}
	return out
}

// requestTopicsFor converts keys, which must be sorted by topic, to request topics. It skips
// deleted topics, and topics that the client may not describe.
func requestTopicsFor(
	c *call, image Image, keys []share.Partition,
) (all []kmsg.DescribeShareGroupOffsetsRequestGroupTopic) {
	for _, key := range keys {
		topic := image.TopicByID(metadata.TopicID(key.Topic))
		if topic == nil || !c.mayDescribeTopic(topic.Name) {
			continue
		}
		if len(all) == 0 || all[len(all)-1].Topic != topic.Name {
			all = append(all, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: topic.Name})
		}
		all[len(all)-1].Partitions = append(all[len(all)-1].Partitions, key.Index)
	}
	return all
}

// awaitOutcome calls begin and waits for the outcome that is passed to its callback. err is set if
// the connection closes first.
func awaitOutcome(w *Waiter, begin func(reply func(error))) (outcome, err error) {
	done := make(chan error, 1)
	begin(func(err error) { done <- err })
	select {
	case outcome := <-done:
		return outcome, nil
	case <-w.Ctx.Done():
		return nil, w.Ctx.Err()
	}
}

// AlterShareGroupOffsets (key 91) resets the start offsets of an empty share group.
//
// Behavior:
//   - Delivery counts, retries and the state of records above the start offset are discarded. A
//     successful response means that the reset is durable.
//   - An unknown group is created. A group with members gets NON_EMPTY_GROUP.
//   - An offset that is out of range when a member arrives is clamped to the log. A negative offset
//     gets INVALID_REQUEST.
//   - Unlike in Kafka, the partition leaders must be available. If one does not respond within
//     three seconds, nothing changes and the group gets COORDINATOR_LOAD_IN_PROGRESS.
//   - Unlike in Kafka, a request for only partition -1 checks that the group has the memory for as
//     many more partitions as its offset says. The creation of a queue validates with it.
//   - A topic with the tag of workertag.SetKeepsState is skipped if the group has state in it.
func (s *Service) alterShareGroupOffsets(
	c *call, r *kmsg.AlterShareGroupOffsetsRequest,
) (Reply, error) {
	return deferredReply(func(w *Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrAlterShareGroupOffsetsResponse()
		out.Version = c.Version
		f := s.newFinder(c.ctx)
		group := r.GroupID
		var starts []groups.ShareStart
		for i := range r.Topics {
			to, more := alteredShares(c, &f, &r.Topics[i])
			out.Topics, starts = append(out.Topics, to), append(starts, more...)
		}
		if len(starts) == 0 {
			if err := c.checkShareRoom(r); err != nil {
				out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutGroup(group)), textOf(err)
			}
			return out, nil
		}
		refusal, err := awaitOutcome(w, func(reply func(error)) {
			if err := s.o.Shares.FillLeaderEpochs(w.Ctx, starts); err != nil {
				reply(err)
				return
			}
			s.o.Groups.ResetSharesAs(c.client.Principal, group, starts, func(err error) {
				auditReset(c, f.image, group, starts, err)
				reply(err)
			})
		})
		if refusal != nil {
			out.ErrorCode, out.ErrorMessage = c.codeOf(refusal, aboutGroup(r.GroupID)), textOf(refusal)
			out.Topics = nil
		} else if err == nil { // This announces the reset to a leader that was elected meanwhile.
			_ = s.o.Shares.FillLeaderEpochs(w.Ctx, slices.Clone(starts))
		}
		return out, err
	}), nil
}

func (c *call) checkShareRoom(r *kmsg.AlterShareGroupOffsetsRequest) error {
	if len(r.Topics) != 1 || len(r.Topics[0].Partitions) != 1 {
		return nil
	}
	p := r.Topics[0].Partitions[0]
	if p.Partition != -1 || p.StartOffset <= 0 {
		return nil
	}
	partitions := int32(min(p.StartOffset, createdPartitionsMax))
	return c.s.o.Groups.CheckShareRoom(c.client.Principal, r.GroupID, partitions)
}

func auditReset(c *call, image Image, group string, starts []groups.ShareStart, outcome error) {
	var offsets []string
	for _, start := range starts {
		if topic := image.TopicByID(metadata.TopicID(start.Partition.Topic)); topic != nil {
			offsets = append(offsets,
				fmt.Sprintf("%s-%d=%d", topic.Name, start.Partition.Index, start.Offset))
		}
	}
	c.auditChange(outcome, acl.Read, acl.OfGroup(group),
		"start offsets reset: "+strings.Join(offsets, ", "))
}

func alteredShares(
	c *call, f *topicFinder, t *kmsg.AlterShareGroupOffsetsRequestTopic,
) (out kmsg.AlterShareGroupOffsetsResponseTopic, starts []groups.ShareStart) {
	out.Topic = t.Topic
	last := lastIndex(t.Partitions,
		func(p *kmsg.AlterShareGroupOffsetsRequestTopicPartition) int32 { return p.Partition })
	topic, missing := c.authorizedAtCoordinator(acl.Read, f, false, t.Topic, [16]byte{}, last)
	if missing == nil {
		out.TopicID = topic.ID
	}
	for _, p := range t.Partitions {
		err := missing
		if err == nil {
			err = findPartition(topic, t.Topic, p.Partition)
		}
		if err == nil && p.StartOffset < 0 {
			err = fmt.Errorf("%w: the start offset is %d; it must not be negative", errInvalidRequest,
				p.StartOffset)
		}
		if err == nil {
			starts = append(starts, groups.ShareStart{
				Partition: share.Partition{Topic: out.TopicID, Index: p.Partition},
				Offset:    batch.Offset(p.StartOffset), KeepsState: workertag.KeepsState(&t.UnknownTags),
			})
		}
		out.Partitions = append(out.Partitions, kmsg.AlterShareGroupOffsetsResponseTopicPartition{
			Partition: p.Partition, ErrorMessage: textOf(err),
			ErrorCode: c.codeOf(err, aboutPartition(t.Topic, [16]byte{}, p.Partition)),
		})
	}
	return out, starts
}

// DeleteShareGroupOffsets (key 92) deletes an empty share group's state for the given topics.
//
// Behavior:
//   - If the group consumes such a topic again, it starts according to share.auto.offset.reset.
//   - An unknown topic, or a topic for which the group has no state, gets
//     UNKNOWN_TOPIC_OR_PARTITION.
//   - A group with members gets NON_EMPTY_GROUP. An unknown group gets GROUP_ID_NOT_FOUND.
func (s *Service) deleteShareGroupOffsets(
	c *call, r *kmsg.DeleteShareGroupOffsetsRequest,
) (Reply, error) {
	return deferredReply(func(w *Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrDeleteShareGroupOffsetsResponse()
		out.Version = c.Version
		d, refusal := s.o.Groups.DescribeShares(r.GroupID)
		f := s.newFinder(c.ctx)
		var ids []assignor.TopicID
		var names []string
		for i := 0; i < len(r.Topics) && refusal == nil; i++ {
			to := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: r.Topics[i].Topic}
			topic, err := c.authorizedAtCoordinator(acl.Read, &f, false, to.Topic, [16]byte{}, -1)
			if err == nil {
				to.TopicID = topic.ID
				if slices.ContainsFunc(d.Partitions,
					func(p share.Progress) bool { return p.Partition.Topic == to.TopicID }) {
					ids, names = append(ids, to.TopicID), append(names, to.Topic)
				} else {
					err = refusef(kerr.UnknownTopicOrPartition, "There is no offset information to delete.")
				}
			}
			to.ErrorCode, to.ErrorMessage = c.codeOf(err, aboutTopic(to.Topic, [16]byte{})), textOf(err)
			out.Topics = append(out.Topics, to)
		}
		var err error
		if refusal == nil {
			refusal, err = awaitOutcome(w, func(reply func(error)) {
				s.o.Groups.RemoveShares(r.GroupID, ids, func(err error) {
					if len(names) > 0 {
						c.auditChange(err, acl.Delete, acl.OfGroup(r.GroupID),
							"share state deleted for topics "+strings.Join(names, ", "))
					}
					reply(err)
				})
			})
		}
		if refusal != nil {
			out.ErrorCode, out.ErrorMessage = c.codeOf(refusal, aboutGroup(r.GroupID)), textOf(refusal)
			out.Topics = nil
		}
		return out, err
	}), nil
}
