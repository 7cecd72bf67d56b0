package metadata

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// The default of a topic config can be set by the topic config's name, or by the name of one of
// Kafka's broker configs. Some broker configs use another unit.

// longUnits maps the unit suffix of a broker config to milliseconds.
var longUnits = map[string]int64{".hours": 3_600_000, ".minutes": 60_000}

// DefaultFor translates a broker config into the topic config whose default it sets, and converts
// the value. It also accepts the topic config's own name. found is false if there is no such topic
// config.
func DefaultFor(name, text string) (def *ConfigDef, value string, found bool) {
	text = strings.TrimSpace(text)
	if def, ok := LookupConfig(name); ok {
		return def, text, !def.Hidden
	}
	for i := range ConfigDefs {
		for _, synonym := range ConfigDefs[i].Synonyms {
			if synonym.Name == name {
				return &ConfigDefs[i], inMs(name, text), true
			}
		}
	}
	return nil, "", false
}

// inMs converts a value in hours or minutes to milliseconds. It leaves other text unchanged, for
// the parser to reject.
func inMs(name, text string) string {
	for unit, ms := range longUnits {
		n, err := strconv.ParseInt(text, 10, 32)
		if strings.HasSuffix(name, unit) && err == nil && n > 0 {
			return strconv.FormatInt(n*ms, 10)
		}
	}
	return text
}

// EffectiveConfig merges a topic's configs with layers of defaults. The topic's values take
// precedence, and then earlier layers. It returns a *ConfigError if values from different layers
// conflict.
func (t *Topic) EffectiveConfig(defaults ...map[string]string) (TopicConfig, error) {
	set := map[string]string{}
	for _, layer := range slices.Backward(defaults) {
		maps.Copy(set, layer)
	}
	maps.Copy(set, t.Configs)
	return ParseConfigs(set)
}

// CheckDefaults validates defaults of topic configs.
func CheckDefaults(defaults map[string]string) error {
	c, err := ParseConfigs(defaults)
	if err == nil && (c.Remote.IsEnabled || c.Remote.TakesOver) {
		return rejectConfig("%s and %s cannot be defaults; set them on each topic",
			ConfigRemoteStorageEnable, ConfigRemoteTakeover)
	}
	return err
}
