package command

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Timeout limits the total time of all requests of one admin command. It outlasts a leader change.
const Timeout = 30 * time.Second

// Kafka holds the state shared by commands that use the Kafka protocol. Subcommands can
// share one value, because a process runs only one command.
type Kafka struct {
	remote.Command               // provides the addresses, the output format and signal handling
	Bootstrap      remote.Broker // a reachable broker, set by AddBootstrapFlags
	Clock          clock.Clock   // times progress bars and retries
}

// NewKafka returns the state with the defaults of its flags.
func NewKafka(c clock.Clock) Kafka {
	return Kafka{Command: remote.New(c), Clock: c}
}

// Admin is an admin client. Requests for which kadm has no method are sent through Raw.
type Admin struct {
	*kadm.Client
	Raw *kgo.Client
}

// Cluster returns the client for the operations of package service.
func (c Admin) Cluster() service.Cluster { return remote.Cluster{Client: c.Raw} }

// kafkaRun is the body of an admin command. Its context expires after Timeout.
type kafkaRun func(ctx context.Context, client Admin, p *output.Printer, args []string) error

// NewAdminCommand adds the common flags to cmd, and makes cmd call run with a new Kafka client.
func (k *Kafka) NewAdminCommand(cmd *cobra.Command, run kafkaRun) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return k.RunAdmin(cmd, args, run) }
	k.AddBootstrapFlags(k.NewCommand(cmd), &k.Bootstrap)
	return cmd
}

// RunAdmin calls run with a new Kafka client.
func (k *Kafka) RunAdmin(cmd *cobra.Command, args []string, run kafkaRun) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), Timeout)
	defer cancel()
	client, err := k.Bootstrap.NewClient("chronos-" + cmd.Parent().Name())
	if err != nil {
		return err
	}
	defer client.Close()
	return k.WithConnectHint(run(ctx, Admin{kadm.NewClient(client), client}, k.Printer(cmd), args))
}

// WithConnectHint adds a hint to check the server's address. It returns Kafka error codes, command
// errors and usage errors unchanged, because they are not connection failures.
func (k *Kafka) WithConnectHint(err error) error {
	if err == nil || service.IsAnswer(err) || errors.As(err, new(*usage.Error)) {
		return err
	}
	return fmt.Errorf("%s: %w; %w", k.Bootstrap.Addr, err, remote.ErrNoBroker)
}

// ignoreLeaderless returns nil if err reports only partitions without a leader. The response still
// contains the other partitions in that case.
func ignoreLeaderless(err error) error {
	var shards *kadm.ShardErrors
	if !errors.As(err, &shards) {
		return err
	}
	for _, one := range shards.Errs {
		if !errors.Is(one.Err, kerr.LeaderNotAvailable) {
			return err
		}
	}
	return nil
}

// AtLeastOne requires at least one argument, which the error calls name.
func AtLeastOne(name string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return nil
		}
		return usage.Errorf("%s requires at least one %s", cmd.CommandPath(), name)
	}
}
