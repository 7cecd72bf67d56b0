package replication

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/index"
)

// SetConfigs changes configs of a topic, effective from the next append or background check. A nil
// value resets a config to its default. Pending records keep their due times.
func (m *Manager) SetConfigs(id metadata.TopicID, set map[string]*string) error {
	return m.ChangeConfigs(id, func(map[string]string) (map[string]*string, error) {
		return set, nil
	}, false)
}

// ConfigChange receives the configs that are currently set, and returns the configs to change. A
// nil value resets a config to its default. The function must not keep or modify its argument.
type ConfigChange func(now map[string]string) (map[string]*string, error)

// ChangeConfigs is like SetConfigs, but computes the change from the current configs atomically.
// With validateOnly, the change is only validated.
func (m *Manager) ChangeConfigs(
	id metadata.TopicID, change ConfigChange, validateOnly bool,
) error {
	var t *metadata.Topic
	var set map[string]*string
	isProbed, isUnused := false, false
	plan := func(image *metadata.Image) (c metadata.Command, err error) {
		if t = image.TopicByID(id); t == nil {
			return c, fmt.Errorf("%w: %s", metadata.ErrUnknownTopicID, id)
		}
		if set, err = change(t.Configs); err != nil {
			return c, err
		}
		c.SetConfigs = &metadata.SetConfigs{ID: id, Set: set}
		next, _, err := metadata.Apply(image, c)
		if err == nil {
			err = cmp.Or(m.checkChange(image, next, id),
				metadata.CheckNewConfigs(t.Configs, next.TopicByID(id).Configs))
		}
		turnsTieringOn := next.TopicByID(id).Config.Remote.IsEnabled && !t.Config.Remote.IsEnabled
		if turnsTieringOn && t.MayHaveTwin {
			c.SetConfigs.RemoteOwner = image.ClusterID() + "/" + rand.Text()
		}
		if err == nil && turnsTieringOn && !isProbed {
			err = errNeedsProbe
		}
		if err == nil && !isUnused && !t.Config.HoldsRuns && next.TopicByID(id).Config.HoldsRuns {
			err = errNeedsUnused
		}
		return c, err
	}
	onCommit := func(r metadata.Result) { m.configure(r.Topic) }
	err := m.change(validateOnly, plan, onCommit)
	if errors.Is(err, errNeedsProbe) {
		if err = m.prepareRemote(context.Background()); err == nil {
			isProbed = true
			err = m.change(validateOnly, plan, onCommit)
		}
	}
	if errors.Is(err, errNeedsUnused) {
		if err = m.checkUnused(context.Background(), t); err == nil {
			isUnused = true
			err = m.change(validateOnly, plan, onCommit)
		}
	}
	if err == nil && !validateOnly {
		warnIgnored(m, t.Name, set)
	}
	return err
}

// warnIgnored logs a warning for each config that is obsolete or belongs to another broker. Such
// configs are accepted so that tools that send them keep working.
func warnIgnored[V any](m *Manager, topic string, set map[string]V) {
	for _, name := range metadata.IgnoredConfigs(set) {
		m.o.Logger.Warn("this topic config is ignored: Kafka 4.0 removed it, or it is another broker's",
			zap.String("topic", topic), zap.String("config", name))
	}
}

// DeleteTopic deletes a topic with everything that is stored or pending in it.
func (m *Manager) DeleteTopic(id metadata.TopicID) error {
	return m.DeleteTopicContext(context.Background(), id)
}

// DeleteTopicContext is like DeleteTopic, but stops waiting for other brokers when ctx ends. The
// topic may still be deleted.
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

// closeDeleted closes partitions whose files are about to be removed.
func (m *Manager) closeDeleted(slots []slot) {
	for _, err := range m.eachSlot(slots, func(s slot) error { return s.partition.CloseDeleted() }) {
		if err == nil {
			continue
		}
		m.o.Logger.Warn("cannot close a partition of a deleted topic", zap.Error(err))
		if errors.Is(err, log.ErrFailed) {
			// A write error is fatal here too. The log's dirty bytes would never be written back, and the
			// commit journal would wait for them forever.
			m.fail(err)
		}
	}
}

// forgetTopic deletes a topic from the metadata and takes it out of service. The caller removes its
// files without holding admin, so that other topics can be created and deleted meanwhile.
func (m *Manager) forgetTopic(id metadata.TopicID) ([]slot, *metadata.Topic, error) {
	m.admin.Lock()
	defer m.admin.Unlock()
	r, err := m.propose(metadata.Command{DeleteTopic: &metadata.DeleteTopic{ID: id}})
	if err != nil {
		return nil, nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	// Change the image and the slots under one lock, so that no metrics scrape misses the topic's
	// counters.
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

// purgeDeleted finishes the purges of deleted topics that a crash interrupted.
func (m *Manager) purgeDeleted() error {
	for _, t := range m.store.Image().Deleted() {
		if err := m.purge(t); err != nil {
			return err
		}
	}
	return nil
}

// purge removes the files and index entries of a deleted topic, and then drops it from the
// metadata's list of deleted topics.
func (m *Manager) purge(t *metadata.Topic) error {
	var errs []error
	for i, meta := range t.Partitions {
		errs = append(errs,
			m.index.Purge(index.PartitionNumber(meta.Number)),
			m.o.FS.RemoveAll(m.partitionDir(t.ID, int32(i))))
	}
	errs = append(errs, m.index.Flush(), m.o.FS.SyncDir(m.o.FS.PathJoin(m.o.DataDir, datadir.Topics)))
	if err := errors.Join(errs...); err != nil {
		// Clients already see the topic as deleted. The next start retries the purge.
		m.o.Logger.Warn("cannot remove the files of a deleted topic; the next start retries",
			zap.String("topic", t.Name), zap.Error(err))
		return nil
	}
	_, err := m.propose(metadata.Command{PurgedTopic: &metadata.PurgedTopic{ID: t.ID}})
	return err
}
