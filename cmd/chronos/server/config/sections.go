package config

import (
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// sections has every flag, in the order of chronos serve --help.
var sections = []struct {
	title string
	flags func(*Config) []setting
}{
	{"General", (*Config).generalFlags},
	{"Topics", (*Config).topicFlags},
	{"Scheduling and deduplication", (*Config).schedulingFlags},
	{"Storage and durability", (*Config).storageFlags},
	{"Retention and compaction", (*Config).retentionFlags},
	{"Tiered storage", (*Config).tierFlags},
	{"Listeners and TLS", (*Config).listenerFlags},
	{"Authentication and authorization", (*Config).authFlags},
	{"Connections and requests", (*Config).connectionFlags},
	{"Cluster", (*Config).clusterFlags},
	{"Consumer groups and transactions", (*Config).groupFlags},
	{"Share groups (work queues)", (*Config).shareFlags},
}

// HelpSections groups the flags by subject for chronos serve --help. The first section has the
// flags that most servers need.
var HelpSections = func() []usage.Section {
	all := make([]usage.Section, len(sections))
	for i, section := range sections {
		all[i].Title = section.title
		for _, s := range section.flags(new(Config)) {
			all[i].Flags = append(all[i].Flags, s.untyped().name)
		}
	}
	all[0].Flags = append(all[0].Flags, "help")
	return all
}()

// rows returns all flags, bound to the fields of c.
func (c *Config) rows() (all []*row) {
	for _, section := range sections {
		for _, s := range section.flags(c) {
			all = append(all, s.untyped())
		}
	}
	return all
}

// Default returns the default settings. The server listens only on loopback addresses, because
// clients are not authenticated by default.
func Default() (c Config) {
	for _, r := range c.rows() {
		if r.reset != nil {
			r.reset()
		}
	}
	return c
}

// Register adds a flag for each field of c, with the field's current value as the default.
func (c *Config) Register(f *pflag.FlagSet) {
	f.SortFlags = false
	for _, r := range c.rows() {
		r.register(f)
	}
}
