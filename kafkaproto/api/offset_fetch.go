package api

import (
	"cmp"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
)

// First versions in which something changed for fetched offsets.
const (
	offsetFetchAll      = 2 // null topics are all topics; an error of the whole answer
	offsetFetchManyFrom = 8
)

// OffsetFetch (key 9): the committed offsets of groups.
//
// Behavior:
//   - Null topics are all topics that the group has committed (from version 2). From version 10,
//     which names topics by id, those that exist no more are left out.
//   - A partition without an offset has offset -1 and no error.
//   - With require stable, an offset that the end of an open transaction may change gets
//     UNSTABLE_OFFSET_COMMIT. Kafka refuses also one that was committed since, outside of it.
//   - The member id and epoch are looked at in consumer groups only, as in Kafka.
//
// Version notes:
//   - v5: leader epoch; v6: flexible; v7: require stable; v8: many groups; v9: member epochs;
//     v10: topic ids
func (s *Service) offsetFetch(c *call, r *kmsg.OffsetFetchRequest) (Reply, error) {
	return inTurn(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrOffsetFetchResponse()
		out.Version = c.Version
		if c.Version < offsetFetchManyFrom {
			return out, s.fetchOneGroup(c, out, r)
		}
		size := answerSize(0)
		for i := range r.Groups {
			g := s.fetchGroup(c, r, &r.Groups[i])
			for j := range g.Topics {
				t := &g.Topics[j]
				for k := range t.Partitions {
					size.add(len(orEmpty(t.Partitions[k].Metadata)))
				}
			}
			if err := size.check(); err != nil {
				return nil, err
			}
			out.Groups = append(out.Groups, g)
		}
		return out, nil
	}), nil
}

// fetchOneGroup answers the versions that ask for one group.
func (s *Service) fetchOneGroup(
	c *call, out *kmsg.OffsetFetchResponse, r *kmsg.OffsetFetchRequest,
) error {
	in := groups.FetchRequest{GroupID: r.Group, RequireStable: r.RequireStable}
	if r.Topics != nil || r.Version < offsetFetchAll {
		in.Topics = []groups.FetchTopic{}
	}
	for i := range r.Topics {
		t := &r.Topics[i]
		in.Topics = append(in.Topics, groups.FetchTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	a := s.o.Groups.Fetch(in)
	if a.Err != nil && r.Version >= offsetFetchAll {
		out.ErrorCode = c.traced(notFetched(a.Err), a.Err, aboutGroup(r.Group))
		return nil
	}
	size := answerSize(0)
	if a.Err != nil {
		a.Topics = noOffsets(in.Topics)
	}
	for _, t := range a.Topics {
		to := kmsg.NewOffsetFetchResponseTopic()
		to.Topic = t.Topic
		for _, p := range t.Partitions {
			po := kmsg.NewOffsetFetchResponseTopicPartition()
			po.Partition, po.Offset, po.LeaderEpoch = p.Partition, p.Offset, p.LeaderEpoch
			po.Metadata = kmsg.StringPtr(p.Metadata)
			po.ErrorCode = c.codeOf(cmp.Or(a.Err, p.Err), aboutPartition(t.Topic, t.TopicID, p.Partition))
			size.add(len(p.Metadata))
			to.Partitions = append(to.Partitions, po)
		}
		out.Topics = append(out.Topics, to)
	}
	return size.check()
}

// notFetched is the code of a whole answer. Java clients before 3.9 do not expect
// COORDINATOR_NOT_AVAILABLE here; they look for the coordinator anew, as Kafka has them do
// (GroupCoordinatorService.handleOffsetFetchException).
func notFetched(err error) int16 {
	if errors.Is(err, groups.ErrCoordinatorNotAvailable) {
		return kerr.NotCoordinator.Code
	}
	return codeOf(err)
}

// noOffsets answers every partition with nothing.
func noOffsets(asked []groups.FetchTopic) []groups.FetchTopicResult {
	out := make([]groups.FetchTopicResult, len(asked))
	for i, t := range asked {
		out[i].Topic, out[i].TopicID = t.Topic, t.TopicID
		for _, p := range t.Partitions {
			out[i].Partitions = append(out[i].Partitions,
				groups.FetchedOffset{Partition: p, Offset: -1, LeaderEpoch: -1})
		}
	}
	return out
}

// fetchGroup answers one of many groups.
func (s *Service) fetchGroup(
	c *call, r *kmsg.OffsetFetchRequest, g *kmsg.OffsetFetchRequestGroup,
) kmsg.OffsetFetchResponseGroup {
	out := kmsg.NewOffsetFetchResponseGroup()
	out.Group = g.Group
	byID := r.Version >= offsetTopicIDs
	f := s.newFinder(c.ctx)
	in := groups.FetchRequest{
		GroupID: g.Group, MemberID: g.MemberID, MemberEpoch: g.MemberEpoch,
		RequireStable: r.RequireStable,
	}
	if g.Topics != nil {
		in.Topics = []groups.FetchTopic{}
	}
	for i := range g.Topics {
		t := &g.Topics[i]
		if !byID {
			in.Topics = append(in.Topics, groups.FetchTopic{Topic: t.Topic, Partitions: t.Partitions})
			continue
		}
		topic, err := f.findAtCoordinator(true, "", t.TopicID, -1)
		if errors.Is(err, groups.ErrCoordinatorLoading) {
			out.ErrorCode, out.Topics = c.traced(notFetched(err), err, aboutGroup(g.Group)), nil
			return out
		}
		if err != nil {
			unknown := noOffsets([]groups.FetchTopic{{TopicID: t.TopicID, Partitions: t.Partitions}})
			out.Topics = append(out.Topics, fetchedTopic(c, unknown[0], errUnknownTopicID))
			continue
		}
		in.Topics = append(in.Topics, groups.FetchTopic{
			Topic: topic.Name, TopicID: t.TopicID, Partitions: t.Partitions,
		})
	}
	a := s.o.Groups.Fetch(in)
	if a.Err != nil {
		out.ErrorCode = c.traced(notFetched(a.Err), a.Err, aboutGroup(g.Group))
		out.Topics = nil
		return out
	}
	for _, t := range a.Topics {
		if byID && !nameToID(f.image, &t) {
			continue
		}
		out.Topics = append(out.Topics, fetchedTopic(c, t, nil))
	}
	return out
}

// nameToID fills a topic's id in if only its name is known, and reports whether there is one.
func nameToID(image Image, t *groups.FetchTopicResult) bool {
	if t.TopicID != (groups.TopicID{}) {
		return true
	}
	topic := image.Topic(t.Topic)
	if topic == nil {
		return false
	}
	t.TopicID = groups.TopicID(topic.ID)
	return true
}

func fetchedTopic(
	c *call, t groups.FetchTopicResult, err error,
) kmsg.OffsetFetchResponseGroupTopic {
	out := kmsg.NewOffsetFetchResponseGroupTopic()
	out.Topic, out.TopicID = t.Topic, t.TopicID
	for _, p := range t.Partitions {
		po := kmsg.NewOffsetFetchResponseGroupTopicPartition()
		po.Partition, po.Offset, po.LeaderEpoch = p.Partition, p.Offset, p.LeaderEpoch
		po.Metadata = kmsg.StringPtr(p.Metadata)
		po.ErrorCode = c.codeOf(cmp.Or(err, p.Err), aboutPartition(t.Topic, t.TopicID, p.Partition))
		out.Partitions = append(out.Partitions, po)
	}
	return out
}
