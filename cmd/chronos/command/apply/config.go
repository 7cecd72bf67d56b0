package apply

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/yamlfile"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// configs reads the key config or group-config, and notes the line of each name. It returns the
// values as the server reports them, so that another spelling is no difference.
func (r *reader) configs(section field, lines map[string]int) map[string]string {
	values := map[string]string{}
	for _, f := range r.pairs(section, "retention.ms", strings.ToLower) {
		defs := metadata.ConfigDefsFor(map[string]bool{f.key: true})
		check := func(text string) error {
			_, err := metadata.ParseConfigs(map[string]string{f.key: text})
			return err
		}
		if section.key == "group-config" {
			defs = metadata.GroupConfigDefs
			check = func(text string) error {
				_, err := metadata.ParseGroupConfigs(map[string]string{f.key: text})
				return err
			}
		}
		i := slices.IndexFunc(defs, func(d metadata.ConfigDef) bool { return d.Name == f.key })
		if i < 0 {
			r.unknownConfig(f, defs)
			continue
		}
		text, ok := r.configText(f)
		if !ok {
			continue
		}
		text = withoutUnit(&defs[i], text)
		if flagvalue.HasUnitM(text) && (strings.HasSuffix(f.key, ".ms") || strings.Contains(text, "/")) {
			r.add(f.line, "%s: %q: the unit M could be minutes or months; write m, or count in days (d)",
				f.key, text)
			continue
		}
		if err := check(text); err != nil {
			if text = strings.ToLower(text); check(text) != nil {
				r.add(f.line, "%v", err)
				continue
			}
		}
		values[f.key], lines[f.key] = defs[i].Normalize(text), f.line
	}
	return values
}

func (r *reader) unknownConfig(f field, defs []metadata.ConfigDef) {
	var names []string
	for _, d := range defs {
		if !d.Hidden {
			names = append(names, d.Name)
		}
	}
	r.add(f.line, "unknown config %q; %s", f.key,
		usage.Suggest(f.key, names, "%q", "the manual lists the configs of topics and of groups"))
}

// configText returns a single value, or the items of a list such as [compact, delete].
func (r *reader) configText(f field) (_ string, ok bool) {
	if f.value.Kind != yaml.SequenceNode {
		return r.text(f)
	}
	var items []string
	for _, item := range f.value.Content {
		text, ok := r.text(field{f.key, f.line, yamlfile.Target(item)})
		if !ok {
			return "", false
		}
		items = append(items, text)
	}
	return strings.Join(items, ","), true
}

// withoutUnit converts 7d, 1GiB, forever and yes to what Kafka expects. It returns other text
// unchanged.
func withoutUnit(def *metadata.ConfigDef, text string) string {
	if def.Type == metadata.ConfigBoolean {
		return boolean(text)
	}
	if _, err := strconv.ParseInt(text, 10, 64); err == nil {
		return text
	}
	var d time.Duration
	var size int64
	name := strings.TrimPrefix(def.Name, "local.")
	isRetention := name == metadata.ConfigRetentionMs || name == metadata.ConfigRetentionBytes
	switch word := strings.ToLower(text); {
	case isRetention && (word == "forever" || word == "unlimited"):
		return "-1"
	case strings.Trim(text, "0123456789.") == "": // Without a unit, 1.000 is ambiguous.
		return text
	case strings.HasSuffix(def.Name, ".ms"):
		if flagvalue.Duration(&d, 0, math.MaxInt64).Set(text) == nil && d%time.Millisecond == 0 {
			return strconv.FormatInt(d.Milliseconds(), 10)
		}
	case strings.HasSuffix(def.Name, ".bytes"):
		if flagvalue.Size(&size, 0, math.MaxInt64).Set(text) == nil {
			return strconv.FormatInt(size, 10)
		}
	}
	return text
}

// pairs reads a map of names, or a list of name=value as the flags --config and --header take it.
// The result is sorted, so that the order in the file is no difference.
func (r *reader) pairs(section field, example string, fold func(string) string) []field {
	byName := map[string]field{}
	if section.value.Kind != yaml.SequenceNode && !isNull(section.value) {
		for _, f := range r.fields(section.value, example, fold) {
			byName[f.key] = f
		}
	} else {
		for _, item := range section.value.Content {
			name, value, ok := strings.Cut(yamlfile.Target(item).Value, "=")
			name = fold(strings.TrimSpace(name))
			if !ok {
				r.add(item.Line, `want name=value, or "name: value" without a dash before it`)
			} else if earlier := byName[name].line; earlier != 0 {
				r.add(item.Line, "the key %q is already on line %d", name, earlier)
			} else {
				byName[name] = field{
					name, item.Line, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: value},
				}
			}
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b field) int {
		return cmp.Compare(a.key, b.key)
	})
}
