package api

import (
	"cmp"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// The OffsetFetch versions that introduced each change.
const (
	offsetFetchAll      = 2 // null selects all topics; top-level error code
	offsetFetchManyFrom = 8
)

// OffsetFetch (key 9) returns the committed offsets of groups.
//
// Behavior:
//   - From version 2, a null topic list selects all topics with committed offsets. From version 10,
//     which identifies topics by ID, deleted topics are omitted.
//   - A partition without a committed offset has offset -1 and no error.
//   - With require_stable, an offset that an open transaction may still change gets
//     UNSTABLE_OFFSET_COMMIT. Kafka also rejects an offset that was committed later, outside the
//     transaction.
//   - The member ID and epoch are validated only for consumer groups (KIP-848), as in Kafka.
//
// Version notes:
//   - v5: leader epoch; v6: flexible; v7: require_stable; v8: multiple groups; v9: member epochs;
//     v10: topic IDs
func (s *Service) offsetFetch(c *call, r *kmsg.OffsetFetchRequest) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrOffsetFetchResponse()
		out.Version = c.Version
		if c.Version < offsetFetchManyFrom {
			return out, s.fetchOneGroup(c, out, r)
		}
		size := responseSize(0)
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

// fetchOneGroup handles versions before 8, which request a single group.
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
	a := groups.FetchResponse{Err: c.authorize(acl.Describe, acl.OfGroup(r.Group))}
	if a.Err == nil {
		a = c.fetchOffsets(in)
	}
	if a.Err != nil && r.Version >= offsetFetchAll {
		out.ErrorCode = c.logError(offsetFetchCode(a.Err), a.Err, aboutGroup(r.Group))
		return nil
	}
	size := responseSize(0)
	if a.Err != nil {
		a.Topics = noOffsets(in.Topics)
	}
	for _, t := range a.Topics {
		to := kmsg.NewOffsetFetchResponseTopic()
		to.Topic = t.Topic
		for _, p := range t.Partitions {
			po := kmsg.NewOffsetFetchResponseTopicPartition()
			po.Partition, po.Offset, po.LeaderEpoch = p.Partition, p.Offset, p.LeaderEpoch
			po.Metadata = new(p.Metadata)
			po.ErrorCode = c.codeOf(cmp.Or(a.Err, p.Err), aboutPartition(t.Topic, t.TopicID, p.Partition))
			size.add(len(p.Metadata))
			to.Partitions = append(to.Partitions, po)
		}
		out.Topics = append(out.Topics, to)
	}
	return size.check()
}

// fetchOffsets returns the offsets of the topics that the client may describe. Any other topic gets
// a denial if the request names it, and is omitted otherwise.
func (c *call) fetchOffsets(in groups.FetchRequest) groups.FetchResponse {
	a := c.s.o.Groups.Fetch(in)
	if in.Topics == nil {
		a.Topics = slices.DeleteFunc(a.Topics,
			func(t groups.FetchTopicResult) bool { return !c.mayDescribeTopic(t.Topic) })
		return a
	}
	for _, t := range a.Topics {
		err := c.authorize(acl.Describe, acl.OfTopic(t.Topic))
		for i := 0; err != nil && i < len(t.Partitions); i++ {
			t.Partitions[i] = groups.FetchedOffset{
				Partition: t.Partitions[i].Partition, Offset: -1, LeaderEpoch: -1, Err: err,
			}
		}
	}
	return a
}

// offsetFetchCode returns the group-level error code for err. Java clients before 3.9 do not expect
// COORDINATOR_NOT_AVAILABLE here, so it becomes NOT_COORDINATOR, which makes them rediscover the
// coordinator. Kafka does the same (GroupCoordinatorService.handleOffsetFetchException).
func offsetFetchCode(err error) int16 {
	if errors.Is(err, groups.ErrCoordinatorNotAvailable) {
		return kerr.NotCoordinator.Code
	}
	return codeOf(err)
}

// noOffsets returns offset -1 for every requested partition.
func noOffsets(requested []groups.FetchTopic) []groups.FetchTopicResult {
	out := make([]groups.FetchTopicResult, len(requested))
	for i, t := range requested {
		out[i].Topic, out[i].TopicID = t.Topic, t.TopicID
		for _, p := range t.Partitions {
			out[i].Partitions = append(out[i].Partitions,
				groups.FetchedOffset{Partition: p, Offset: -1, LeaderEpoch: -1})
		}
	}
	return out
}

// fetchGroup handles one group of a multi-group request.
func (s *Service) fetchGroup(
	c *call, r *kmsg.OffsetFetchRequest, g *kmsg.OffsetFetchRequestGroup,
) kmsg.OffsetFetchResponseGroup {
	out := kmsg.NewOffsetFetchResponseGroup()
	out.Group = g.Group
	if err := c.authorize(acl.Describe, acl.OfGroup(g.Group)); err != nil {
		out.ErrorCode = c.codeOf(err, aboutGroup(g.Group))
		return out
	}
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
			out.ErrorCode, out.Topics = c.logError(offsetFetchCode(err), err, aboutGroup(g.Group)), nil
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
	a := c.fetchOffsets(in)
	if a.Err != nil {
		out.ErrorCode = c.logError(offsetFetchCode(a.Err), a.Err, aboutGroup(g.Group))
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

// nameToID resolves t's topic ID from its name if necessary, and reports whether t has an ID.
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
		po.Metadata = new(p.Metadata)
		po.ErrorCode = c.codeOf(cmp.Or(err, p.Err), aboutPartition(t.Topic, t.TopicID, p.Partition))
		out.Partitions = append(out.Partitions, po)
	}
	return out
}
