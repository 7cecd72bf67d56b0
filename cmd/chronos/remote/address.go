package remote

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/defaults"
	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/profile"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// ErrNoBroker is the hint that ends the error of a failed Kafka connection.
var ErrNoBroker = errors.New("is the server running? --bootstrap must match its --kafka-addr")

// addresses holds the flags that select a server, and the result of the selection.
type addresses struct {
	bootstrap     []string // empty if the flag was not given, like http and profile
	http, profile string

	// target calls resolve once, so a running command keeps its cluster if the profile file changes.
	target func() (target, error)
	chosen atomic.Pointer[endpoint] // nil before the first HTTP request and after a failed one
}

func newAddresses() *addresses {
	a := new(addresses)
	a.target = sync.OnceValues(a.resolve)
	return a
}

// target holds the addresses of the selected server. They all come from one source, because two
// sources could name different clusters.
type target struct {
	profile.Profile
	source string // names the variable or profile; empty for flags and defaults
}

// explain adds the source of the addresses to err, unless the user can see it on the command line.
func (t target) explain(err error) error {
	if t.source == "" {
		return err
	}
	return fmt.Errorf("%w (the address comes from %s)", err, t.source)
}

func (a *addresses) register(cmd *cobra.Command, bootstrapUsage string) {
	cmd.Flags().Var(flagvalue.Brokers(&a.bootstrap), "bootstrap", bootstrapUsage)
	cmd.Flags().Var(flagvalue.Text(&a.profile, "name"), "profile",
		"use the addresses of this profile; see chronos profile --help")
	_ = cmd.RegisterFlagCompletionFunc("profile", profile.Complete) // The flag exists.
}

// resolve returns the addresses from the source with the highest precedence. It reads the profile
// file only if it needs a profile, so flags and CHRONOS_BOOTSTRAP work even if the file is corrupt.
func (a *addresses) resolve() (t target, err error) {
	if a.profile != "" { // A misspelled name is reported even if other flags override the profile.
		if t, err = fromProfile(a.profile, "--profile"); err != nil {
			return t, err
		}
	}
	list, name := strings.TrimSpace(os.Getenv(profile.BootstrapEnv)), os.Getenv(profile.NameEnv)
	switch {
	case len(a.bootstrap) > 0 || a.http != "":
		return target{Profile: profile.Profile{Bootstrap: a.bootstrap, HTTP: a.http}}, nil
	case a.profile != "":
		return t, nil
	case list != "":
		t.source = profile.BootstrapEnv
		if err := flagvalue.Brokers(&t.Bootstrap).Set(list); err != nil {
			return t, usage.Errorf("environment variable %s=%q: %v", t.source, list, err)
		}
		return t, nil
	default:
		if err := flagvalue.Optional(flagvalue.Text(&name, "name")).Set(name); err != nil {
			return t, usage.Errorf("environment variable %s=%q: %v", profile.NameEnv, name, err)
		}
		return fromProfile(name, profile.NameEnv)
	}
}

// fromProfile returns the addresses of the profile that chosenBy names. If name is empty, it
// returns those of the current profile, or the defaults if no profile is current.
func fromProfile(name, chosenBy string) (t target, err error) {
	file, err := profile.Load()
	if err != nil {
		return t, err
	}
	if name == "" {
		name, chosenBy = file.Current, "chronos profile use"
	}
	if name == "" {
		t.Bootstrap, t.HTTP = []string{defaults.KafkaAddr}, defaults.HTTPAddr
		return t, nil
	}
	if t.Profile, err = file.Find(name); err != nil {
		return t, fmt.Errorf("%w (the name comes from %s)", err, chosenBy)
	}
	t.source = "profile " + name
	return t, nil
}

// Brokers returns the bootstrap addresses that the flags, the environment, the current profile or
// the defaults give. It contacts no broker.
func (c *Command) Brokers() ([]string, error) {
	t, err := c.addresses.target()
	return t.Bootstrap, err
}

// RequireOneBroker returns a usage error if the HTTP requests of cmd could go to several brokers.
func (c *Command) RequireOneBroker(cmd *cobra.Command) error {
	t, err := c.addresses.target()
	if err != nil || t.HTTP != "" || len(t.Bootstrap) == 1 {
		return err
	}
	return t.explain(usage.Errorf("%s concerns one broker, but there are %d bootstrap addresses; "+
		"name the broker with --bootstrap HOST:PORT or --http", cmd.CommandPath(), len(t.Bootstrap)))
}

// AddBootstrapFlags adds --bootstrap and --profile to cmd, which uses the Kafka protocol and must
// already have its RunE. Before cmd runs, *broker is set to the first reachable bootstrap address.
// A Kafka client learns the other brokers from that one, and so never waits for a dead address.
func (c *Command) AddBootstrapFlags(cmd *cobra.Command, broker *string) {
	c.addresses.register(cmd, "Kafka addresses of the brokers; also set by "+profile.BootstrapEnv+
		" or a profile (default "+defaults.KafkaAddr+")")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		t, err := c.addresses.target()
		if err != nil {
			return err
		}
		if *broker, err = reachableBroker(cmd.Context(), t.Bootstrap); err == nil {
			err = run(cmd, args)
		}
		if errors.Is(err, ErrNoBroker) {
			return t.explain(err)
		}
		return err
	}
}

// reachableBroker returns the first of brokers that responds. It returns a single address without
// a check, because the command's own requests report a failure.
func reachableBroker(ctx context.Context, brokers []string) (string, error) {
	if len(brokers) == 1 {
		return brokers[0], nil
	}
	broker, err := firstSuccess(ctx, brokers, func(ctx context.Context, addr string) (string, error) {
		client, err := NewKafkaClient(addr, "chronos-bootstrap")
		if err != nil {
			return "", err
		}
		defer client.Close()
		return addr, client.Ping(ctx)
	})
	if err != nil {
		return "", fmt.Errorf("%w; %w", err, ErrNoBroker)
	}
	return broker, nil
}
