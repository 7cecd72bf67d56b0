package metadata

import "fmt"

// FeatureLevel is the most that this version reads and writes in a cluster. Level 2 has the configs
// of share groups. A new cluster begins there; an older one rises with the first change that needs
// it.
const FeatureLevel = 2

func checkLevel(level int) error {
	if level > FeatureLevel {
		return fmt.Errorf("%w: the cluster is at feature level %d, and this program knows up to %d;"+
			" run a newer chronos", ErrCorruptCommand, level, FeatureLevel)
	}
	return nil
}

// LevelOf returns the feature level that a broker has to know to apply some commands, and the name
// of a config that asks for it; 0 if any broker can.
func LevelOf(commands []Command) (level int, config string) {
	note := func(defs []ConfigDef, name string) {
		if def, ok := lookup(defs, name); ok && def.level > level {
			level, config = def.level, name
		}
	}
	noteSet := func(defs []ConfigDef, set map[string]*string) {
		for name, value := range set {
			if value != nil {
				note(defs, name)
			}
		}
	}
	for _, c := range commands {
		switch {
		case c.CreateTopic != nil:
			for name := range c.CreateTopic.Configs {
				note(ConfigDefs, name)
			}
		case c.SetConfigs != nil:
			noteSet(ConfigDefs, c.SetConfigs.Set)
		case c.SetDefaults != nil:
			noteSet(ConfigDefs, c.SetDefaults.Set)
		case c.SetGroupConfigs != nil:
			noteSet(GroupConfigDefs, c.SetGroupConfigs.Set)
		}
	}
	return level, config
}
