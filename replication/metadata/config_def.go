package metadata

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// ConfigType is the type that DescribeConfigs reports for a config.
type ConfigType int8

// The types that topic configs have.
const (
	ConfigBoolean ConfigType = iota + 1
	ConfigString
	ConfigInt
	ConfigLong
	ConfigList
	ConfigDouble
)

// typeNames are Kafka's names of the numeric types (ConfigDef.Type), for its errors.
var typeNames = map[ConfigType]string{
	ConfigInt: "INT", ConfigLong: "LONG", ConfigDouble: "DOUBLE",
}

// BrokerSynonym is a broker config that a topic or group config falls back to.
type BrokerSynonym struct {
	Name    string
	Default string     // in the synonym's own unit; "" if it has none
	Type    ConfigType // 0 means the type of the config itself
}

// ConfigDef defines one topic config or group config.
type ConfigDef struct {
	Name    string
	Type    ConfigType
	Default string // empty if there is none, or if a server flag provides it
	Doc     string
	// DefaultIsEmpty means that the default is the empty string, and not null.
	DefaultIsEmpty bool
	// Synonyms are the broker configs that supply the default, highest precedence first
	// (org.apache.kafka.server.config.ServerTopicConfigSynonyms).
	Synonyms []BrokerSynonym
	// TopicOnly configs have a default that no server setting can change.
	TopicOnly bool
	// Hidden configs are described only where they are set.
	Hidden bool
	// Ignored configs are accepted for the sake of older clients and other brokers, and mean nothing.
	Ignored bool

	level int                  // its feature level, if that is above LowestLevel
	check func(v value) string // returns Kafka's reason for a rejection, or ""
	store func(c *TopicConfig, v value)
}

// value is a parsed config value. The config's type decides which field is set besides text.
type value struct {
	text    string
	num     int64
	real    float64
	boolean bool
	items   []string
}

// LookupConfig finds a row of the table of topic configs.
func LookupConfig(name string) (*ConfigDef, bool) { return lookup(ConfigDefs, name) }

func lookup(defs []ConfigDef, name string) (*ConfigDef, bool) {
	i, ok := slices.BinarySearchFunc(defs, name, func(d ConfigDef, name string) int {
		return strings.Compare(d.Name, name)
	})
	if !ok {
		return nil, false
	}
	return &defs[i], true
}

// Normalize returns a valid value in the canonical spelling that DescribeConfigs reports.
func (def *ConfigDef) Normalize(text string) string {
	v, err := def.parse(text)
	if err != nil {
		return text
	}
	return v.text
}

// WithoutRepetitions drops the repeated items of a topic config that is a list, as Kafka does.
func WithoutRepetitions(name, text string) string {
	if def, ok := LookupConfig(name); !ok || def.Type != ConfigList {
		return text
	}
	var items []string
	seen := map[string]bool{}
	for item := range strings.SplitSeq(text, ",") {
		item = strings.TrimSpace(item)
		if item == "" || !seen[item] { // checkList refuses an empty item.
			items = append(items, item)
		}
		seen[item] = true
	}
	return strings.Join(items, ",")
}

// parse reads a value as Kafka's ConfigDef.parseType does, and checks it.
func (def *ConfigDef) parse(text string) (value, error) {
	v, err := def.read(strings.TrimSpace(text))
	if err != nil {
		return value{}, err
	}
	if def.check == nil {
		return v, nil
	}
	if def.Type == ConfigList {
		return v, def.checkList(v)
	}
	if why := def.check(v); why != "" {
		return value{}, def.reject(v.text, why)
	}
	return v, nil
}

func (def *ConfigDef) read(text string) (value, error) {
	v := value{text: text}
	switch def.Type {
	case ConfigBoolean:
		v.text = strings.ToLower(text)
		v.boolean = v.text == "true"
		if !v.boolean && v.text != "false" {
			return v, def.reject(text, "Expected value to be either true or false")
		}
	case ConfigInt, ConfigLong:
		bits := map[ConfigType]int{ConfigInt: 32, ConfigLong: 64}[def.Type]
		n, err := strconv.ParseInt(text, 10, bits)
		if err != nil {
			return v, def.reject(text, "Not a number of type "+typeNames[def.Type])
		}
		v.num, v.text = n, strconv.FormatInt(n, 10)
	case ConfigDouble:
		f, err := strconv.ParseFloat(text, 64)
		if err != nil || math.IsNaN(f) {
			return v, def.reject(text, "Not a number of type "+typeNames[def.Type])
		}
		v.real, v.text = f, FormatDouble(f)
	case ConfigString:
	case ConfigList:
		if text != "" {
			v.items = strings.Split(text, ",")
		}
		for i := range v.items {
			v.items[i] = strings.TrimSpace(v.items[i])
		}
		v.text = strings.Join(v.items, ",")
	default:
		return v, def.reject(text, "the config has no type")
	}
	return v, nil
}

