package replication

import (
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/index"
)

// SetConfigs changes configs of a topic, from the next append or check on. A nil value returns a
// config to its default. What is pending already keeps the due time that it was accepted with.
func (m *Manager) SetConfigs(id metadata.TopicID, set map[string]*string) error {
	return m.ChangeConfigs(id, func(map[string]string) (map[string]*string, error) {
		return set, nil
	}, false)
}

// ConfigChange says, from the configs that a topic sets, which of them to set to what; a nil value
// returns one to its default. It must not keep or change the map.
type ConfigChange func(now map[string]string) (map[string]*string, error)

// ChangeConfigs is SetConfigs with a change that depends on what is set, which nobody else changes
// meanwhile. With validateOnly it says what would happen and changes nothing.
func (m *Manager) ChangeConfigs(
	id metadata.TopicID, change ConfigChange, validateOnly bool,
) error {
	var t *metadata.Topic
	var set map[string]*string
	err := m.change(validateOnly, func(image *metadata.Image) (c metadata.Command, err error) {
		if t = image.TopicByID(id); t == nil {
			return c, fmt.Errorf("%w: %s", metadata.ErrUnknownTopicID, id)
		}
		if set, err = change(t.Configs); err != nil {
			return c, err
		}
		c.SetConfigs = &metadata.SetConfigs{ID: id, Set: set}
		next, _, err := metadata.Apply(image, c)
		if err == nil {
			err = m.checkChange(image, next, id)
		}
		return c, err
	}, func(r metadata.Result) { m.configure(r.Topic) })
	if err == nil && !validateOnly {
		warnIgnored(m, t.Name, set)
	}
	return err
}

// warnIgnored tells the operator of configs that have no meaning any more. They are accepted, so
// that tools which still send them go on working.
func warnIgnored[V any](m *Manager, topic string, set map[string]V) {
	for _, name := range metadata.IgnoredConfigs(set) {
		m.o.Logger.Warn("this topic config was removed in Kafka 4.0 and is ignored",
			zap.String("topic", topic), zap.String("config", name))
	}
}

// DeleteTopic deletes a topic with everything that is stored or pending in it.
func (m *Manager) DeleteTopic(id metadata.TopicID) error {
	return m.DeleteTopicContext(context.Background(), id)
}

// DeleteTopicContext is DeleteTopic whose wait for other brokers ends with ctx. The topic may be
// deleted all the same.
func (m *Manager) DeleteTopicContext(ctx context.Context, id metadata.TopicID) error {
	if m.broker != nil {
		return m.changeCluster(ctx, false, func(image *metadata.Image) ([]metadata.Command, error) {
			c := metadata.Command{DeleteTopic: &metadata.DeleteTopic{ID: id}}
			_, _, err := metadata.Apply(image, c)
			return []metadata.Command{c}, err
		})
	}
	slots, t, err := m.forgetTopic(id)
	if err != nil {
		return err
	}
	m.closeDeleted(slots)
	return m.purge(t)
}

// closeDeleted closes partitions whose files are about to go.
func (m *Manager) closeDeleted(slots []slot) {
	for _, err := range m.eachSlot(slots, func(s slot) error { return s.partition.CloseDeleted() }) {
		if err == nil {
			continue
		}
		m.o.Logger.Warn("close partition of a deleted topic", zap.Error(err))
		if errors.Is(err, log.ErrFailed) {
			// A write error like any other. Also, nobody would drain the log any more, and the commit
			// journal would wait for it.
			m.fail(err)
		}
	}
}

// forgetTopic takes a topic out of the metadata and out of service. What remains on disk is the
// caller's: others may create and delete topics meanwhile.
func (m *Manager) forgetTopic(id metadata.TopicID) ([]slot, *metadata.Topic, error) {
	m.admin.Lock()
	defer m.admin.Unlock()
	r, err := m.propose(metadata.Command{DeleteTopic: &metadata.DeleteTopic{ID: id}})
	if err != nil {
		return nil, nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	// Together, so that no scrape in between misses what the topic has counted.
	m.image.Store(m.store.Image())
	return m.forgetLocked(id), r.Topic, nil
}

// forgetLocked takes the slots of a topic out of service, and returns them.
func (m *Manager) forgetLocked(id metadata.TopicID) []slot {
	slots := m.mu.slots[id]
	delete(m.mu.slots, id)
	for _, s := range slots {
		if s.isServed() {
			m.mu.retired.retire(id, s.partition)
		}
	}
	m.mu.retired.forget(id)
	return slots
}

// purgeDeleted removes what deleted topics have left on disk when a crash came before a purge was
// done.
func (m *Manager) purgeDeleted() error {
	for _, t := range m.store.Image().Deleted() {
		if err := m.purge(t); err != nil {
			return err
		}
	}
	return nil
}

// purge removes what a deleted topic has left on disk, and then forgets it.
func (m *Manager) purge(t *metadata.Topic) error {
	var errs []error
	for i, meta := range t.Partitions {
		errs = append(errs,
			m.index.Purge(index.PartitionNumber(meta.Number)),
			m.o.FS.RemoveAll(m.partitionDir(t.ID, int32(i))))
	}
	errs = append(errs, m.index.Flush(), m.o.FS.SyncDir(m.o.FS.PathJoin(m.o.DataDir, datadir.Topics)))
	if err := errors.Join(errs...); err != nil {
		// The topic is gone for clients all the same; the next start tries again.
		m.o.Logger.Warn("files of a deleted topic remain",
			zap.String("topic", t.Name), zap.Error(err))
		return nil
	}
	_, err := m.propose(metadata.Command{PurgedTopic: &metadata.PurgedTopic{ID: t.ID}})
	return err
}

// sweepStrays removes the empty folders that a crash left between making them and the command that
// creates their topic. A folder with something in it is never removed unless a topic was deleted.
func (m *Manager) sweepStrays() error {
	dir := m.o.FS.PathJoin(m.o.DataDir, datadir.Topics)
	names, err := m.o.FS.List(dir)
	if err != nil {
		return fmt.Errorf("list %s: %w", dir, err)
	}
	known := map[string]bool{}
	for _, t := range m.store.Image().Topics() {
		for i := range t.Partitions {
			known[m.partitionDir(t.ID, int32(i))] = true
		}
	}
	for _, name := range names {
		path := m.o.FS.PathJoin(dir, name)
		if known[path] {
			continue
		}
		if err := m.o.FS.Remove(path); err != nil {
			m.o.Logger.Warn("this folder belongs to no topic and is left alone",
				zap.String("folder", path), zap.Error(err))
		}
	}
	return nil
}
