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
)

// CreatePartitions (key 37): give topics more partitions.
//
// Behavior:
//   - New partitions are durable and ready when the answer says so; the timeout bounds the wait
//     for other brokers.
//   - The count is that of all partitions, and only rises. Records stay where they are.
//   - A name that stands twice in one request gets INVALID_REQUEST, once, and does not grow. Such
//     names come first in the answer, as in Kafka.
//   - Internal topics are refused with INVALID_TOPIC_EXCEPTION: groups are found by how many
//     partitions there are.
//   - validate_only says what would happen and changes nothing.
//
// Version notes:
//   - v2: flexible; v3: THROTTLING_QUOTA_EXCEEDED
func (s *Service) createPartitions(c *call, r *kmsg.CreatePartitionsRequest) (Reply, error) {
	return topicChange{func(w *Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrCreatePartitionsResponse()
		out.Version = c.Version
		named := map[string]int{}
		for i := range r.Topics {
			named[r.Topics[i].Topic]++
		}
		asked := merged(r.Topics,
			func(t *kmsg.CreatePartitionsRequestTopic) string { return t.Topic }, last)
		slices.SortStableFunc(asked, func(a, b kmsg.CreatePartitionsRequestTopic) int {
			return min(named[b.Topic], 2) - min(named[a.Topic], 2)
		})
		ctx, cancel := s.within(c.ctx, r.TimeoutMillis)
		defer cancel()
		behind := s.catchUp(ctx)
		for i := range asked {
			t := &asked[i]
			err := behind
			if err == nil {
				err = s.growTopic(ctx, mutations{c, w, 3}, t, named[t.Topic], r.ValidateOnly)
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
	ctx context.Context, quota mutations, t *kmsg.CreatePartitionsRequestTopic, named int,
	validateOnly bool,
) error {
	if named > 1 {
		return refusef(kerr.InvalidRequest, "Duplicate topic name.")
	}
	topic := s.o.Replicas.Image().Topic(t.Topic)
	if topic == nil {
		return fmt.Errorf("%w: topic %s", errUnknownTopic, t.Topic)
	}
	if topic.Internal || isReserved(t.Topic) {
		return fmt.Errorf("%w: %s is internal and keeps its partitions", errInvalidTopic, t.Topic)
	}
	spec := replication.GrowSpec{ID: topic.ID, Partitions: t.Count}
	if t.Assignment != nil {
		spec.Assignment = make([][]int32, len(t.Assignment))
		for i := range t.Assignment {
			spec.Assignment[i] = t.Assignment[i].Replicas
		}
	}
	if more := int(t.Count) - len(topic.Partitions); more > 0 && !validateOnly {
		if err := quota.take(more); err != nil {
			return err
		}
	}
	c := quota.c
	grown, err := s.o.Replicas.AddPartitions(ctx, spec, validateOnly)
	if errors.Is(err, metadata.ErrUnknownTopicID) { // It was deleted meanwhile.
		return fmt.Errorf("%w: topic %s", errUnknownTopic, t.Topic)
	}
	if err == nil && !validateOnly {
		c.changed("topic has more partitions", grown)
	}
	return orOverdue(ctx, err)
}
