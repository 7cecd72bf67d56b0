package api

import (
	"cmp"
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// DeleteTopics (key 20) deletes topics with all their data, including undelivered scheduled
// records.
//
// Behavior:
//   - After a successful response, no client sees the topic. The timeout limits the wait for other
//     brokers.
//   - Committed offsets for the topic are deleted too.
//   - Internal topics get INVALID_TOPIC_EXCEPTION.
//   - A topic that appears twice, by name or by ID, gets one INVALID_REQUEST for each distinct way
//     in which the request identifies it.
//
// Version notes:
//   - v4: flexible; v5: error message, THROTTLING_QUOTA_EXCEEDED; v6: by name or by ID
func (s *Service) deleteTopics(c *call, r *kmsg.DeleteTopicsRequest) (Reply, error) {
	return topicChange{func(w *Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrDeleteTopicsResponse()
		out.Version = c.Version
		requested := r.Topics
		if c.Version < 6 {
			requested = make([]kmsg.DeleteTopicsRequestTopic, len(r.TopicNames))
			for i := range r.TopicNames {
				requested[i].Topic = &r.TopicNames[i]
			}
		}
		ctx, cancel := s.withAdminTimeout(c.ctx, r.TimeoutMillis)
		defer cancel()
		syncErr := s.catchUp(ctx)
		requested, found := s.findDeleteTargets(c, requested)
		for i := range requested {
			to := kmsg.NewDeleteTopicsResponseTopic()
			to.Topic, to.TopicID = requested[i].Topic, requested[i].TopicID
			err := cmp.Or(syncErr, found[i].err)
			if t := found[i].topic; t != nil && isDenial(err) && c.mayDescribeTopic(t.Name) {
				to.Topic = new(t.Name)
			}
			if err == nil {
				to.TopicID = found[i].topic.ID
				to.Topic = new(found[i].topic.Name)
				if err = (mutationQuota{c, w, 5}).charge(len(found[i].topic.Partitions)); err == nil {
					err = s.deleteTopic(ctx, found[i].topic)
					c.auditTopic(err, acl.Delete, *to.Topic, "topic deleted")
				}
				if err == nil {
					c.logTopicChange("topic deleted", found[i].topic)
				}
			}
			about := aboutTopic(orEmpty(to.Topic), to.TopicID)
			to.ErrorCode, to.ErrorMessage = c.codeOf(err, about), textOf(err)
			out.Topics = append(out.Topics, to)
		}
		return out, nil
	}}, nil
}

// deleteTarget is a topic to delete, or the error that prevents its deletion.
type deleteTarget struct {
	topic *metadata.Topic
	err   error
}

// findDeleteTargets resolves all topics of a request before any is deleted. It returns the
// deduplicated request entries and the target of each.
func (s *Service) findDeleteTargets(
	c *call, all []kmsg.DeleteTopicsRequestTopic,
) (requested []kmsg.DeleteTopicsRequestTopic, found []deleteTarget) {
	key := func(t *kmsg.DeleteTopicsRequestTopic) topicKey {
		return topicKey{orEmpty(t.Topic), t.TopicID}
	}
	occurrences := map[topicKey]int{}
	for i := range all {
		occurrences[key(&all[i])]++
	}
	image := s.o.Replicas.Image()
	requested = mergeByKey(all, key, keepLast)
	found = make([]deleteTarget, len(requested))
	times := map[metadata.TopicID]int{}
	for i := range requested {
		found[i].topic, found[i].err = findDeleteTarget(c, image, &requested[i])
		if found[i].err == nil {
			times[found[i].topic.ID] += occurrences[key(&requested[i])]
		}
	}
	for i := range found {
		if t := found[i].topic; found[i].err == nil && times[t.ID] > 1 {
			found[i].err = fmt.Errorf("%w: topic %s appears twice in the request", errInvalidRequest, t.Name)
		}
	}
	return requested, found
}

// findDeleteTarget returns the topic to delete. It also returns the topic if Delete is denied.
func findDeleteTarget(
	c *call, image Image, t *kmsg.DeleteTopicsRequestTopic,
) (*metadata.Topic, error) {
	byID := t.TopicID != [16]byte{}
	if byID && t.Topic != nil {
		return nil, fmt.Errorf("%w: you may not specify both topic name and topic id", errInvalidRequest)
	}
	if !byID && t.Topic == nil {
		return nil, fmt.Errorf("%w: neither topic name nor id were specified", errInvalidRequest)
	}
	topic, err := findTopic(image, byID, orEmpty(t.Topic), t.TopicID)
	if c.holdsOnCluster(acl.Delete) {
		return topic, err
	}
	if !byID {
		err = cmp.Or(c.authorize(acl.Describe, acl.OfTopic(*t.Topic)), err)
	}
	if err != nil {
		return nil, err
	}
	return topic, c.authorize(acl.Delete, acl.OfTopic(topic.Name))
}

func (s *Service) deleteTopic(ctx context.Context, t *metadata.Topic) error {
	if t.Internal || metadata.IsReservedTopic(t.Name) {
		return fmt.Errorf("%w: %s is internal and cannot be deleted", errInvalidTopic, t.Name)
	}
	if err := s.o.Replicas.DeleteTopicContext(ctx, t.ID); err != nil {
		return explainTimeout(ctx, err)
	}
	if err := s.o.Groups.ForgetTopic(t.Name, groups.TopicID(t.ID)); err != nil {
		// The topic is deleted regardless, and its committed offsets will expire.
		s.log.Warn("cannot delete the committed offsets of a deleted topic", zap.String("topic", t.Name),
			zap.Error(err))
	}
	return nil
}
