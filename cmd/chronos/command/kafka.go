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

	"github.com/chronosdb/chronosdb/cmd/chronos/defaults"
	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

// kafkaCommandMax bounds one command, which asks a few times.
const kafkaCommandMax = 30 * time.Second

// kafkaCommand is what the commands share that ask a server through Kafka. One of them runs, once.
type kafkaCommand struct {
	remote.Command // for its output
	bootstrap      string
	clock          clock.Clock // of its bars
}

func newKafkaCommand(c clock.Clock) kafkaCommand {
	return kafkaCommand{
		Command:   remote.New(c),
		bootstrap: defaults.KafkaAddr,
		clock:     c,
	}
}

// kafkaClient asks. What kadm has no method for goes through kgo.
type kafkaClient struct {
	*kadm.Client
	kgo *kgo.Client
}

// kafkaRun is what one of the commands does, within a bounded time.
type kafkaRun func(ctx context.Context, client kafkaClient, p *output.Printer, args []string) error

// newAsking builds one of the commands.
func (k *kafkaCommand) newAsking(cmd *cobra.Command, run kafkaRun) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, cancel := context.WithTimeout(cmd.Context(), kafkaCommandMax)
		defer cancel()
		client, err := remote.NewKafkaClient(k.bootstrap, "chronos-"+cmd.Parent().Name())
		if err != nil {
			return err
		}
		defer client.Close()
		return k.unreached(run(ctx, kafkaClient{kadm.NewClient(client), client}, k.Printer(cmd), args))
	}
	k.NewCommand(cmd).Flags().Var(flagvalue.Address(&k.bootstrap),
		"bootstrap", "the server's --kafka-addr")
	return cmd
}

// foundError is what a command itself finds to be wrong.
type foundError struct{ text string }

// Error returns the sentence.
func (e *foundError) Error() string { return e.text }

func foundErrorf(format string, args ...any) error {
	return &foundError{text: fmt.Sprintf(format, args...)}
}

// unreached says more about an error that is neither the server's nor ours.
func (k *kafkaCommand) unreached(err error) error {
	var known *kerr.Error
	var own *foundError
	var mistake *usage.Error
	if err == nil || errors.As(err, &known) || errors.As(err, &own) || errors.As(err, &mistake) {
		return err
	}
	return fmt.Errorf("%s: %w; is a server there? --bootstrap names its --kafka-addr",
		k.bootstrap, err)
}

// withoutLeaderless forgives an answer that lacks partitions which are offline: the others are in
// it.
func withoutLeaderless(err error) error {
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
