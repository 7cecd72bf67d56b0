package metadata

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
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
