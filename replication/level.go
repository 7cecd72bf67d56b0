package replication

import (
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file decides which feature level a single node may use. Its mark says what it has used. See
// "Metadata" in DESIGN.md.

// oldLevelRow names the inventory's row with the last start that has kept level 4. The metadata
// cannot hold that, because version 0.4.0 would refuse or drop it.
const oldLevelRow = "level:4"

// Level returns the feature level of the cluster or the single node. The levels above 5 have only
// settings, so a node of level 5 has them all.
func (m *Manager) Level() int {
	switch {
	case m.broker != nil:
		return m.Image().Level()
	case m.keepsOldLevel.Load() && m.DataLevel() == 0:
		return metadata.Release040Level
	}
	return metadata.FeatureLevel
}

// DataLevel is metadata.Image.DataLevel for the latest metadata.
func (m *Manager) DataLevel() int { return m.store.Image().DataLevel() }

// UpgradeNode raises the level of a single node for good, and returns the previous one.
func (m *Manager) UpgradeNode(validateOnly bool) (from int, err error) {
	from = m.Level()
	if from < metadata.FeatureLevel && !validateOnly {
		_, err = m.Enable(metadata.FeatureCutoffs)
	}
	return from, err
}

// chooseLevel keeps a node of version 0.4.0 or earlier at level 4. It must run before the inventory
// learns of this start.
func (m *Manager) chooseLevel() {
	image, kept := m.store.Image(), m.inventory.Number(oldLevelRow)
	defaults := metadata.Command{CreateTopic: &metadata.CreateTopic{Configs: m.startupDefaults()}}
	needed := max(image.NeededLevel(), metadata.FeatureOf([]metadata.Command{defaults}).Level)
	// Only the versions from 0.5.0 on note their starts.
	hasRunHigher := m.inventory.Number(datadir.StartsRow) > kept
	isNew := kept == 0 && (image.Partitions() == 0 || image.Restore() != nil)
	if m.broker != nil || isNew || hasRunHigher || needed > metadata.Release040Level {
		m.inventory.Set(oldLevelRow)
		return
	}
	m.keepsOldLevel.Store(true)
	m.inventory.Raise(oldLevelRow, int64(image.Starts()))
}

// raiseLevelFor ends level 4 if committed commands have set a config of a higher level.
func (m *Manager) raiseLevelFor(commands []metadata.Command) {
	f := metadata.FeatureOf(commands)
	if f.Level <= metadata.Release040Level || !m.keepsOldLevel.Load() {
		return
	}
	m.keepsOldLevel.Store(false)
	m.inventory.Set(oldLevelRow)
	m.o.Logger.Info("a new config has raised this node's feature level",
		zap.String("config", f.Description), zap.Int("feature_level", metadata.FeatureLevel))
}
