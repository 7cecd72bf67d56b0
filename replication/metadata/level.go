package metadata

import "fmt"

// FeatureLevel is the highest level that this version reads and writes. A single node and a new
// cluster run at it. An upgraded cluster reaches it by an operator's command, which ends the way
// back to the previous release.
const FeatureLevel = 8

// LowestLevel is the lowest level at which this version serves clients. It is that of version
// 0.7.0, so nothing that 0.7.0 can read needs a Feature. A cluster below it raises itself as it
// starts. When LowestLevel rises, the features up to the new value are deleted.
const LowestLevel = 7

// Feature is something that a broker below some feature level would refuse, ignore or misread. The
// level of a released feature never changes.
type Feature struct {
	Level       int
	Description string // the subject of "needs feature level"
}

// FeatureRestarts covers the commit that restarts a run, and all that follows from one. The first
// release that no longer runs beside 0.7.0, which is 0.9.0 at the earliest, may delete it.
var FeatureRestarts = Feature{8, "a restart"}

// FeatureAdoption covers the RPC that asks the leaders of a topic whether it is unused. The same
// release may delete it.
var FeatureAdoption = Feature{8, "turning an existing topic into a workflow queue"}

// Level returns the feature level of the cluster or the single node.
func (m *Image) Level() int { return m.level }

// IsRaised reports whether the image has at least LowestLevel. Until it has, it is no proof that a
// member has left its Raft group: the lowest levels could issue an incarnation before a later image
// added it to the group.
func (m *Image) IsRaised() bool { return m.level >= LowestLevel }

// Supports reports whether the image's level has a feature. The image of a broker that has no
// metadata yet supports nothing.
func (m *Image) Supports(f Feature) bool { return m.level >= f.Level }

// Require is like Supports, but returns an error that says how to get the feature.
func (m *Image) Require(f Feature) error {
	if m.Supports(f) {
		return nil
	}
	return fmt.Errorf("%s needs feature level %d, and the cluster is at level %d; upgrade all "+
		"brokers, then run chronos cluster upgrade", f.Description, f.Level, m.level)
}

// CheckCommands rejects commands that need a higher level than the image has.
func (m *Image) CheckCommands(commands []Command) error {
	if err := m.Require(FeatureOf(commands)); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidConfig, err)
	}
	return nil
}

// RaiseLevel raises the feature level. A version that lacks the level stops at this command.
type RaiseLevel struct {
	Level int `json:"level"`
}

func applyRaiseLevel(m *Image, c RaiseLevel) (*Image, Result, error) {
	if err := checkLevel(c.Level); err != nil {
		return m, Result{}, err
	}
	next := m.clone()
	next.level = max(next.level, c.Level)
	return next, Result{}, nil
}

func checkLevel(level int) error {
	if level > FeatureLevel {
		return fmt.Errorf("%w: the cluster is at feature level %d, and this program knows up to %d;"+
			" run a newer chronos", ErrCorruptCommand, level, FeatureLevel)
	}
	return nil
}

// FeatureOf returns the config with the highest level among those that the commands set. The level
// is 0 if every broker can apply them.
func FeatureOf(commands []Command) (highest Feature) {
	need := func(defs []ConfigDef, name string) {
		if def, ok := lookup(defs, name); ok && def.level > highest.Level {
			highest = Feature{def.level, name}
		}
	}
	needSet := func(defs []ConfigDef, set map[string]*string) {
		for name, value := range set {
			if value != nil {
				need(defs, name)
			}
		}
	}
	for _, c := range commands {
		switch {
		case c.CreateTopic != nil:
			for name := range c.CreateTopic.Configs {
				need(ConfigDefs, name)
			}
		case c.SetConfigs != nil:
			needSet(ConfigDefs, c.SetConfigs.Set)
		case c.SetDefaults != nil:
			needSet(ConfigDefs, c.SetDefaults.Set)
		case c.SetGroupConfigs != nil:
			needSet(GroupConfigDefs, c.SetGroupConfigs.Set)
		}
	}
	return highest
}
