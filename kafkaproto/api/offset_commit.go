package api

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// First versions in which something changed for offsets.
const (
	commitRetentionLast = 4 // v2-4 carry a retention time
	commitMemberEpochs  = 9 // and clients know GROUP_ID_NOT_FOUND
	offsetTopicIDs      = 10
)

// OffsetCommit (key 8): store offsets of a group; the answer comes when they are durable.
//
// Behavior:
//   - Topics and partitions that do not exist get UNKNOWN_TOPIC_OR_PARTITION (topics that are named
//     by id UNKNOWN_TOPIC_ID); the others are committed. A broker that cannot ask the others
//     whether they are new says COORDINATOR_LOAD_IN_PROGRESS.
//   - A member of a consumer group that comes with a version before 9 gets UNSUPPORTED_VERSION.
//
// Version notes:
//   - v2-4: retention time; v6: leader epoch; v7: static members; v8: flexible
//   - v9: member epochs of the new group protocol, in the place of the generation, and
//     GROUP_ID_NOT_FOUND for a member of a group that does not exist; v10: topic ids
func (s *Service) offsetCommit(c *call, r *kmsg.OffsetCommitRequest) (Reply, error) {
	in := groups.CommitRequest{
		GroupID:     r.Group,
		MemberID:    r.MemberID,
		Generation:  r.Generation,
		InstanceID:  r.InstanceID,
		RetentionMs: -1,

		CanTellGroupNotFound: c.Version >= commitMemberEpochs,
		BeforeMemberEpochs:   c.Version < commitMemberEpochs,
	}
	if c.Version <= commitRetentionLast {
		in.RetentionMs = r.RetentionTimeMillis
	}
	out := kmsg.NewPtrOffsetCommitResponse()
	out.Version = c.Version
	all := s.newCommit(c, c.Version >= offsetTopicIDs)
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
		p.keep(out)
	})
	return p, nil
}

// commit sorts what a request commits, in a transaction or not: package groups is asked about the
// partitions that exist, and the others get their codes at once.
type commit struct {
	known []groups.CommitTopic
	codes outcomes // of the partitions in known
	held  int64    // bytes, until the request is answered

	c      *call
	finder finder
	byID   bool            // topics are named by id
	topic  *metadata.Topic // the one that was added last
	code   int16           // why there is no such topic; 0: there is
}

func (s *Service) newCommit(c *call, byID bool) commit {
	return commit{c: c, finder: s.newFinder(c.ctx), byID: byID}
}

func (m *commit) addTopic(name string, id [16]byte, last int32) {
	topic, err := m.finder.findAtCoordinator(m.byID, name, id, last)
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

// addPartition adds one of the last topic. code is its place in the answer.
func (m *commit) addPartition(p groups.CommitPartition, code *int16) {
	m.held += elementBytes + int64(len(p.Metadata))
	if *code = m.code; m.code == 0 && m.codes.expect(m.c, m.topic, p.Partition, code) {
		last := &m.known[len(m.known)-1]
		last.Partitions = append(last.Partitions, p)
	}
}

// outcomes are the places in an answer for the codes of those partitions that package groups is
// asked about, in the order in which it answers.
type outcomes []*int16

// expect adds the place of one partition, or fills it at once if the topic has no such partition.
func (o *outcomes) expect(c *call, topic *metadata.Topic, index int32, code *int16) bool {
	if index < 0 || int(index) >= len(topic.Partitions) {
		*code = c.codeOf(partition.ErrUnknownPartition, aboutPartition(topic.Name, topic.ID, index))
		return false
	}
	*o = append(*o, code)
	return true
}

func (o outcomes) fill(c *call, a groups.CommitResponse) {
	for i := range a.Topics {
		t := &a.Topics[i]
		for _, p := range t.Partitions {
			*o[0] = c.codeOf(p.Err, aboutPartition(t.Topic, t.TopicID, p.Partition))
			o = o[1:]
		}
	}
}

// fillAll gives all of them one code.
func (o outcomes) fillAll(code int16) {
	for _, place := range o {
		*place = code
	}
}
