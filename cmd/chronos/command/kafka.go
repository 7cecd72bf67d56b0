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

// kafkaTimeout limits the total time of all requests of one admin command.
const kafkaTimeout = 30 * time.Second

// kafkaCommand holds the state shared by commands that use the Kafka protocol. Subcommands can
// share one value, because a process runs only one command.
type kafkaCommand struct {
	remote.Command               // provides the addresses, the output format and signal handling
	bootstrap      remote.Broker // a reachable broker, set by AddBootstrapFlags
	clock          clock.Clock   // times progress bars and retries
}

func newKafkaCommand(c clock.Clock) kafkaCommand {
	return kafkaCommand{Command: remote.New(c), clock: c}
}

// kafkaClient is an admin client. Requests for which kadm has no method are sent through kgo.
type kafkaClient struct {
	*kadm.Client
	kgo *kgo.Client
}

func (c kafkaClient) cluster() service.Cluster { return remote.Cluster{Client: c.kgo} }

// kafkaRun is the body of an admin command. Its context expires after kafkaTimeout.
type kafkaRun func(ctx context.Context, client kafkaClient, p *output.Printer, args []string) error

// newAdminCommand adds the common flags to cmd, and makes cmd call run with a new Kafka client.
func (k *kafkaCommand) newAdminCommand(cmd *cobra.Command, run kafkaRun) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, cancel := context.WithTimeout(cmd.Context(), kafkaTimeout)
		defer cancel()
		client, err := k.bootstrap.NewClient("chronos-" + cmd.Parent().Name())
		if err != nil {
			return err
		}
		defer client.Close()
		return k.withConnectHint(run(ctx, kafkaClient{kadm.NewClient(client), client}, k.Printer(cmd),
			args))
	}
	k.AddBootstrapFlags(k.NewCommand(cmd), &k.bootstrap)
	return cmd
}

func commandErrorf(format string, args ...any) error {
	return service.Errorf(format, args...)
}

// withConnectHint adds a hint to check the server's address. It returns Kafka error codes, command
// errors and usage errors unchanged, because they are not connection failures.
func (k *kafkaCommand) withConnectHint(err error) error {
	var kafkaErr *kerr.Error
	var own *service.Error
	var usageErr *usage.Error
	if err == nil || errors.As(err, &kafkaErr) || errors.As(err, &own) || errors.As(err, &usageErr) {
		return err
	}
	return fmt.Errorf("%s: %w; %w", k.bootstrap.Addr, err, remote.ErrNoBroker)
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
