package bench

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Limits of the flags.
const (
	countMax      = 1_000_000_000 // a reader keeps one bit for each record
	sizeMax       = 512 << 10     // fits in one batch
	rateMax       = 100_000_000
	partitionsMax = 10_000
	replicasMax   = 100
	durationMax   = 24 * time.Hour
)

// Defaults that make a run take a few seconds.
const (
	defaultCount    = 500_000
	defaultBytesMax = 256 << 20       // lowers defaultCount for large values
	defaultDuration = 3 * time.Second // of a run with a rate
	defaultDueRate  = 10_000
)

// Defaults of --scattered. The lead leaves time for the load and for a restart of the server.
const (
	scatteredCount = 1_000_000
	scatteredLead  = 2 * time.Minute
)

const benchHelp = `Measure the throughput and latency of a running server.

Each command creates a temporary topic and deletes it afterwards, also after Ctrl-C. With --topic
it uses an existing topic, and never deletes it. Records are uncompressed, have a 16-byte key, and
are sent by one idempotent producer with acks=all. The command reads its records back, and fails
if a record is lost, duplicated or early.`

const produceHelp = `Measure how fast the server acknowledges records.

Without --rate the producer sends as fast as it can, so the latency is mostly time in the client's
buffer. With --rate the latency counts from the time at which each record should have been sent,
so a stall counts for every record that it delays. With --topic the records stay in that topic.`

const consumeHelp = `Measure how fast one consumer reads records, and how long each poll takes.

The command fills a temporary topic first, so the server probably reads from its page cache. With
--topic it writes nothing, and reads the records that the topic already has.`

const scheduleHelp = `Measure how fast the server accepts scheduled records, and how late they are.

The producer sends all records as fast as it can. The first record is due after --in, and the
others follow at --rate. Lateness is the time from a record's due time to its arrival at the
consumer. It compares this machine's clock with the server's, so synchronize the two clocks.
With --topic the records are delivered to that topic, even after Ctrl-C.

With --scattered the records resemble reminders, which tests the server's disk. They have schedule
IDs and incompressible values. Every tenth is due at a random time, at --rate on average, and the
others stay pending until the topic is deleted. --duration changes how many are due. The defaults
become --count 1000000 --size 1KiB --partitions 12 --in 2m. For a cold cache, wait until the
records are accepted. Then stop the server, drop its machine's page cache, and start it again.`

// options holds the flags of one subcommand.
type options struct {
	topic                string // empty means a temporary topic
	count, size, rate    int64  // a count or rate of 0 means that there is none
	partitions, replicas int64
	duration, in         time.Duration
	timeout              time.Duration
	scattered            bool
}

// records returns the number of records to send. A duration with a rate becomes a number of
// records, so that a stalled run still sends and measures all of them.
func (o options) records() int64 {
	limit, duration := int64(countMax), o.duration
	switch {
	case o.count > 0:
		limit = o.count
	case duration == 0 && o.rate == 0:
		limit = min(defaultCount, defaultBytesMax/o.size)
	case duration == 0:
		duration = defaultDuration
	}
	if o.rate > 0 && duration > 0 {
		return min(limit, max(1, o.rate*duration.Milliseconds()/1000))
	}
	return limit
}

// applyScatteredDefaults sets the options whose flags were not given.
func (o *options) applyScatteredDefaults(cmd *cobra.Command) {
	o.count = cmp.Or(o.count, scatteredCount)
	if !cmd.Flags().Changed("size") {
		o.size = load.ScatterBytes
	}
	if !cmd.Flags().Changed("partitions") {
		o.partitions = load.ScatterPartitions
	}
	if !cmd.Flags().Changed("in") {
		o.in = scatteredLead
	}
}

// dueRecords returns the number of records that fall due during a run of chronos bench schedule.
func (o options) dueRecords() int64 {
	if o.scattered && o.duration == 0 {
		return max(1, o.count/load.ScatterOneIn)
	}
	return o.records()
}

// dialer creates a client of the server that the command line names.
type dialer func(opts ...kgo.Opt) (*kgo.Client, error)

// addAddress adds the common flags to cmd, and returns the dialer that they configure.
func addAddress(server *remote.Command, cmd *cobra.Command) dialer {
	var bootstrap remote.Broker
	server.AddBootstrapFlags(server.NewCommand(cmd), &bootstrap)
	return func(opts ...kgo.Opt) (*kgo.Client, error) {
		return bootstrap.NewClient("chronos-bench", opts...)
	}
}

// New returns the command chronos bench.
func New(c clock.Clock) *cobra.Command {
	return usage.Parent("bench", "Measure the throughput and latency of a server", benchHelp,
		newProduce(c), newConsume(c), newSchedule(c))
}

