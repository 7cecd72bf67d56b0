package replication

import (
	"cmp"
	"context"
	"fmt"
	"maps"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// MinInSyncDefault is the default of min.insync.replicas in a cluster. The effective value is
// capped at the number of replicas, so it does not block a partition with a single replica.
const MinInSyncDefault = 2

// ConfigOf returns the effective config of a topic.
func (m *Manager) ConfigOf(t *metadata.Topic) metadata.TopicConfig {
	const name = metadata.ConfigMinInsyncReplicas
	changed, started := m.store.Image().Defaults(), m.startupDefaults()
	c := m.mergeConfig(t, changed, started)
	if m.broker != nil && cmp.Or(t.Configs[name], changed[name], started[name]) == "" {
		c.MinInsyncReplicas = MinInSyncDefault
	}
	c.RetentionWaitsForShares = c.RetentionWaitsForShares || t.WaitsByDefault()
	if t.HoldsJobs() {
		c.CleanupCompact = false // A startup default, or an earlier version, may have asked for it.
	}
	c.ScheduleEnable = c.ScheduleEnable || c.HoldsRuns // A startup default may turn it off.
	if t.Restore != nil {
		c.HeldAt = t.Restore.TakenAt
	}
	c.Remote.Generation = t.RemoteGeneration
	if c.Remote.IsEnabled {
		c.Remote.Area = metadata.RemoteArea(m.store.Image().ClusterID(), t)
		c.CleanupCompact = false // A startup default may ask for it.
	}
	return c
}

// startupDefaults returns Options.TopicDefaults, on top of those that a restore has inherited. The
// caller must not change the result.
func (m *Manager) startupDefaults() map[string]string {
	inherited := m.store.Image().InheritedDefaults()
	if len(inherited) == 0 {
		return m.o.TopicDefaults
	}
	merged := maps.Clone(inherited)
	maps.Copy(merged, m.o.TopicDefaults)
	return merged
}

// mergeConfig merges the topic's own configs, the dynamic defaults in changed, and the startup
// defaults, in that order of precedence. If the result is inconsistent, it omits the interdependent
// startup defaults.
func (m *Manager) mergeConfig(
	t *metadata.Topic, changed, started map[string]string,
) metadata.TopicConfig {
	if len(changed)+len(started) == 0 {
		return t.Config
	}
	c, err := t.EffectiveConfig(changed, started)
	if err == nil {
		return c
	}
	m.o.Logger.Warn("the server's startup defaults conflict with a topic's config; ignoring them "+
		"for this topic", zap.String("topic", t.Name), zap.Error(err),
		zap.Strings("defaults", metadata.InterdependentConfigs))
	if c, err = t.EffectiveConfig(changed, m.independentDefaults()); err != nil {
		return t.Config // The topic's own config is always valid.
	}
	return c
}

// independentDefaults returns the startup defaults that cannot conflict with another config.
func (m *Manager) independentDefaults() map[string]string {
	started := maps.Clone(m.startupDefaults())
	for _, name := range metadata.InterdependentConfigs {
		delete(started, name)
	}
	return started
}

// checkChange rejects a change that makes a topic's effective config inconsistent. If the topic
// already conflicted with the startup defaults, the check omits them, as mergeConfig does.
func (m *Manager) checkChange(before, next *metadata.Image, id metadata.TopicID) error {
	t := next.TopicByID(id)
	c, err := t.EffectiveConfig(next.Defaults(), m.startupDefaults())
	old := before.TopicByID(id)
	was, wasErr := old.EffectiveConfig(before.Defaults(), m.startupDefaults())
	if err != nil && wasErr != nil {
		c, err = t.EffectiveConfig(next.Defaults(), m.independentDefaults())
	}
	if err == nil && old.CheckJobs(&was) == nil { // ConfigOf overrides an earlier compaction.
		err = t.CheckJobs(&c)
	}
	return cmp.Or(err, c.CheckRemote(), t.CheckRuns(&c, old))
}

// BrokerChange is an atomic change of dynamic broker configs.
type BrokerChange struct {
	// Defaults changes the default configs of all topics. It may be nil.
	Defaults ConfigChange
	// Configs changes the metadata.BrokerConfigDefs of Node, which may be metadata.AllBrokers. It may
	// be nil.
	Configs ConfigChange
	Node    int32
}

// ChangeBroker durably changes dynamic broker configs. New topic defaults apply from the next
// append or background check, and are rejected if they conflict with a topic's own configs. With
// validateOnly, the change is only validated.
func (m *Manager) ChangeBroker(change BrokerChange, validateOnly bool) error {
	plan := func(image *metadata.Image) ([]metadata.Command, error) {
		defaults, err := m.planDefaults(image, change.Defaults)
		if err != nil {
			return nil, err
		}
		configs, err := planBrokerConfigs(image, change)
		return append(defaults, configs...), err
	}
	if m.broker != nil {
		return m.changeCluster(context.Background(), validateOnly, plan)
	}
	m.admin.Lock()
	defer m.admin.Unlock()
	commands, err := plan(m.store.Image())
	if err != nil || validateOnly || len(commands) == 0 {
		return err
	}
	if _, err := m.proposeAll(commands); err != nil { // plan has ruled out a rejection.
		return err
	}
	for _, t := range m.store.Image().Topics() {
		m.configure(t)
	}
	m.image.Store(m.store.Image())
	return nil
}

func (m *Manager) planDefaults(
	image *metadata.Image, change ConfigChange,
) ([]metadata.Command, error) {
	if change == nil {
		return nil, nil
	}
	set, err := change(image.Defaults())
	if err != nil {
		return nil, err
	}
	c := metadata.Command{SetDefaults: &metadata.SetDefaults{Set: set}}
	next, _, err := metadata.Apply(image, c)
	if err == nil {
		err = metadata.CheckNewConfigs(image.Defaults(), next.Defaults())
	}
	if err != nil {
		return nil, err
	}
	for _, t := range next.Topics() {
		if err := m.checkChange(image, next, t.ID); err != nil {
			return nil, fmt.Errorf("topic %s: %w", t.Name, err)
		}
	}
	return []metadata.Command{c}, nil
}

// planBrokerConfigs returns no command if nothing changes. Kafka's reassignment tool always deletes
// the throttles when it finishes.
func planBrokerConfigs(image *metadata.Image, change BrokerChange) ([]metadata.Command, error) {
	if change.Configs == nil {
		return nil, nil
	}
	current := image.BrokerConfigs(change.Node)
	set, err := change.Configs(current)
	if err != nil {
		return nil, err
	}
	c := metadata.Command{SetBrokerConfigs: &metadata.SetBrokerConfigs{Node: change.Node, Set: set}}
	next, _, err := metadata.Apply(image, c)
	if err != nil || maps.Equal(next.BrokerConfigs(change.Node), current) {
		return nil, err
	}
	return []metadata.Command{c}, nil
}

// configure applies a topic's effective config to its partitions.
func (m *Manager) configure(t *metadata.Topic) {
	c := m.ConfigOf(t)
	for i := range t.Partitions {
		if p, err := m.Partition(t.ID, int32(i)); err == nil {
			p.SetConfig(c)
		}
	}
}
