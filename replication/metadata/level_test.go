package metadata

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

// withNextLevel gives a config the level after FeatureLevel, for the rest of the test.
func withNextLevel(t *testing.T, defs []ConfigDef, name string) {
	def := &defs[slices.IndexFunc(defs, func(def ConfigDef) bool { return def.Name == name })]
	old := def.level
	t.Cleanup(func() { def.level = old })
	def.level = FeatureLevel + 1
}

func TestAConfigNeedsItsLevel(t *testing.T) {
	withNextLevel(t, ConfigDefs, ConfigRetryBackoff)
	withNextLevel(t, GroupConfigDefs, ConfigShareRenew)
	retry, removal := setOf(ConfigRetryBackoff, "5", "retention.ms", "5"), map[string]*string{ConfigRetryBackoff: nil}
	for i, c := range []struct {
		command Command
		config  string // the config that needs the next level
	}{
		{Command{DeleteTopic: &DeleteTopic{}}, ""},
		{create("t", 1, map[string]string{ConfigDeadLetterQueue: "true", "unknown": "1"}), ""},
		{create("t", 1, map[string]string{ConfigRetryBackoff: "5"}), ConfigRetryBackoff},
		{Command{SetConfigs: &SetConfigs{Set: retry}}, ConfigRetryBackoff},
		{Command{SetConfigs: &SetConfigs{Set: removal}}, ""},
		{Command{SetDefaults: &SetDefaults{Set: retry}}, ConfigRetryBackoff},
		{setGroup("g", setOf(ConfigConsumerSessionTimeout, "5")), ""},
		{setGroup("g", setOf(ConfigShareRenew, "false")), ConfigShareRenew},
	} {
		commands := []Command{inGroup(1, 1), c.command, inGroup(2, 1)}
		err := (&Image{level: FeatureLevel}).CheckCommands(commands)
		if errors.Is(err, ErrInvalidConfig) != (c.config != "") || err != nil &&
			!(strings.Contains(err.Error(), c.config+" needs feature level") && strings.Contains(err.Error(), "cluster upgrade")) {
			t.Errorf("command %d: %v, want a refusal of %q", i, err, c.config)
		}
		if err := (&Image{level: FeatureLevel + 1}).CheckCommands(commands); err != nil {
			t.Errorf("command %d at the next level: %v", i, err)
		}
	}
}

func TestANodeWithALevelIsNoCluster(t *testing.T) {
	raise := func(level int) Command { return Command{RaiseLevel: &RaiseLevel{Level: level}} }
	m := throughSnapshot(t, applyAll(t, newImage(), raise(FeatureLevel), raise(5)))
	if m.Level() != FeatureLevel || !m.IsRaised() || m.IsCluster() {
		t.Errorf("the level is %d; is a cluster: %t", m.Level(), m.IsCluster())
	}
}
