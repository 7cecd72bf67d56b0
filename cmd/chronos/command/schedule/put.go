package schedule

import (
	"context"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/record"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/batch"
)

const putHelp = `Send one record for later delivery, over the Kafka protocol.

Set the due time with --in, --at, --cron or --every. Combine --every with --in or --at to set the
first delivery; --in applies only to a new series. With --tz, --every 1d keeps its time of day
across daylight saving changes. The server validates these flags, and does not store a record that
it rejects. The record's value is --value, or standard input if that flag is not given.

With --jitter, the server picks a time in the window that starts at the due time. The command prints
that window, and chronos schedule list shows the time that was picked.

A record with --id replaces the topic's pending record with the same schedule ID. Unless it recurs,
it also replaces the jobs with that ID that wait or are dead, except in a unique queue.

The command prints the partition, and on standard error the due time by the server's clock. For a
recurring record that was pending, it has the next run. It warns if the server drops the record as a
duplicate of an earlier --message-id.`

func (s *scheduleCommand) newPut() *cobra.Command {
	var p put
	cmd := s.NewCommand(&cobra.Command{
		Use:   "put",
		Short: "Schedule a record over the Kafka protocol",
		Long:  putHelp,
		Example: "  chronos schedule put --topic orders --key customer-7 --value hello --in 10m\n" +
			"  chronos schedule put --topic orders --at 2030-12-24T18:00:00+01:00 < order.json\n" +
			"  chronos schedule put --topic reports --id daily --value go --cron '30 9 * * MON-FRI' " +
			"--tz Europe/Berlin\n" +
			"  chronos schedule put --topic alarms --value up --at 2030-10-20T09:00+02:00 --every 1d " +
			"--tz Europe/Berlin",
		Args: usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			m, err := p.message(cmd)
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), remote.ProduceTimeout)
			defer cancel()
			name := record.NameOf(m.Record.Headers)
			job, _ := s.Client().Recurring(ctx, m.Topic, name) // After an error, the record seems new.
			m.Created = s.Printer(cmd).Now
			client, err := p.broker.NewClient("chronos-schedule-put")
			if err != nil {
				return err
			}
			defer client.Close()
			resp, err := remote.Produce(ctx, p.broker, client, m)
			if err != nil {
				return err
			}
			if job != nil {
				job, _ = s.Client().Recurring(ctx, m.Topic, name)
			}
			if job != nil { // A series keeps its partition.
				resp.Partition = job.Partition
			}
			return printReceipt(s.Printer(cmd), cmd.ErrOrStderr(), resp, m.Record, job)
		},
	})
	s.AddBootstrapFlags(cmd, &p.broker)
	flags := cmd.Flags()
	p.register(flags)
	commonflag.DueAsAt(flags)
	return cmd
}

// put holds the flags of chronos schedule put.
type put struct {
	broker            remote.Broker
	topic, key, value string
	partition         int32
	headers           []string // the record's own headers, as name=value
}

func (p *put) register(flags *pflag.FlagSet) {
	flags.StringVarP(&p.topic, "topic", "t", "", "the topic")
	flags.StringVarP(&p.key, "key", "k", "", "the key (default: none)")
	flags.StringVar(&p.value, "value", "", "the value (default: read from standard input)")
	for _, o := range record.Options {
		if o.Flag != "" {
			flags.StringP(o.Flag, map[string]string{"count": "n"}[o.Flag], "", o.Help)
		}
	}
	flags.Int32VarP(&p.partition, "partition", "p", remote.PartitionAny,
		"the partition (default: chosen by the key, or else by the schedule ID)")
	flags.Lookup("partition").DefValue = "0" // --help omits a zero default.
	flags.StringArrayVarP(&p.headers, "header", "H", nil,
		"a header name=value of the record; may be repeated")
}

// message validates the flags and builds the record.
func (p *put) message(cmd *cobra.Command) (remote.Message, error) {
	m := remote.Message{Topic: p.topic, Partition: p.partition}
	flags := cmd.Flags()
	switch {
	case p.topic == "":
		return m, usage.Errorf("--topic is required")
	case flags.Changed("partition") && p.partition < 0:
		return m, usage.Errorf("--partition is %d; partitions are numbered from 0", p.partition)
	case !slices.ContainsFunc([]string{"in", "at", "cron", "every"}, flags.Changed):
		return m, usage.Errorf("one of --in, --at, --cron and --every is required")
	}
	if flags.Changed("key") {
		m.Record.Key = []byte(p.key)
	}
	var err error
	m.Record.Headers, err = record.ParseHeaders(p.headers)
	if err != nil {
		return m, err
	}
	for _, h := range m.Record.Headers {
		if batch.IsControlHeader([]byte(h.Key)) {
			return m, usage.Errorf("--header %s: set this control header with its own flag, see --help",
				h.Key)
		}
		if name := []byte(h.Key); batch.IsServerHeader(name) || batch.IsJobHeader(name) {
			return m, usage.Errorf("--header %s: the server sets this header; choose another name", h.Key)
		}
	}
	for _, o := range record.Options {
		option, err := record.FlagHeaders(flags, o.Flag)
		if err != nil {
			return m, err
		}
		m.Record.Headers = append(m.Record.Headers, option...)
	}
	if flags.Changed("value") {
		m.Record.Value = []byte(p.value)
		return m, nil
	}
	m.Record.Value, err = remote.ReadValue(cmd.InOrStdin(), cmd.ErrOrStderr())
	return m, err
}
