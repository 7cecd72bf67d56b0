package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// LetterRetention is how long a new dead-letter topic keeps the letters of jobs that are no longer
// dead, whether the server or a queue's creation makes it.
const LetterRetention = 30 * 24 * time.Hour

// This file finds, creates and measures the dead-letter topics.

// DeadLetterTopic returns the topic of a group's dead letters, or "" if it has none. An automatic
// topic counts once it exists.
func (n *Node) DeadLetterTopic(group string) string {
	image := n.o.Replicas.Image()
	name, isAutomatic := image.DeadLetterTopic(group, n.o.Limits.DeadLetterPrefix)
	if isAutomatic && image.Topic(name) == nil {
		return ""
	}
	return name
}

// letterTarget is a result of metadata.Image.DeadLetterTopic, which is too slow for each request.
type letterTarget struct {
	version      metadata.Version
	group, topic string
	isAutomatic  bool
}

func (l *leaderLog) letterTarget(group string) *letterTarget {
	image := l.n.o.Replicas.Image()
	t := l.target.Load()
	if t == nil || t.version != image.Version() || t.group != group {
		t = &letterTarget{version: image.Version(), group: group}
		t.topic, t.isAutomatic = image.DeadLetterTopic(group, l.n.o.Limits.DeadLetterPrefix)
		l.target.Store(t)
	}
	return t
}

// WriteDeadLetters implements dispatch.Host.
func (h host) WriteDeadLetters(
	ctx context.Context, s *dispatch.Settings, worker string, about share.Partition, b batch.Batch,
) error {
	topic, err := h.ensureLetterTopic(ctx, s, worker)
	if err != nil {
		return err
	}
	to := KeyOf(topic, about.Index%int32(len(topic.Partitions)))
	_, err = appendCall.AtLeader(ctx, h.Node, to,
		&appendRequest{To: to, Batch: b, IsDeadLetters: true})
	return err
}

// ensureLetterTopic returns the dead-letter topic. If it has to create it, the partition counts
// toward the limit of the principal worker.
func (n *Node) ensureLetterTopic(
	ctx context.Context, s *dispatch.Settings, worker string,
) (*metadata.Topic, error) {
	name := s.DeadLetterTopic
	if topic := n.o.Replicas.Image().Topic(name); topic != nil {
		return topic, nil
	}
	if !n.o.CreatesTopics && !s.IsAutomatic {
		return nil, fmt.Errorf("%w: %s; create it with %s=true", metadata.ErrUnknownTopic, name,
			metadata.ConfigDeadLetterQueue)
	}
	if worker == "" && n.o.Replicas.Image().HasUserLimits() {
		return nil, fmt.Errorf("%w: %s; start a worker of the group, toward whose limit the topic counts",
			metadata.ErrUnknownTopic, name)
	}
	created := n.o.Replicas.CreateTopicsContext(ctx, []replication.TopicSpec{{
		Name: name, Partitions: 1, ReplicationFactor: -1, Creator: worker,
		Configs: map[string]string{
			metadata.ConfigDeadLetterQueue: "true", metadata.ConfigCleanupPolicy: "delete",
			metadata.ConfigRetentionMs:    fmt.Sprint(LetterRetention.Milliseconds()),
			metadata.ConfigRetentionBytes: "-1",
		},
	}}, false)[0]
	if created.Err == nil {
		n.o.Logger.Info("topic created", zap.String("topic", name))
	}
	if topic := n.o.Replicas.Image().Topic(name); errors.Is(created.Err, metadata.ErrTopicExists) &&
		topic != nil {
		return topic, nil
	}
	return created.Topic, created.Err
}

// LetterSpace is the disk space of a dead-letter topic on one broker.
type LetterSpace struct {
	Topic  string
	Groups string // describes the first few groups that write to it; may be empty
	Bytes  int64
}

// LargestLetterTopics returns the few largest dead-letter topics that take at least bytesMin here.
func (n *Node) LargestLetterTopics(bytesMin int64) (all []LetterSpace) {
	image := n.o.Replicas.Image()
	for t := range image.EachTopic() {
		s := LetterSpace{Topic: t.Name}
		for i := 0; i < len(t.Partitions) && t.Config.AcceptsDeadLetters; i++ {
			if p, err := n.o.Replicas.Partition(t.ID, int32(i)); err == nil {
				s.Bytes += p.DiskBytes()
			}
		}
		if s.Bytes >= max(bytesMin, 1) {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b LetterSpace) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), strings.Compare(a.Topic, b.Topic))
	})
	all = all[:min(len(all), examplesMax)]
	for i := range all {
		all[i].Groups = n.writersOf(image, all[i].Topic)
	}
	return all
}

// writersOf describes the groups that name a dead-letter topic, or else the one that it is named
// after.
func (n *Node) writersOf(image *metadata.Image, topic string) string {
	var writers finding
	for _, g := range image.Groups() {
		if name, _ := g.Share.NamedDeadLetterTopic(); name == topic {
			writers.add(groupText(g.ID))
		}
	}
	group := strings.TrimPrefix(topic, n.o.Limits.DeadLetterPrefix)
	if writers.Count == 0 && n.DeadLetterTopic(group) == topic {
		writers.add(groupText(group))
	}
	return writers.text()
}
