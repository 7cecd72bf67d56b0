package config

import (
	"slices"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// devJournalBytes is the journal size with --dev. A server allocates its journal when it starts.
const devJournalBytes = 16 << 20

// devDefaults holds the defaults that --dev changes, so that members join their groups quickly. A
// value applies only if none of its flags is set, because a setting must agree with its minimum.
var devDefaults = []struct {
	value string
	flags []string
}{
	{"0s", []string{"group-initial-rebalance-delay"}},
	{"500ms", []string{"group-consumer-heartbeat-interval", "group-consumer-min-heartbeat-interval"}},
	{"500ms", []string{"group-share-heartbeat-interval", "group-share-min-heartbeat-interval"}},
}

func (c *Config) registerDev(f *pflag.FlagSet) {
	f.Var(flagvalue.Boolean(&c.Dev), "dev",
		"run a server for tests: it keeps no data, and chronos clock advance moves its clock")
	f.Lookup("dev").NoOptDefVal = "true"
}

// Resolve completes c after Register has bound it to flags and the command line has been parsed. It
// applies the environment, the configuration file and the defaults of --dev, and checks the result.
func (c *Config) Resolve(flags *pflag.FlagSet, environ []string) error {
	// --dev on the command line overrides a data directory from the other sources. The container
	// image sets one in its environment.
	overridesDataDir := c.Dev && !flags.Changed("data-dir")
	if err := ApplySources(flags, environ); err != nil {
		return err
	}
	if !c.Dev {
		return c.Check()
	}
	if flags.Changed("data-dir") && !overridesDataDir {
		return usage.Errorf("--dev uses a temporary directory and keeps no data; " +
			"remove either --dev or --data-dir")
	}
	if err := c.applyDev(flags); err != nil {
		return err
	}
	return c.Check()
}

// applyDev rejects the settings that cannot apply with --dev, and sets its defaults.
func (c *Config) applyDev(flags *pflag.FlagSet) error {
	clusterFlags := pflag.NewFlagSet("cluster", pflag.ContinueOnError)
	new(Cluster).register(clusterFlags)
	for _, name := range usage.FlagNames(clusterFlags) {
		if f := flags.Lookup(name); f.Value.String() != f.DefValue {
			return devClusterError(name)
		}
	}
	if flags.Changed("max-clock-jump") && c.MaxClockJump != 0 {
		return usage.Errorf("--dev does not check the clock for jumps; " +
			"remove either --dev or --max-clock-jump")
	}
	if !flags.Changed("journal-size") {
		c.JournalBytes = devJournalBytes
	}
	for _, d := range devDefaults {
		if slices.ContainsFunc(d.flags, flags.Changed) {
			continue
		}
		for _, name := range d.flags {
			if err := flags.Set(name, d.value); err != nil {
				return err
			}
		}
	}
	return nil
}

func devClusterError(flag string) error {
	return usage.Errorf("--dev runs a single node; remove either --dev or --%s", flag)
}
