package topicrestore

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/coordinators"
	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/backup/intake"
	"github.com/chronosdb/chronosdb/replication/backup/restore"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/objectstore"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// source is one topic of a backup.
type source struct {
	manifest *backup.Manifest
	image    *metadata.Image
	topic    *metadata.Topic
	reader   restore.Reader
	// epoch is the first leader epoch after the restore.
	epoch batch.LeaderEpoch
	// committing is nil until isCommitting has read the transactions' states.
	committing map[batch.ProducerID]bool
}

func newSource(m *backup.Manifest, s objectstore.Store, topic string) (*source, error) {
	image, _, err := metadata.DecodeBackup(m.Metadata, m.TopicDefaults)
	if err != nil {
		return nil, fmt.Errorf("read the metadata of backup %s: %w", m.ID, err)
	}
	src := &source{
		manifest: m, image: image, topic: image.Topic(topic), reader: restore.NewReader(m, s),
	}
	if metadata.IsReservedTopic(topic) {
		return nil, fmt.Errorf("%s is internal; the positions of groups come back with each topic", topic)
	} else if src.topic == nil {
		return nil, fmt.Errorf("backup %s: %w", m.ID, restore.UnknownTopicError(image, topic))
	}
	src.epoch, err = restore.FirstEpoch(m, image)
	if err != nil {
		return nil, fmt.Errorf("restore backup %s: %w", m.ID, err)
	}
	return src, src.checkWhole(topic, "")
}

// checkWhole fails if the backup lacks partitions of a topic. orElse is another remedy.
func (s *source) checkWhole(topic, orElse string) error {
	missing := s.manifest.Missing(topic)
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("backup %s is partial, and lacks %s; choose a complete one with --backup%s",
		s.manifest.ID, strings.Join(missing[:min(len(missing), 3)], ", "), orElse)
}

// partitionsOf returns the partitions of a topic, by index.
func (s *source) partitionsOf(topic string) []backup.Partition {
	all := s.manifest.Partitions
	find := func(name string) int {
		i, _ := slices.BinarySearchFunc(all, name, func(p backup.Partition, name string) int {
			return strings.Compare(p.Topic, name)
		})
		return i
	}
	return all[find(topic):find(topic+"\x00")]
}

// bytesBelow returns the size of a log's chunks that end at or before an offset.
func bytesBelow(l *backup.Log, end batch.Offset) (bytes int64) {
	for _, c := range l.Chunks {
		if c.End <= end {
			bytes += c.Bytes
		}
	}
	return bytes
}

// spec describes the topic to a server that is to restore it under a name.
func (s *source) spec(name string) intake.Spec {
	spec := intake.Spec{
		Topic: name, Backup: s.manifest.ID, Source: s.topic.ID, TakenAt: s.manifest.TakenAt,
		Epoch: s.epoch, ReplicationFactor: topology.ReplicationFactorOf(s.image, s.topic),
		Configs: s.topic.Configs, Defaults: map[string]string{}, Level: s.image.RestoredLevel(),
	}
	maps.Copy(spec.Defaults, s.manifest.TopicDefaults)
	maps.Copy(spec.Defaults, s.image.Defaults())
	for _, p := range s.partitionsOf(s.topic.Name) {
		var bytes int64
		for kind := range p.Logs {
			bytes += bytesBelow(&p.Logs[kind], p.Logs[kind].End)
		}
		spec.PartitionBytes = append(spec.PartitionBytes, bytes)
	}
	return spec
}

// eachBatch passes the batches of a log to use, from an offset on. They are valid during the call.
func (s *source) eachBatch(
	ctx context.Context, l *backup.Log, from batch.Offset, use func(batch.Batch) error,
) error {
	return s.reader.Each(ctx, l, max(from, l.Start), func(rest []byte) (err error) {
		for len(rest) > 0 && err == nil {
			var b batch.Batch
			if b, rest, err = batch.Next(rest); err == nil {
				err = use(b)
			}
		}
		return err
	})
}

// isCommitting reports whether the coordinator had decided to commit a producer's open transaction.
// The producer may have been told that it has succeeded.
func (s *source) isCommitting(ctx context.Context, id batch.ProducerID) (bool, error) {
	if s.committing != nil {
		return s.committing[id], nil
	}
	if err := s.checkWhole(coordinators.TransactionsTopic, ""); err != nil {
		return false, err
	}
	committing := map[batch.ProducerID]bool{}
	for _, p := range s.partitionsOf(coordinators.TransactionsTopic) {
		var r txn.CommitReader
		if err := s.eachBatch(ctx, &p.Logs[progress.PartitionLog], 0, func(b batch.Batch) error {
			return coordinators.ReadTransactionsBatch(b, &r)
		}); err != nil {
			return false, fmt.Errorf("read the transactions in %s: %w", p.Name(), err)
		}
		for _, id := range r.Committing() {
			committing[id] = true
		}
	}
	s.committing = committing
	return committing[id], nil
}

// positions returns the position of every group in the topic, without a topic ID.
func (s *source) positions(ctx context.Context) (all []httpapi.RestoredPosition, _ error) {
	if err := s.checkWhole(coordinators.OffsetsTopic, ", or add --no-groups"); err != nil {
		return nil, err
	}
	partitions := s.partitionsOf(s.topic.Name)
	for _, shard := range s.partitionsOf(coordinators.OffsetsTopic) {
		found, err := s.positionsIn(ctx, &shard.Logs[progress.PartitionLog])
		if err != nil {
			return nil, fmt.Errorf("read the groups in %s: %w", shard.Name(), err)
		}
		for _, p := range found {
			p.Offsets = slices.DeleteFunc(p.Offsets, func(o groups.SavedOffset) bool {
				return o.Partition < 0 || int(o.Partition) >= len(partitions)
			})
			for i := range p.Offsets {
				o := &p.Offsets[i]
				o.Offset = s.image.ResumeOffset(s.topic.Name, o.Partition, o.Offset, o.CommittedAt)
			}
			p.AddOrigin(deadletter.Origin{
				Topic: s.topic.Name, TopicID: deadletter.TopicID(s.topic.ID), Until: s.manifest.TakenAt,
			})
			r := httpapi.RestoredPosition{Position: p}
			if g := s.image.Group(string(p.Group)); g != nil {
				r.Configs = g.Configs
			}
			all = append(all, r)
		}
	}
	return all, nil
}

func (s *source) positionsIn(ctx context.Context, l *backup.Log) ([]groups.Position, error) {
	r := groups.NewPositionReader(s.topic.Name, groups.TopicID(s.topic.ID))
	if err := s.eachBatch(ctx, l, 0, func(b batch.Batch) error {
		return coordinators.ReadOffsetsBatch(b, r)
	}); err != nil {
		return nil, err
	}
	for _, id := range r.OpenProducers() {
		isCommitting, err := s.isCommitting(ctx, id)
		if err == nil {
			err = r.Add(&groups.Entry{Marker: &groups.Marker{ProducerID: id, Commit: isCommitting}})
		}
		if err != nil {
			return nil, err
		}
	}
	return r.Positions(), nil
}
