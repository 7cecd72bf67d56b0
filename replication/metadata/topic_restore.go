package metadata

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// A topic that is restored into a running server goes through two states. It is incoming while its
// files are written: it reserves its name, but no lookup of topics finds it. Once published, it is
// an ordinary topic that is held until FinishTopicRestore. ../backup/intake/DESIGN.md has the
// rules.

// ErrTopicIncoming means that the name is reserved for a topic that is being restored. Such an
// error also matches ErrTopicExists.
var ErrTopicIncoming = errors.New("the topic is being restored from a backup")

// TopicRestore describes the unfinished restore of one topic.
type TopicRestore struct {
	Backup  string       `json:"backup"`      // the backup's ID
	Source  TopicID      `json:"source"`      // the topic's ID in the backup
	TakenAt clock.UnixMs `json:"taken_at_ms"` // the time of the backup's cut
	// Epoch is above every leader epoch in the restored logs, and no leader has a lower one.
	Epoch batch.LeaderEpoch `json:"epoch"`
	// ReplicationFactor is that of the Raft groups that the topic gets.
	ReplicationFactor int `json:"replication_factor"`
	// NextPartition is above the numbers of the restored partitions. BeginTopicRestore sets it.
	NextPartition PartitionNumber `json:"next_partition"`
}

// RestoredLogs describes the logs from which the initial members of a Raft group start.
type RestoredLogs struct {
	// Term is the group's first term. The logs no longer matter once AdoptTerm differs from it.
	Term int32 `json:"term"`
	// Ends has the end offsets of each partition's log and staging log.
	Ends map[PartitionNumber][2]batch.Offset `json:"ends"`
}

// BeginTopicRestore adds an incoming topic. Topic.Assignment has the brokers that get its files.
type BeginTopicRestore struct {
	Topic   CreateTopic  `json:"topic"`
	Restore TopicRestore `json:"restore"`
}

// PublishTopic turns an incoming topic into a held one.
type PublishTopic struct {
	ID TopicID `json:"id"`
	// Groups has the Raft group of each partition. It is empty on a single node.
	Groups []ReplicaGroupID `json:"groups,omitempty"`
}

// AbortTopicRestore deletes an incoming topic. Unlike DeleteTopic, it cannot delete a topic that
// was published meanwhile.
type AbortTopicRestore struct {
	ID TopicID `json:"id"`
}

// FinishTopicRestore ends the hold on a restored topic. It changes nothing if there is none.
type FinishTopicRestore struct {
	ID TopicID `json:"id"`
}

func (c *Command) restoresTopic() bool {
	return c.BeginTopicRestore != nil || c.PublishTopic != nil || c.AbortTopicRestore != nil ||
		c.FinishTopicRestore != nil
}

func applyTopicRestore(m *Image, c *Command) (*Image, Result, error) {
	switch {
	case c.BeginTopicRestore != nil:
		return applyBeginTopicRestore(m, c.BeginTopicRestore)
	case c.PublishTopic != nil:
		return applyPublishTopic(m, c.PublishTopic)
	case c.AbortTopicRestore != nil:
		return applyAbortTopicRestore(m, c.AbortTopicRestore.ID)
	default:
		return applyFinishTopicRestore(m, c.FinishTopicRestore.ID)
	}
}

func applyBeginTopicRestore(m *Image, c *BeginTopicRestore) (*Image, Result, error) {
	id := c.Topic.ID
	switch {
	case id.IsZero(), m.TopicByID(id) != nil, m.IncomingByID(id) != nil, m.IsDeleted(id):
		return m, Result{}, fmt.Errorf("the topic id %s is not free", id)
	case len(c.Topic.Groups) > 0, c.Topic.Internal, c.Restore.TakenAt <= 0:
		return m, Result{}, fmt.Errorf("the restore of topic %s is malformed", c.Topic.Name)
	}
	created, r, err := applyCreate(m, c.Topic)
	if err != nil {
		return m, Result{}, err
	}
	next, t := m.clone(), r.Topic
	t.Restore, next.nextPartition = new(c.Restore), created.nextPartition
	t.Restore.NextPartition = next.nextPartition
	for i := range t.Partitions {
		t.Partitions[i].LeaderEpoch = c.Restore.Epoch
	}
	next.incoming = append(slices.Clip(m.incoming), t)
	return next, r, nil
}

