package metadata

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

func TestConfigsOfOtherBrokers(t *testing.T) {
	defaults, _ := ParseConfigs(nil)
	for _, name := range []string{ConfigTimestampDifference, "confluent.value.schema.validation"} {
		set := map[string]string{name: "5"}
		if got, err := ParseConfigs(set); err != nil || !reflect.DeepEqual(got, defaults) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
		if got := IgnoredConfigs(set); !slices.Equal(got, []string{name}) {
			t.Errorf("%s: the ignored configs are %q", name, got)
		}
		if got := canonical(ConfigDefsFor(set), set); !maps.Equal(got, set) {
			t.Errorf("%s is stored as %v", name, got)
		}
		if _, _, found := DefaultFor(name, "5"); found {
			t.Errorf("%s can be a default", name)
		}
		// Version 0.3.0 stops at a config that it does not know.
		for _, c := range []Command{create("t", 1, set), {SetConfigs: &SetConfigs{Set: setOf(name, "5")}}} {
			if f := FeatureOf([]Command{c}); f != (Feature{Release040Level, name}) {
				t.Errorf("%s needs level %d for %q", name, f.Level, f.Description)
			}
		}
	}
}

// Version 0.3.0 skips a command with an unknown config, and would lose the topic. The snapshot must stop it instead,
// for as long as the config is set.
func TestConfigsOfOtherBrokersAreNeverReplayed(t *testing.T) {
	for _, name := range []string{ConfigTimestampDifference, "confluent.tier.enable"} {
		s := openStore(t, vfs.NewCrash(1))
		created := create("t", 1, map[string]string{name: "5"})
		reset := Command{SetConfigs: &SetConfigs{ID: created.CreateTopic.ID, Set: map[string]*string{name: nil}}}
		for i, c := range []Command{created, reset} {
			if _, err := s.Propose(c); err != nil {
				t.Fatal(err)
			}
			image, end, err := s.readSnapshot()
			if err != nil || end != s.End() || len(image.Topic("t").Configs) != 1-i {
				t.Fatalf("%s: after command %d, the snapshot ends at %d of %d: %v", name, i, end, s.End(), err)
			}
		}
	}
}

func TestConfigsOfOtherBrokersAreBounded(t *testing.T) {
	many := map[string]string{}
	for i := range foreignConfigsMax {
		many[fmt.Sprint(confluentPrefix, i)] = strings.Repeat("v", foreignValueBytesMax)
	}
	if _, err := ParseConfigs(many); err != nil {
		t.Fatal(err)
	}
	many["confluent.more"] = ""
	for want, set := range map[string]map[string]string{
		"at most 256 configs":      many,
		"at most 4096 bytes":       {"confluent.a": strings.Repeat("v", foreignValueBytesMax+1)},
		"name: confluent.nnn":      {confluentPrefix + strings.Repeat("n", foreignNameBytesMax): ""},
		"name: confluence.enable":  {"confluence.enable": "true", "confluent.a": ""},
		"Value must be at least 0": {ConfigTimestampDifference: "-1"},
	} {
		if _, err := ParseConfigs(set); !errors.Is(err, ErrInvalidConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}
