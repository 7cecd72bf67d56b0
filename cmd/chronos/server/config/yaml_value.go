package config

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/yamlfile"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// The --help placeholders of flags that take several values, besides flagvalue.ListKind.
const (
	brokersKind = "list"
	pairsKind   = "name=value ..."

	listenersKind  = "name=protocol://host:port,..."
	advertisedKind = "name=host:port,..."
	filesKind      = "file,..."
	rulesKind      = "rules"
	principalsKind = "principal;..."
	networksKind   = "cidr,..."
)

// collection describes how a flag that takes several values spells a YAML list or map.
type collection struct {
	separator string // between items
	pairing   string // between the key and the value of a map entry; empty if maps are invalid
	want      string // the valid forms, for errors
}

// collections is keyed by the placeholder of the flag.
var collections = map[string]collection{
	flagvalue.ListKind: {",", "", "a single value or a list of names, such as [a, b]"},
	brokersKind:        {",", "@", "a list of brokers, such as [1@host1:9093, 2@host2:9093]"},
	pairsKind:          {" ", "=", "a map of topic configs, such as {retention.ms: 86400000}"},

	listenersKind:  {",", "=", `a list of listeners, such as ["apps=sasl_ssl://0.0.0.0:9094"]`},
	advertisedKind: {",", "=", `a list of addresses, such as ["apps=host1:9094"]`},
	filesKind:      {",", "", "a path or a list of paths"},
	rulesKind:      {",", "", "a rule or a list of rules"},
	principalsKind: {";", "", `a list of principals, such as ["User:alice", "User:bob"]`},
	networksKind:   {",", "", "a list of addresses or networks, such as [10.0.0.0/24]"},
}

// item is a part of a flag's text, with its line in the file.
type item struct {
	text string
	line int
}

// applyValue sets a flag from its key and value in the file at path.
func (o *origins) applyValue(path string, key, value *yaml.Node) error {
	flag := o.flags.Lookup(key.Value)
	c, isCollection := collections[flag.Value.Type()]
	if value = yamlfile.Target(value); flag.Value.Type() == issuersKind && !isScalar(value) {
		var err error
		if value, err = issuersAsScalar(value); err != nil {
			return usage.Errorf("%s:%d: key %q: %v", path, key.Line, key.Value, err)
		}
	}
	var items []item
	switch {
	case isScalar(value):
		items = []item{{value.Value, key.Line}}
	case !isCollection:
		return usage.Errorf("%s:%d: key %q needs a single value", path, key.Line, key.Value)
	default:
		var bad *yaml.Node
		if items, bad = c.items(value); bad != nil {
			return usage.Errorf("%s:%d: key %q needs %s", path, bad.Line, key.Value, c.want)
		}
	}
	whole := item{joinItems(items, c.separator), key.Line}
	if isPEM(whole.text) {
		return usage.Errorf("%s:%d: key %q %s", path, key.Line, key.Value, pemAdvice)
	}
	err := o.set(flag, whole.text, fmt.Sprintf("the key %q in %s", key.Value, path))
	if err == nil {
		return nil
	}
	at := culprit(flag, items, err, whole)
	return usage.Errorf("%s:%d: %s: %q: %v", path, at.line, key.Value, at.text, err)
}

// culprit returns the first item that causes err by itself, or else whole. It may change the flag.
func culprit(flag *pflag.Flag, items []item, err error, whole item) item {
	for _, one := range items {
		if own := flag.Value.Set(one.text); own != nil && own.Error() == err.Error() {
			return one
		}
	}
	return whole
}

// items returns the items of a map, or of a list of scalars and maps. If the node has another
// shape, bad is the part that does not fit.
func (c collection) items(node *yaml.Node) (items []item, bad *yaml.Node) {
	if node.Kind != yaml.SequenceNode {
		return c.entries(node)
	}
	for _, element := range node.Content {
		if element = yamlfile.Target(element); isScalar(element) {
			items = append(items, item{element.Value, element.Line})
			continue
		}
		entries, bad := c.entries(element)
		if bad != nil {
			return nil, bad
		}
		items = append(items, entries...)
	}
	return items, nil
}

// entries is like items for a node that must be a map.
func (c collection) entries(node *yaml.Node) (items []item, bad *yaml.Node) {
	if node.Kind != yaml.MappingNode || c.pairing == "" {
		return nil, node
	}
	for i := 0; i+1 < len(node.Content); i += 2 {
		key := node.Content[i]
		text, ok := commaSeparated(yamlfile.Target(node.Content[i+1]))
		if !ok || !isScalar(key) {
			return nil, key
		}
		items = append(items, item{key.Value + c.pairing + text, key.Line})
	}
	return items, nil
}

// commaSeparated returns the value of a map entry, which is a scalar or a list of scalars, as in
// "cleanup.policy: [compact, delete]". It removes spaces around commas, because spaces separate
// items.
func commaSeparated(node *yaml.Node) (text string, ok bool) {
	elements := []*yaml.Node{node}
	if node.Kind == yaml.SequenceNode {
		elements = node.Content
	}
	var parts []string
	for _, element := range elements {
		if !isScalar(element) {
			return "", false
		}
		for part := range strings.SplitSeq(element.Value, ",") {
			parts = append(parts, strings.TrimSpace(part))
		}
	}
	return strings.Join(parts, ","), true
}

func joinItems(items []item, separator string) string {
	texts := make([]string, len(items))
	for i, one := range items {
		texts[i] = one.text
	}
	return strings.Join(texts, separator)
}

func isScalar(node *yaml.Node) bool { return node.Kind == yaml.ScalarNode && node.Tag != "!!null" }
