package metadata

import (
	"fmt"
	"slices"
	"strings"
)

// Topic definitions that were written for Confluent's brokers have configs with its prefix. They
// are stored and described, so that a tool which compares a topic with its definition finds no
// difference, but they have no effect.

const (
	confluentPrefix = "confluent."

	// These bound what a topic stores. The longest real value is a replica placement in JSON.
	foreignConfigsMax    = 256
	foreignNameBytesMax  = 255
	foreignValueBytesMax = 4096
)

// ConfigDefsFor returns ConfigDefs, with a row for each config of another broker that set names.
// The caller must not modify the result.
func ConfigDefsFor[V any](set map[string]V) []ConfigDef {
	var foreign []ConfigDef
	for name := range set {
		if strings.HasPrefix(name, confluentPrefix) && len(name) <= foreignNameBytesMax {
			foreign = append(foreign, ConfigDef{
				Name: name, Type: ConfigString, Hidden: true, Ignored: true,
				Doc: "A config of Confluent's brokers. Accepted without effect.",
			})
		}
	}
	if foreign == nil {
		return ConfigDefs
	}
	all := slices.Concat(ConfigDefs, foreign)
	slices.SortFunc(all, func(a, b ConfigDef) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// checkForeignConfigs applies the bounds to the configs of other brokers in set. defs is
// ConfigDefsFor(set).
func checkForeignConfigs(defs []ConfigDef, set map[string]string) error {
	if n := len(defs) - len(ConfigDefs); n > foreignConfigsMax {
		return rejectConfig("A topic may have at most %d configs that begin with %s, not %d; they have "+
			"no effect, so leave them out", foreignConfigsMax, confluentPrefix, n)
	}
	for i := range defs {
		def := &defs[i]
		if n := len(set[def.Name]); n > foreignValueBytesMax &&
			strings.HasPrefix(def.Name, confluentPrefix) {
			return def.reject(fmt.Sprintf("of %d bytes", n),
				fmt.Sprintf("Value must have at most %d bytes", foreignValueBytesMax))
		}
	}
	return nil
}
