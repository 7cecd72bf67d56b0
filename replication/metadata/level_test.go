package metadata

import (
	"errors"
	"testing"
)

func TestLevelOf(t *testing.T) {
	retry, removal := setOf(ConfigRetryBackoff, "5", "retention.ms", "5"), map[string]*string{ConfigRetryBackoff: nil}
	for i, c := range []struct {
		command Command
		config  string // the config that requires level 2
	}{
		{Command{DeleteTopic: &DeleteTopic{}}, ""},
		{create("t", 1, map[string]string{ConfigDeadLetterQueue: "true", "unknown": "1"}), ""},
		{create("t", 1, map[string]string{ConfigRetryMax: "5"}), ConfigRetryMax},
		{Command{SetConfigs: &SetConfigs{Set: retry}}, ConfigRetryBackoff},
		{Command{SetConfigs: &SetConfigs{Set: removal}}, ""},
		{Command{SetDefaults: &SetDefaults{Set: retry}}, ConfigRetryBackoff},
		{setGroup("g", setOf(ConfigConsumerSessionTimeout, "5")), ""},
		{setGroup("g", removal), ""},
	} {
		level, config := LevelOf([]Command{inGroup(1, 1), c.command, inGroup(2, 1)})
		if config != c.config || level != 2*min(len(c.config), 1) {
			t.Errorf("command %d needs level %d for %q, want %q", i, level, config, c.config)
		}
	}
	for _, def := range shareConfigs() {
		if level, _ := LevelOf([]Command{setGroup("g", setOf(def.Name, ""))}); level != 2 {
			t.Errorf("%s needs level %d", def.Name, level)
		}
	}
}

func TestFeatureLevelRisesWithFirstShareConfig(t *testing.T) {
	old := bootstrap
	old.Level = 1
	m := applyAll(t, newImage(), Command{Bootstrap: &old}, proposed(0, inGroup(1, 1)))
	if level := throughSnapshot(t, m).Level(); level != 1 {
		t.Fatalf("a topic has raised it to level %d", level)
	}
	next, _, err := Apply(m, proposed(1, setGroup("g", setOf(ConfigShareRenew, "maybe"))))
	if !errors.Is(err, ErrCorruptCommand) || next.Level() != 1 {
		t.Fatalf("a refused change gives %v, and level %d", err, next.Level())
	}
	m = applyAll(t, m, proposed(1, setGroup("g", setOf(ConfigShareRenew, "false"))),
		proposed(2, setGroup("g", map[string]*string{ConfigShareRenew: nil})))
	if level := throughSnapshot(t, m).Level(); level != 2 {
		t.Errorf("it is at level %d, want it to stay at 2", level)
	}
}
