package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/defaults"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/profile"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

// ErrNoBroker is the hint that ends the error of a failed Kafka connection.
var ErrNoBroker = errors.New("is the server running? --bootstrap must match its --kafka-addr")

// addresses holds the flags that select a server, and the result of the selection.
type addresses struct {
	bootstrap     []string // empty if the flag was not given, like http and profile
	http, profile string
	notices       io.Writer // the running command's standard error

	// target calls resolve once, so a running command keeps its cluster if the profile file changes.
	target func() (target, error)
	chosen atomic.Pointer[endpoint]     // nil before the first HTTP request and after a failed one
	others atomic.Pointer[otherBrokers] // nil unless HTTPClient.LearnBrokers has set it

	first        atomic.Pointer[endpoint] // the first value of chosen
	hasRechecked atomic.Bool              // see HTTPClient.leavesCutOffBroker
}

func newAddresses() *addresses {
	a := &addresses{notices: io.Discard}
	a.target = sync.OnceValues(func() (target, error) {
		t, err := a.resolve()
		if err == nil {
			err = t.credentials.load()
		}
		return t, err
	})
	return a
}

// target holds the addresses of the selected server. They all come from one source, because two
// sources could name different clusters.
type target struct {
	Bootstrap   []string
	HTTP        string
	source      string // names the variable or profile; empty for flags and defaults
	chosenBy    string // names the flag, variable or command that has selected the profile
	credentials credentials
}

func (t target) broker(addr string) Broker {
	return Broker{Addr: addr, credentials: &t.credentials}
}

// contains reports whether all addresses of other are addresses of t.
func (t target) contains(other target) bool {
	for _, addr := range other.Bootstrap {
		if !slices.ContainsFunc(t.Bootstrap, func(b string) bool { return strings.EqualFold(b, addr) }) {
			return false
		}
	}
	return other.HTTP == "" || strings.EqualFold(other.HTTP, t.HTTP)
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
		"use the addresses and credentials of this profile; see chronos profile --help")
	_ = cmd.RegisterFlagCompletionFunc("profile", profile.Complete) // The flag exists.
}

// resolve returns the addresses from the source with the highest precedence, and the credentials
// that may be sent to them. Flags and CHRONOS_BOOTSTRAP work even if the profile file is corrupt.
func (a *addresses) resolve() (t target, _ error) {
	saved, err := a.selectedProfile()
	isNamed := a.profile != ""
	switch list := strings.TrimSpace(os.Getenv(profile.BootstrapEnv)); {
	case isNamed && err != nil: // A misspelled name is reported even if flags override the profile.
		return t, err
	case len(a.bootstrap) > 0 || a.http != "":
		t.Bootstrap, t.HTTP = a.bootstrap, a.http
	case isNamed || list == "":
		return saved, err
	default:
		t.source, isNamed = profile.BootstrapEnv, saved.chosenBy == profile.NameEnv
		if err := flagvalue.Brokers(&t.Bootstrap).Set(list); err != nil {
			return t, usage.Errorf("environment variable %s=%q: %v", t.source, list, err)
		}
	}
	if isNamed || saved.contains(t) {
		t.credentials = saved.credentials
	} else if saved.credentials.Security != (profile.Security{}) {
		t.credentials.withheld = saved.credentials.profile
	}
	return t, nil
}

// selectedProfile returns the profile that --profile, CHRONOS_PROFILE or the profile file selects.
func (a *addresses) selectedProfile() (target, error) {
	if a.profile != "" {
		return fromProfile(a.profile, "--profile")
	}
	name := os.Getenv(profile.NameEnv)
	if err := flagvalue.Optional(flagvalue.Text(&name, "name")).Set(name); err != nil {
		return target{}, usage.Errorf("environment variable %s=%q: %v", profile.NameEnv, name, err)
	}
	return fromProfile(name, profile.NameEnv)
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
	p, err := file.Find(name)
	if err != nil {
		return t, fmt.Errorf("%w (the name comes from %s)", err, chosenBy)
	}
	return target{
		Bootstrap: p.Bootstrap, HTTP: p.HTTP, source: "profile " + name, chosenBy: chosenBy,
		credentials: credentials{Security: p.Security, profile: name},
	}, nil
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
func (c *Command) AddBootstrapFlags(cmd *cobra.Command, broker *Broker) {
	c.addresses.register(cmd, "Kafka addresses of the brokers; also set by "+profile.BootstrapEnv+
		" or a profile (default "+defaults.KafkaAddr+")")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		t, err := c.addresses.target()
		if err != nil {
			return err
		}
		*broker, err = t.reachableBroker(cmd.Context())
		if err == nil {
			err = broker.run(cmd, func() error { return run(cmd, args) })
		}
		if errors.Is(err, ErrNoBroker) {
			return t.explain(err)
		}
		return err
	}
}

// run calls the body of a command that uses b, and explains failures of TLS, SASL, ACLs and
// advertised addresses.
func (b *Broker) run(cmd *cobra.Command, body func() error) error {
	ctx, abort := context.WithCancelCause(cmd.Context())
	defer abort(nil)
	cmd.SetContext(ctx)
	b.abort = abort
	only := target{Bootstrap: []string{b.Addr}, credentials: *b.credentials}
	b.watch = newAddressWatch(only, clock.Real(), func(err error) {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", err)
	})
	defer b.watch.stop()
	defer context.AfterFunc(ctx, b.watch.stop)()
	err := body()
	if ctx.Err() == nil {
		err = b.watch.explain(err)
	}
	switch {
	case IsAccessError(context.Cause(ctx)):
		return context.Cause(ctx)
	case err == nil:
		return nil
	case errors.Is(err, ErrNoBroker):
		return cmp.Or(b.diagnose(ctx, err), err)
	default:
		return b.credentials.explainDenial(err)
	}
}

// reachableBroker returns the first bootstrap broker that can serve. It returns a single broker
// without a check, because the command's own requests report a failure.
func (t target) reachableBroker(ctx context.Context) (Broker, error) {
	if len(t.Bootstrap) == 1 {
		return t.broker(t.Bootstrap[0]), nil
	}
	b, err := firstSuccess(ctx, t.Bootstrap, func(ctx context.Context, addr string) (Broker, error) {
		b := t.broker(addr)
		known, err := b.inspect(ctx, attemptTimeout, nil)
		if err != nil {
			return b, cmp.Or(b.diagnose(ctx, err), err)
		}
		return b, checkContact(known)
	})
	if err != nil && !IsAccessError(err) {
		err = fmt.Errorf("%w; %w", err, ErrNoBroker)
	}
	return b, err
}
