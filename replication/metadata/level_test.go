package metadata

import (
	"errors"
	"fmt"
	"strings"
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
		f := FeatureOf([]Command{inGroup(1, 1), c.command, inGroup(2, 1)})
		if f.Description != c.config || f.Level != 2*min(len(c.config), 1) {
			t.Errorf("command %d needs level %d for %q, want %q", i, f.Level, f.Description, c.config)
		}
	}
	for _, def := range shareConfigs() {
		if level := FeatureOf([]Command{setGroup("g", setOf(def.Name, ""))}).Level; level != 2 {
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

func TestAFeatureNeedsItsLevel(t *testing.T) {
	for level := range FeatureLevel + 1 { // A broker that has no metadata yet is at level 0.
		image, want := &Image{level: level}, level >= 3
		err := image.Require(FeatureThrottle)
		if image.Supports(FeatureThrottle) != want || (err == nil) != want {
			t.Errorf("at level %d: supported is %v, and the error %v", level, image.Supports(FeatureThrottle), err)
		}
		text := fmt.Sprint("throttling replication needs feature level 3, and the cluster is at level ", level)
		if err != nil && !strings.HasPrefix(err.Error(), text) {
			t.Errorf("at level %d: %v", level, err)
		}
	}
}
