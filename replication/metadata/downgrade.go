package metadata

import (
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"
)

// storedLevels has the feature levels that a version needs to read the snapshot of a single node,
// and the commands that follow it.
type storedLevels struct{ snapshot, commands int }

func (l *storedLevels) add(commands ...Command) {
	l.commands = max(l.commands, FeatureOf(commands).Level)
}

// needsSnapshot reports whether the snapshot admits a version that would skip a command, as those
// before 0.5.0 do, or keeps out one that could read the image.
func (l *storedLevels) needsSnapshot(image *Image) bool {
	return l.commands > l.snapshot || l.snapshot > 0 && image.neededLevel(l.snapshot) < l.snapshot
}

// markOf returns the mark of a single node with a stated level. The lower levels are stated only
// while a setting needs them.
func markOf(level int) int {
	if level < Release050Level {
		return 0
	}
	return level
}

// DataLevel returns the feature level that a reader of the logs needs, or 0 if version 0.4.0 can
// read them.
func (m *Image) DataLevel() int { return markOf(min(max(m.mark, m.level), logsLevel)) }

// WithMarkOf returns a copy of the image that has the mark of a later image.
func (m *Image) WithMarkOf(later *Image) *Image {
	next := m.clone()
	next.mark = later.mark
	return next
}

// Mark makes the versions below a feature level refuse a single node from now on. The snapshot
// keeps them out, so it comes first. The command keeps the mark if the snapshot is lost or
// outdated. The image has the mark only once both are durable.
func (s *Store) Mark(level int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.failed != nil || s.Image().mark >= level {
		return s.mu.failed
	}
	c := Command{RaiseLevel: &RaiseLevel{Level: level}}
	image, _, err := Apply(s.Image(), c)
	if err != nil {
		return err
	}
	data, err := encodeImage(image, s.mu.applied)
	if err == nil {
		err = s.writeSnapshotLocked(data, s.mu.applied)
	}
	if err == nil {
		err = s.writeLocked([]Command{c})
	}
	if err != nil {
		return err
	}
	s.image.Store(image)
	s.mu.applied = s.mu.log.End()
	s.mu.levels = storedLevels{snapshot: image.NeededLevel()}
	s.o.Logger.Info("this data directory and its later backups now need a server with a higher "+
		"feature level", zap.Int("feature_level", level))
	return nil
}

// statedLevel returns the feature level in the image's snapshot. A single node has none, but states
// one so that an older version refuses to start, instead of dropping what it does not know.
func (m *Image) statedLevel() int {
	level := max(m.level, m.mark)
	if m.hasSecurity() {
		level = max(level, FeatureSecurity.Level)
	}
	if len(m.brokerConfigs) > 0 {
		level = max(level, FeatureThrottle.Level)
	}
	if m.restore != nil {
		level = max(level, FeatureRestore.Level)
	}
	if m.topicRestores() > 0 {
		level = max(level, FeatureTopicRestore.Level)
	}
	if m.HasUserLimits() {
		level = max(level, FeatureUserLimits.Level)
	}
	// A version that does not know an inherited default would start, and ignore all topic defaults.
	for name, text := range m.inheritedDefaults {
		level = max(level, markOf(configFeature(ConfigDefs, name, text).Level))
	}
	return level
}

// NeededLevel returns the feature level of the oldest version that opens the image's snapshot.
// Every version refuses a snapshot with a config that it does not know.
func (m *Image) NeededLevel() int { return m.neededLevel(FeatureLevel) }

// neededLevel is NeededLevel with a search of the configs that ends at the level enough.
func (m *Image) neededLevel(enough int) int {
	level := m.statedLevel()
	for c := range m.eachConfig {
		if level = max(level, c.level); level >= enough {
			break
		}
	}
	return level
}

// storedConfig is a config that is set.
type storedConfig struct {
	// remedy is the format of the command that deletes it. It takes owner and name.
	remedy, owner, name string
	level               int
}