// FormatDouble writes a number as java.lang.Double.toString does, which users of Kafka's tools are
// used to: 1.0, not 1, and 1.0E-5 below a thousandth.
func FormatDouble(f float64) string {
	if size := math.Abs(f); size == 0 || size >= 1e-3 && size < 1e7 {
		s := strconv.FormatFloat(f, 'f', -1, 64)
		if !strings.Contains(s, ".") {
			s += ".0"
		}
		return s
	}
	if math.IsInf(f, 0) {
		return strings.TrimPrefix(strconv.FormatFloat(f, 'g', -1, 64)+"inity", "+")
	}
	digits, exponent, _ := strings.Cut(strconv.FormatFloat(f, 'E', -1, 64), "E")
	if !strings.Contains(digits, ".") {
		digits += ".0"
	}
	n, _ := strconv.Atoi(exponent) // It is a number: FormatFloat wrote it.
	return digits + "E" + strconv.Itoa(n)
}

// checkList applies the check to each item of a list (ConfigDef.ValidList of Kafka 4.1).
func (def *ConfigDef) checkList(v value) error {
	for i, item := range v.items {
		if slices.Contains(v.items[:i], item) {
			return rejectConfig("Configuration '%s' values must not be duplicated.", def.Name)
		}
	}
	for _, item := range v.items {
		if item == "" {
			return rejectConfig("Configuration '%s' values must not be empty.", def.Name)
		}
		if why := def.check(value{text: item}); why != "" {
			return def.reject(item, why)
		}
	}
	return nil
}

// reject formats an error like Kafka's ConfigException.
func (def *ConfigDef) reject(text, why string) error {
	return rejectConfig("Invalid value %s for configuration %s: %s", text, def.Name, why)
}

// atLeast and between are Kafka's ConfigDef.Range.
func atLeast(lo int64) func(value) string { return between(lo, math.MaxInt64) }

func between(lo, hi int64) func(value) string {
	return func(v value) string {
		switch {
		case v.num < lo:
			return fmt.Sprintf("Value must be at least %d", lo)
		case v.num > hi:
			return fmt.Sprintf("Value must be no more than %d", hi)
		}
		return ""
	}
}

// fraction accepts a double from 0 to 1.
func fraction(v value) string {
	switch {
	case v.real < 0:
		return "Value must be at least 0"
	case v.real > 1:
		return "Value must be no more than 1"
	}
	return ""
}

// oneOf is Kafka's ConfigDef.ValidString.
func oneOf(words ...string) func(value) string {
	return func(v value) string {
		if slices.Contains(words, v.text) {
			return ""
		}
		return "String must be one of: " + strings.Join(words, ", ")
	}
}

// throttledReplicas matches one item of a list of throttled replicas
// (org.apache.kafka.storage.internals.log.ThrottledReplicaListValidator).
var throttledReplicas = regexp.MustCompile(`^(\*|\d+:\d+)$`)

func throttledReplica(v value) string {
	if throttledReplicas.MatchString(v.text) {
		return ""
	}
	return "Must be the literal '*' or a list of replicas in the following format: " +
		"[partitionId]:[brokerId],[partitionId]:[brokerId],..."
}

// headerName validates the name of a record header. The prefix chronos- is reserved.
func headerName(v value) string {
	switch {
	case len(v.text) > headerNameBytesMax:
		return fmt.Sprintf("Value must have at most %d bytes", headerNameBytesMax)
	case strings.HasPrefix(v.text, "chronos-"):
		return "Value must not begin with chronos-, which is a reserved prefix"
	}
	return ""
}

// headerNameBytesMax bounds a header's name in a config.
const headerNameBytesMax = 255

// gzipLevel is the validator of org.apache.kafka.common.record.CompressionType.GZIP.
func gzipLevel(v value) string {
	if v.num == -1 || v.num >= 1 && v.num <= 9 {
		return ""
	}
	return "Value must be between 1 and 9 or equal to -1"
}

// formatVersions matches Kafka's version strings, from 0.8.0 to 3.0-IV1.
var formatVersions = regexp.MustCompile(`^\d{1,4}(\.\d{1,4}){1,3}(-IV\d{1,4})?$`)

func formatVersion(v value) string {
	if formatVersions.MatchString(v.text) {
		return ""
	}
	return "Version " + v.text + " is not a valid version"
}