func newProduce(c clock.Clock) *cobra.Command {
	o := &options{}
	cmd := newWorkload(c, o, (*run).produce, &cobra.Command{
		Use:   "produce",
		Short: "Measure the produce rate and latency",
		Long:  produceHelp,
		Example: "  chronos bench produce --size 1KiB --partitions 8 --duration 10s\n" +
			"  chronos bench produce --rate 10000 -o json",
	})
	cmd.Flags().Var(flagvalue.Integer(&o.rate, 0, rateMax), "rate",
		"records to send per second; 0 sends as fast as possible")
	cmd.Flags().Var(flagvalue.Duration(&o.duration, 0, durationMax), "duration",
		"how long to send, unless --count is reached first")
	return cmd
}

func newConsume(c clock.Clock) *cobra.Command {
	return newWorkload(c, &options{}, (*run).consume, &cobra.Command{
		Use:     "consume",
		Short:   "Measure the consume rate",
		Long:    consumeHelp,
		Example: "  chronos bench consume -n 2000000\n  chronos bench consume -t orders",
	})
}

func newSchedule(c clock.Clock) *cobra.Command {
	o := &options{rate: defaultDueRate, in: 2 * time.Second}
	cmd := newWorkload(c, o, (*run).schedule, &cobra.Command{
		Use:   "schedule",
		Short: "Measure the accept rate and lateness of scheduled records",
		Long:  scheduleHelp,
		Example: "  chronos bench schedule --rate 50000 --duration 10s --in 5s\n" +
			"  chronos bench schedule --rate 0 -n 1000000 --in 10s\n" +
			"  chronos bench schedule --scattered",
	})
	cmd.Flags().Var(flagvalue.Integer(&o.rate, 0, rateMax), "rate",
		"records due per second; 0 makes all records due at once")
	cmd.Flags().Var(flagvalue.Duration(&o.duration, 0, durationMax), "duration",
		"time over which the records are due, unless --count is reached first")
	cmd.Flags().Var(flagvalue.Duration(&o.in, 0, durationMax), "in",
		"time from the start until the first record is due")
	cmd.Flags().BoolVar(&o.scattered, "scattered", false,
		"send reminders with IDs, of which a tenth fall due in random order")
	return cmd
}

// workload puts a load on the topic of a run and measures it.
type workload func(r *run, ctx context.Context) (*report, error)

// newWorkload makes cmd run a workload, and adds the flags that all workloads have.
func newWorkload(c clock.Clock, o *options, work workload, cmd *cobra.Command) *cobra.Command {
	server := remote.New(c)
	var dial dialer
	cmd.Args = usage.NoArguments
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := o.check(cmd); err != nil {
			return err
		}
		if o.scattered {
			o.applyScatteredDefaults(cmd)
		}
		r := &run{options: *o, clock: c, dial: dial, screen: cmd.ErrOrStderr()}
		result, err := r.execute(cmd.Context(), work)
		if result == nil {
			return err
		}
		result.Benchmark = cmd.Name()
		printErr := result.print(server.Printer(cmd), r.screen)
		return joinErrors(result.verdict(o.timeout), joinErrors(printErr, err))
	}
	dial = addAddress(&server, cmd)
	o.size, o.partitions, o.timeout = 100, 1, 30*time.Second
	f := cmd.Flags()
	f.VarP(flagvalue.Text(&o.topic, "topic"), "topic", "t",
		"an existing topic to use instead of a temporary one")
	f.VarP(flagvalue.Integer(&o.count, 0, countMax), "count", "n",
		"number of records (default: enough for a few seconds)")
	f.Var(flagvalue.Size(&o.size, 1, sizeMax), "size", "size of each record's value")
	f.Var(flagvalue.Integer(&o.partitions, 1, partitionsMax), "partitions",
		"number of partitions of the temporary topic")
	o.replicas = -1
	f.Var(flagvalue.Integer(&o.replicas, -1, replicasMax), "replicas",
		"replication factor of the temporary topic; -1 is the server's default")
	f.Var(flagvalue.Duration(&o.timeout, time.Millisecond, durationMax), "timeout",
		"fail if the server makes no progress for this long")
	return cmd
}

// check rejects flags that would have no effect.
func (o options) check(cmd *cobra.Command) error {
	unused := []string{"partitions", "replicas"}
	if o.scattered { // It would leave most of its records pending for days.
		unused = append(unused, "scattered")
	}
	if cmd.Name() == "consume" {
		unused = append(unused, "size")
	}
	for _, name := range unused {
		if o.topic != "" && cmd.Flags().Changed(name) {
			return usage.Errorf("--%s applies only to a temporary topic; omit it or --topic", name)
		}
	}
	if cmd.Name() == "schedule" && o.rate == 0 && o.duration > 0 {
		return usage.Errorf("--rate 0 makes all records due at once; use --count, not --duration")
	}
	return nil
}
