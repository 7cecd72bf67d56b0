package api

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// The versions at which the offset APIs changed.
const (
	commitRetentionLast = 4 // v2-4 carry a retention time
	commitMemberEpochs  = 9 // also introduces GROUP_ID_NOT_FOUND
	offsetTopicIDs      = 10
)

// OffsetCommit (key 8) stores the offsets of a group. The response is sent once they are durable.
//
// Behavior:
//   - Unknown topics and partitions get UNKNOWN_TOPIC_OR_PARTITION, or UNKNOWN_TOPIC_ID if
//     identified by ID. The other offsets are committed. If the broker cannot refresh its metadata
//     to check an unknown topic, it returns COORDINATOR_LOAD_IN_PROGRESS.
//   - A consumer group (KIP-848) member that uses a version before 9 gets UNSUPPORTED_VERSION.
//
// Version notes:
//   - v2-4: retention time; v6: leader epoch; v7: static members; v8: flexible
//   - v9: member epoch in the generation field, and GROUP_ID_NOT_FOUND for a member of an unknown
//     group; v10: topic IDs
func (s *Service) offsetCommit(c *call, r *kmsg.OffsetCommitRequest) (Reply, error) {
	in := groups.CommitRequest{
		GroupID:     r.Group,
		MemberID:    r.MemberID,
		Generation:  r.Generation,
		InstanceID:  r.InstanceID,
		RetentionMs: -1,
		Principal:   c.client.Principal,

		SupportsGroupNotFound: c.Version >= commitMemberEpochs,
		BeforeMemberEpochs:    c.Version < commitMemberEpochs,
	}
	if c.Version <= commitRetentionLast {
		in.RetentionMs = r.RetentionTimeMillis
	}
	out := kmsg.NewPtrOffsetCommitResponse()
	out.Version = c.Version
	all := s.newCommitBuilder(c, c.Version >= offsetTopicIDs)
	for i := range r.Topics {
		t, to := &r.Topics[i], kmsg.NewOffsetCommitResponseTopic()
		to.Topic, to.TopicID = t.Topic, t.TopicID
		to.Partitions = make([]kmsg.OffsetCommitResponseTopicPartition, len(t.Partitions))
		all.addTopic(t.Topic, t.TopicID, lastIndex(t.Partitions,
			func(p *kmsg.OffsetCommitRequestTopicPartition) int32 { return p.Partition }))
		for j := range t.Partitions {
			p := &t.Partitions[j]
			to.Partitions[j].Partition = p.Partition
			all.addPartition(groups.CommitPartition{
				Partition: p.Partition, Offset: p.Offset, LeaderEpoch: p.LeaderEpoch,
				Metadata: orEmpty(p.Metadata),
			}, &to.Partitions[j].ErrorCode)
		}
		out.Topics = append(out.Topics, to)
	}
	in.Topics = all.known
	codes, held := all.codes, all.held
	p := newPromise(held)
	s.o.Groups.Commit(in, func(a groups.CommitResponse) {
		codes.fill(c, a)
		c.auditCommit("offsets set from outside the group", in.GroupID, in.MemberID, in.Topics, a)
		p.resolve(out)
	})
	return p, nil
}

// commitBuilder collects the offsets of an OffsetCommit or TxnOffsetCommit request. Existing
// partitions go to the group coordinator, and unknown ones get their error codes immediately.
type commitBuilder struct {
	known []groups.CommitTopic
	codes codeSlots // one slot for each partition in known
	held  int64     // bytes retained until the response is sent

	c      *call
	finder topicFinder
	byID   bool            // topics are identified by ID
	topic  *metadata.Topic // the most recently added topic
	code   int16           // lookup error code for topic, or 0
}

func (s *Service) newCommitBuilder(c *call, byID bool) commitBuilder {
	return commitBuilder{c: c, finder: s.newFinder(c.ctx), byID: byID}
}

func (m *commitBuilder) addTopic(name string, id [16]byte, last int32) {
	topic, err := m.c.authorizedAtCoordinator(acl.Read, &m.finder, m.byID, name, id, last)
	m.topic, m.code = topic, m.c.codeOf(err, aboutTopic(name, id))
	if m.code == kerr.CoordinatorLoadInProgress.Code && m.c.Key == int16(kmsg.TxnOffsetCommit) {
		m.code = txnCommitCode(err, m.c.Version)
	}
	m.held += elementBytes
	if err == nil {
		m.known = append(m.known, groups.CommitTopic{
			Topic: topic.Name, TopicID: groups.TopicID(topic.ID),
		})
	}
}

// addPartition adds a partition of the most recently added topic. code points to its error code in
// the response.
func (m *commitBuilder) addPartition(p groups.CommitPartition, code *int16) {
	m.held += elementBytes + int64(len(p.Metadata))
	*code = m.code
	if m.code == 0 && m.codes.expect(m.c, m.topic, p.Partition, code) {
		last := &m.known[len(m.known)-1]
		last.Partitions = append(last.Partitions, p)
	}
}

// codeSlots points to the response's error code fields for the partitions that were passed to the
// group coordinator, in the order of the coordinator's results.
type codeSlots []*int16

// expect adds the slot of one partition. If the partition does not exist, expect sets the error
// code instead and returns false.
func (o *codeSlots) expect(c *call, topic *metadata.Topic, index int32, code *int16) bool {
	if index < 0 || int(index) >= len(topic.Partitions) {
		*code = c.codeOf(partition.ErrUnknownPartition, aboutPartition(topic.Name, topic.ID, index))
		return false
	}
	*o = append(*o, code)
	return true
}

func (o codeSlots) fill(c *call, a groups.CommitResponse) {
	for i := range a.Topics {
		t := &a.Topics[i]
		for _, p := range t.Partitions {
			*o[0] = c.codeOf(p.Err, aboutPartition(t.Topic, t.TopicID, p.Partition))
			o = o[1:]
		}
	}
}

// fillAll sets every slot to code.
func (o codeSlots) fillAll(code int16) {
	for _, slot := range o {
		*slot = code
	}
}
