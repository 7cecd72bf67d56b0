package api

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// CreatePartitions (key 37) adds partitions to topics.
//
// Behavior:
//   - A successful response means that the new partitions are durable and ready. The timeout limits
//     the wait for other brokers.
//   - The count is the new total and can only increase. Existing records are not moved.
//   - A duplicate topic gets a single INVALID_REQUEST and is not changed. Duplicates come first in
//     the response, as in Kafka.
//   - Internal topics get INVALID_TOPIC_EXCEPTION, because the mapping of groups to partitions
//     depends on the partition count.
//   - validate_only reports the result without changing anything.
//
// Version notes:
//   - v2: flexible; v3: THROTTLING_QUOTA_EXCEEDED
func (s *Service) createPartitions(c *call, r *kmsg.CreatePartitionsRequest) (Reply, error) {
	return topicChange{func(w *Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrCreatePartitionsResponse()
		out.Version = c.Version
		occurrences := map[string]int{}
		for i := range r.Topics {
			occurrences[r.Topics[i].Topic]++
		}
		requested := mergeByKey(r.Topics,
			func(t *kmsg.CreatePartitionsRequestTopic) string { return t.Topic }, keepLast)
		slices.SortStableFunc(requested, func(a, b kmsg.CreatePartitionsRequestTopic) int {
			return min(occurrences[b.Topic], 2) - min(occurrences[a.Topic], 2)
		})
		ctx, cancel := s.withAdminTimeout(c.ctx, r.TimeoutMillis)
		defer cancel()
		syncErr := s.catchUp(ctx)
		for i := range requested {
			t := &requested[i]
			err := syncErr
			if err == nil {
				err = s.growTopic(ctx, mutationQuota{c, w, 3}, t, occurrences[t.Topic], r.ValidateOnly)
			}
			to := kmsg.NewCreatePartitionsResponseTopic()
			to.Topic = t.Topic
			to.ErrorCode, to.ErrorMessage = c.codeOf(err, aboutTopic(t.Topic, [16]byte{})), textOf(err)
			out.Topics = append(out.Topics, to)
		}
		return out, nil
	}}, nil
}

func (s *Service) growTopic(
	ctx context.Context, quota mutationQuota, t *kmsg.CreatePartitionsRequestTopic, occurrences int,
	validateOnly bool,
) error {
	if occurrences > 1 {
		return refusef(kerr.InvalidRequest, "Duplicate topic name.")
	}
	c := quota.c
	if err := c.authorize(acl.Alter, acl.OfTopic(t.Topic)); err != nil {
		return err
	}
	topic := s.o.Replicas.Image().Topic(t.Topic)
	if topic == nil {
		return fmt.Errorf("%w: topic %s", errUnknownTopic, t.Topic)
	}
	if topic.Internal || metadata.IsReservedTopic(t.Topic) {
		return fmt.Errorf("%w: %s is internal and its partition count cannot be changed", errInvalidTopic,
			t.Topic)
	}
	spec := replication.GrowSpec{ID: topic.ID, Partitions: t.Count, Creator: c.client.Principal}
	if t.Assignment != nil {
		spec.Assignment = make([][]int32, len(t.Assignment))
		for i := range t.Assignment {
			spec.Assignment[i] = t.Assignment[i].Replicas
		}
	}
	if more := int(t.Count) - len(topic.Partitions); more > 0 && !validateOnly {
		if err := quota.charge(more); err != nil {
			return err
		}
	}
	grown, err := s.o.Replicas.AddPartitions(ctx, spec, validateOnly)
	if errors.Is(err, metadata.ErrUnknownTopicID) { // The topic was deleted concurrently.
		return fmt.Errorf("%w: topic %s", errUnknownTopic, t.Topic)
	}
	if !validateOnly {
		c.auditChange(err, acl.Alter, acl.OfTopic(t.Topic),
			fmt.Sprintf("partition count raised to %d", t.Count))
	}
	if err == nil && !validateOnly {
		c.logTopicChange("partitions added to topic", grown)
	}
	return explainTimeout(ctx, err)
}
