package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// origins sets flags from their sources, the strongest first. It remembers which source has set
// each flag, and which settings have lost.
type origins struct {
	flags     *pflag.FlagSet
	names     map[string]string // by flag: the flag, variable or key that has set it
	overrides []string
}

// newOrigins begins with the flags of the command line.
func newOrigins(flags *pflag.FlagSet) *origins {
	o := &origins{flags: flags, names: map[string]string{}}
	flags.Visit(func(f *pflag.Flag) { o.names[f.Name] = "--" + f.Name })
	return o
}

// set validates value and assigns it to the flag, unless a stronger source has set the flag.
func (o *origins) set(flag *pflag.Flag, value, source string) error {
	if !flag.Changed {
		o.names[flag.Name] = source
		return usage.PlainCause(o.flags.Set(flag.Name, value))
	}
	differs, err := try(flag, value)
	if differs {
		o.override(o.names[flag.Name], source)
	}
	return err
}

// setDefault is like set, but every other source overrides the value, and needs no notice for that.
func (o *origins) setDefault(flag *pflag.Flag, value, source string) error {
	if flag.Changed {
		_, err := try(flag, value)
		return err
	}
	o.names[flag.Name] = source
	return flag.Value.Set(value)
}

// try validates value, and reports whether it would change the flag.
func try(flag *pflag.Flag, value string) (differs bool, _ error) {
	// Set both validates and stores, so the previous value must be restored afterwards.
	before := flag.Value.String()
	if err := flag.Value.Set(value); err != nil {
		return false, err
	}
	differs = flag.Value.String() != before
	return differs, flag.Value.Set(before)
}

func (o *origins) override(winner, loser string) {
	o.overrides = append(o.overrides, fmt.Sprintf("%s overrides %s", winner, loser))
}

// noteTopicDefaults notes the flags that lose to a config in --topic-defaults.
func (o *origins) noteTopicDefaults(configs map[string]string) {
	for _, pair := range [][2]string{
		{metadata.ConfigSegmentBytes, "segment-size"}, {metadata.ConfigDedupTTL, "dedup-ttl"},
	} {
		config, flag := pair[0], pair[1]
		if configs[config] != "" && o.flags.Changed(flag) {
			o.override(config+" in "+o.names["topic-defaults"], o.names[flag])
		}
	}
}

// isFlag reports whether the command line has set a flag.
func (o *origins) isFlag(flag string) bool { return o.names[flag] == "--"+flag }

// isKey reports whether the configuration file has set a flag.
func (o *origins) isKey(flag string) bool {
	return o.flags.Changed(flag) && !o.isFlag(flag) && o.names[flag] != envName(flag)
}

// Overrides has a sentence for each of the user's settings that Resolve has let another override.
// The sentences quote no values.
func (c *Config) Overrides() []string {
	return slices.Collect(strings.FieldsFuncSeq(c.overrides, func(r rune) bool { return r == '\n' }))
}
