package replication

import (
	"cmp"
	"fmt"
	"maps"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// MinInSyncDefault is min.insync.replicas in a cluster where nobody has set it. A partition needs
// no more replicas than it has, so one with a single copy is not held up by it.
const MinInSyncDefault = 2

// configOf returns the configs that are in force for a topic.
func (m *Manager) configOf(t *metadata.Topic) metadata.TopicConfig {
	const name = metadata.ConfigMinInsyncReplicas
	changed := m.store.Image().Defaults()
	c := m.chosenConfig(t, changed)
	if m.broker != nil && cmp.Or(t.Configs[name], changed[name], m.o.TopicDefaults[name]) == "" {
		c.MinInsyncReplicas = MinInSyncDefault
	}
	return c
}

// chosenConfig returns a topic's own configs, what was changed for all topics, and what the server
// was started with, in this order. Where the server was started with something that does not go
// with the others, that is left out.
func (m *Manager) chosenConfig(t *metadata.Topic, changed map[string]string) metadata.TopicConfig {
	if len(changed)+len(m.o.TopicDefaults) == 0 {
		return t.Config
	}
	c, err := t.ConfigUnder(changed, m.o.TopicDefaults)
	if err == nil {
		return c
	}
	m.o.Logger.Warn("defaults that the server was started with do not go with what a topic has; it"+
		" does without them", zap.String("topic", t.Name), zap.Error(err),
		zap.Strings("defaults", metadata.MatchedConfigs))
	if c, err = t.ConfigUnder(changed, m.startedWithoutMatched()); err != nil {
		return t.Config // Nothing else is left that could be wrong.
	}
	return c
}

// startedWithoutMatched are the defaults that go with whatever a topic has.
func (m *Manager) startedWithoutMatched() map[string]string {
	started := maps.Clone(m.o.TopicDefaults)
	for _, name := range metadata.MatchedConfigs {
		delete(started, name)
	}
	return started
}

// checkChange refuses configs that do not go together, unless the topic's did not before: it does
// without those that the server was started with then.
func (m *Manager) checkChange(before, next *metadata.Image, id metadata.TopicID) error {
	t := next.TopicByID(id)
	_, err := t.ConfigUnder(next.Defaults(), m.o.TopicDefaults)
	if err == nil {
		return nil
	}
	if _, was := before.TopicByID(id).ConfigUnder(before.Defaults(), m.o.TopicDefaults); was != nil {
		_, err = t.ConfigUnder(next.Defaults(), m.startedWithoutMatched())
	}
	return err
}

// ChangeDefaults changes configs that topics have which do not set them, durably, and from the next
// append or check on. A change that would not go with what a topic sets is refused. With
// validateOnly it says what would happen and changes nothing.
func (m *Manager) ChangeDefaults(change ConfigChange, validateOnly bool) error {
	return m.change(validateOnly, func(image *metadata.Image) (metadata.Command, error) {
		set, err := change(image.Defaults())
		c := metadata.Command{SetDefaults: &metadata.SetDefaults{Set: set}}
		if err != nil {
			return c, err
		}
		next, _, err := metadata.Apply(image, c)
		if err != nil {
			return c, err
		}
		for _, t := range next.Topics() {
			if err := m.checkChange(image, next, t.ID); err != nil {
				return c, fmt.Errorf("topic %s: %w", t.Name, err)
			}
		}
		return c, nil
	}, func(metadata.Result) {
		for _, t := range m.store.Image().Topics() {
			m.configure(t)
		}
	})
}

// configure brings the configs of a topic into force.
func (m *Manager) configure(t *metadata.Topic) {
	c := m.configOf(t)
	for i := range t.Partitions {
		if p, err := m.Partition(t.ID, int32(i)); err == nil {
			p.SetConfig(c)
		}
	}
}