// withoutIncoming returns a copy of the image that lacks an incoming topic, and that topic.
func (m *Image) withoutIncoming(id TopicID) (*Image, *Topic, error) {
	t := m.IncomingByID(id)
	if t == nil {
		return m, nil, fmt.Errorf("%w: no topic with the id %s is being restored", ErrUnknownTopicID, id)
	}
	next := m.clone()
	next.incoming = slices.DeleteFunc(slices.Clone(m.incoming), func(o *Topic) bool { return o == t })
	return next, t, nil
}

func applyPublishTopic(m *Image, c *PublishTopic) (*Image, Result, error) {
	next, incoming, err := m.withoutIncoming(c.ID)
	if err != nil {
		return m, Result{}, err
	}
	t := *incoming
	if m.IsCluster() {
		if err := m.checkGroups(c.Groups); err != nil || len(c.Groups) != len(t.Partitions) {
			return m, Result{}, fmt.Errorf("%w: not every partition of topic %s has a replica group",
				ErrInvalidReplicaAssignment, t.Name)
		}
		t.Partitions = make([]PartitionMeta, len(c.Groups))
		for i, id := range c.Groups {
			t.Partitions[i] = PartitionMeta{Number: incoming.Partitions[i].Number, Group: id}
		}
		next.countInGroups(t.Partitions, 1)
	}
	next.put(&t)
	return next, Result{Topic: &t}, nil
}

func applyAbortTopicRestore(m *Image, id TopicID) (*Image, Result, error) {
	next, t, err := m.withoutIncoming(id)
	if err == nil {
		next.deleted = m.deleted.with(id, t)
	}
	return next, Result{Topic: t}, err
}

func applyFinishTopicRestore(m *Image, id TopicID) (*Image, Result, error) {
	old := m.TopicByID(id)
	if old == nil {
		return m, Result{}, fmt.Errorf("%w: %s", ErrUnknownTopicID, id)
	}
	t, next := *old, m.clone()
	t.Restore = nil
	next.put(&t)
	return next, Result{Topic: &t}, nil
}

// checkNotIncoming rejects the name of an incoming topic, and the names that collide with it.
func (m *Image) checkNotIncoming(name string) error {
	for _, t := range m.incoming {
		if collisionKey(t.Name) == collisionKey(name) {
			return fmt.Errorf("%w: %s: %w; wait for that, or run chronos topic restore %[2]s --abort",
				ErrTopicExists, t.Name, ErrTopicIncoming)
		}
	}
	return nil
}

// Incoming returns the topics whose files are being restored, oldest first. The partitions of such
// a topic have their brokers in Replicas, also in a cluster.
func (m *Image) Incoming() []*Topic { return m.incoming }

// IncomingByID returns the incoming topic with that ID, or nil.
func (m *Image) IncomingByID(id TopicID) *Topic {
	return m.findIncoming(func(t *Topic) bool { return t.ID == id })
}

// IncomingByName returns the incoming topic with that name, or nil.
func (m *Image) IncomingByName(name string) *Topic {
	return m.findIncoming(func(t *Topic) bool { return t.Name == name })
}

func (m *Image) findIncoming(matches func(*Topic) bool) *Topic {
	if i := slices.IndexFunc(m.incoming, matches); i >= 0 {
		return m.incoming[i]
	}
	return nil
}

// Held returns the published topics whose restore is unfinished, ordered by name.
func (m *Image) Held() []*Topic {
	return slices.SortedFunc(m.held.values(), func(a, b *Topic) int {
		return strings.Compare(a.Name, b.Name)
	})
}

// trackHold updates the table of held topics of an image that is not shared yet. t is nil if the
// topic is removed.
func (m *Image) trackHold(id TopicID, t *Topic) {
	if t != nil && t.Restore != nil {
		m.held = m.held.with(id, t)
	} else if m.held.get(id) != nil {
		m.held = m.held.without(id)
	}
}