func (m *Image) eachConfig(yield func(storedConfig) bool) {
	each := func(remedy, owner string, defs []ConfigDef, set map[string]string) bool {
		for name, text := range set {
			if !yield(storedConfig{remedy, owner, name, configFeature(defs, name, text).Level}) {
				return false
			}
		}
		return true
	}
	for _, g := range m.groups {
		if !each("chronos share config %q --default %s", g.ID, GroupConfigDefs, g.Configs) {
			return
		}
	}
	for t := range m.EachTopic() {
		if !each("chronos topic alter %s --default %s", t.Name, ConfigDefsFor(t.Configs), t.Configs) {
			return
		}
	}
	each("%s --delete-config %s", alterDefaults, ConfigDefsFor(m.defaults), m.defaults)
}

const alterDefaults = "kafka-configs --alter --entity-type brokers --entity-default"

// DowngradeObstacles describes what version 0.3.0 would refuse or lose of a single node's image.
func (m *Image) DowngradeObstacles() (all []string) {
	for c := range m.eachConfig {
		if c.level >= Release040Level {
			all = append(all, "a config is newer; run: "+fmt.Sprintf(c.remedy, c.owner, c.name))
		}
	}
	for name, text := range m.inheritedDefaults {
		_, isStored := m.defaults[name]
		if !isStored && configFeature(ConfigDefs, name, text).Level < Release040Level {
			all = append(all, fmt.Sprintf("a restore has inherited a default; run: %s --add-config "+
				"'%s=[%s]'", alterDefaults, name, text))
		}
	}
	if m.mark > 0 {
		all = append(all, "the node has feature level 5, for cancelled, replaced or dead jobs with a "+
			"schedule ID; that cannot be undone, and version 0.4.0 refuses it too")
	}
	if m.HasUserLimits() {
		all = append(all, "a user has a limit on partitions, sessions or memory; delete that quota")
	}
	if m.topicRestores() > 0 {
		all = append(all, "a topic is being restored; finish or abort that")
	}
	if len(m.truncations) > 0 {
		all = append(all, "the node was restored after a loss of records, so consumers could skip new ones")
	}
	slices.Sort(all)
	return all
}

// CheckUntiered returns an error for each topic whose tiering configs version 0.3.0 would refuse.
func (m *Image) CheckUntiered() error {
	var all []error
	for _, t := range m.Topics() {
		if t.Config.Remote.IsEnabled {
			all = append(all, fmt.Errorf("topic %s is tiered; to turn that off and delete its remote "+
				"records, start the server and run: chronos topic alter %[1]s --config %s=false --config %s=true",
				t.Name, ConfigRemoteStorageEnable, ConfigRemoteDelete))
		}
		if _, ok := t.Configs[ConfigRemoteTakeover]; ok {
			all = append(all, fmt.Errorf("topic %s has a config of tiered storage; start the server and "+
				"run: chronos topic alter %[1]s --default %s", t.Name, ConfigRemoteTakeover))
		}
	}
	return errors.Join(all...)
}

// Condense replaces the commands of a stopped single node by a snapshot, because a version before
// 0.5.0 skips the commands that it rejects. The versions below the given feature level refuse it.
func Condense(o StoreOptions, level int) (err error) {
	dir := o.FS.PathJoin(o.Dir, LogName)
	if names, err := o.FS.List(dir); err != nil || len(names) == 0 { // OpenStore would create it.
		return errors.Join(err, fmt.Errorf("the metadata log %s is missing; put it back", dir))
	}
	s, err := OpenStore(o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.applied < s.mu.snapshotEnd {
		return fmt.Errorf("the metadata log %s is older than its snapshot; put the newer one back", dir)
	}
	data, err := encodeAtLevel(s.Image(), s.mu.applied, max(level, s.Image().statedLevel()))
	if err != nil {
		return err
	}
	return s.replaceCommandsLocked(data, s.mu.applied)
}
