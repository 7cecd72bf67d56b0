package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// configPairs returns a flag value for name=value pairs separated by spaces or semicolons. Each
// name is a topic config or its broker-level synonym.
func configPairs(target *string) *flagvalue.Value[string] {
	return &flagvalue.Value[string]{
		Target: target, Kind: pairsKind,
		Parse: func(text string) (string, error) {
			set, err := parsePairs(text)
			if err == nil {
				err = cmp.Or(metadata.CheckDefaults(set), metadata.CheckNewConfigs(nil, set))
			}
			return text, err
		},
		Format: func(s string) string { return s },
	}
}

// parsePairs parses name=value pairs into a map keyed by topic config name.
func parsePairs(text string) (map[string]string, error) {
	set := map[string]string{}
	separates := func(r rune) bool { return r == ';' || flagvalue.Invisible(r) }
	for _, pair := range strings.FieldsFunc(text, separates) {
		name, value, ok := strings.Cut(pair, "=")
		if !ok {
			return nil, fmt.Errorf("%q has no value; want name=value", pair)
		}
		def, value, found := metadata.DefaultFor(strings.ToLower(name), value)
		if !found {
			return nil, fmt.Errorf("unknown topic config %s; %s", name,
				usage.Suggest(name, topicConfigNames(), "%s", "see docs/reference/configs.md"))
		}
		if _, twice := set[def.Name]; twice {
			return nil, fmt.Errorf("%s is given twice", def.Name)
		}
		set[def.Name] = value
	}
	if len(set) == 0 && strings.TrimSpace(text) != "" {
		return nil, errors.New("want name=value")
	}
	return set, nil
}

func topicConfigNames() (names []string) {
	for i := range metadata.ConfigDefs {
		names = append(names, metadata.ConfigDefs[i].Name)
	}
	return names
}

// TopicConfigs returns the values of --topic-defaults, keyed by topic config name. Flag parsing has
// already validated them.
func (c *Config) TopicConfigs() map[string]string {
	set, _ := parsePairs(c.TopicDefaults) // The flag has validated the text.
	return set
}

// topicBrokerConfigs returns the topic defaults under Kafka's broker-level names.
func (c *Config) topicBrokerConfigs() (out []api.BrokerConfig) {
	set := c.TopicConfigs()
	for _, name := range slices.Sorted(maps.Keys(set)) {
		def, _ := metadata.LookupConfig(name)
		if len(def.Synonyms) > 0 {
			name = def.Synonyms[0].Name
		}
		out = append(out, api.BrokerConfig{
			Name: name, Type: def.Type, Value: def.Normalize(set[def.Name]), Set: true,
			Doc: def.Doc + " (--topic-defaults)",
		})
	}
	return out
}
