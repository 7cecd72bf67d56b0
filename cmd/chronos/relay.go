package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/monitor"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/signals"
	"github.com/chronosdb/chronosdb/cmd/chronos/relay"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/batch/timetext"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const relayHelp = `Add scheduled delivery to a Kafka, until SIGTERM or Ctrl-C. For each TOPIC, the relay copies Kafka's
TOPIC.in to TOPIC in ChronosDB, and the due records back to Kafka's TOPIC. INPUT:TOPIC:OUTPUT gives the
Kafka topics other names. Deliveries wait for the relay, so an outage does not undo a cancellation.
Consumers with isolation.level=read_committed get each record exactly once.

With --from and --to, it only copies each SOURCE[:TARGET] between any two clusters. A target in
ChronosDB waits for the relay from the first record with a schedule ID on.

The relay creates the missing topics, and stores its positions in the clusters. Further instances with
the same arguments stand by. See docs/kafka/beside.md.`

// relayFlags are the flags that are not fields of relay.Options.
type relayFlags struct {
	kafka, chronos, from, to, start, httpAddr string
	topics                                    []string
	isDryRun                                  bool
}

func newRelay(c clock.Clock) *cobra.Command {
	o := relay.Options{Name: relay.DefaultName, Clock: c}
	var r relayFlags
	cmd := &cobra.Command{
		Use:   "relay --kafka CLUSTER --chronos CLUSTER [INPUT:]TOPIC[:OUTPUT]...",
		Short: "Copy topics between Kafka and ChronosDB, exactly once",
		Long:  relayHelp,
		Example: `  chronos relay --kafka kafka:9092 --chronos chronos:9092 reminders
  chronos relay --from kafka:9092 --to chronos:9092 orders`,
		RunE: func(cmd *cobra.Command, args []string) error {
			log, err := newLog("info", "auto")
			if err != nil {
				return err
			}
			o.Logger = log.logger
			all, err := r.options(o, append(args, r.topics...))
			if err != nil {
				return err
			}
			defer log.queue.Flush()
			if r.isDryRun {
				return printRelayNeeds(cmd, relay.New(all...), r.isBeside())
			}
			cmd.SetErr(log.queue)
			return runRelay(cmd, relay.New(all...), r.httpAddr, o.Logger)
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.Var(flagvalue.Text(&r.kafka, "cluster"), "kafka", "bootstrap addresses of Kafka, or a profile with its TLS and SASL settings")
	f.Var(flagvalue.Text(&r.chronos, "cluster"), "chronos", "bootstrap addresses or profile of ChronosDB")
	f.Var(flagvalue.Text(&r.from, "cluster"), "from", "bootstrap addresses or profile of the source, for one direction")
	f.Var(flagvalue.Text(&r.to, "cluster"), "to", "bootstrap addresses or profile of the target")
	f.StringArrayVarP(&r.topics, "topic", "t", nil, "the `topic`, instead of the TOPIC argument")
	f.BoolVar(&r.isDryRun, "dry-run", false, "print the topics and ACLs that the relay needs, and change nothing")
	f.Var(flagvalue.Text(&o.RejectedTopic, "topic"), "rejected-topic",
		"topic for the records that a target refuses (default TOPIC.rejected; with --from, their partitions wait)")
	f.BoolVar(&o.KeepPartitions, "keep-partitions", false,
		"keep each record's partition number, instead of hashing its key as Java's producer does")
	f.BoolVar(&o.AtLeastOnce, "at-least-once", false,
		"use no transactions in --kafka or --to, so a failure can repeat records")
	monitor.AddFlag(f, &r.httpAddr)
	f.Var(flagvalue.Text(&o.Name, "prefix"), "name",
		"prefix of the position topics, groups and transactional IDs; a new one has no positions")
	f.Var(flagvalue.Text(&r.start, "time"), "start",
		"where a new route begins, or one that resumes after a topic or its position was lost: earliest, latest or a time")
	f.StringSliceVar(&o.Resume, "resume", nil,
		"go on once after a topic has lost records, with the `code` from the log or /health")
	return cmd
}

func (r *relayFlags) isBeside() bool { return r.kafka != "" || r.chronos != "" }

// options completes o for the form of the command.
func (r *relayFlags) options(o relay.Options, args []string) (all []relay.Options, err error) {
	flags, clusters := [2]string{"--from", "--to"}, [2]string{r.from, r.to}
	var pairs []relay.Pair
	switch isAlone := r.from != "" || r.to != ""; {
	case isAlone && r.isBeside():
		return nil, usage.Errorf("use either --kafka and --chronos, or --from and --to")
	case isAlone:
		o.Routes, err = parseRoutes(args, &o)
	default:
		flags, clusters = [2]string{"--kafka", "--chronos"}, [2]string{r.kafka, r.chronos}
		pairs, err = parsePairs(args)
	}
	if err == nil {
		o.Start, err = parseStart(r.start)
	}
	warn := func(err error) { o.Logger.Warn("an advertised address is wrong", zap.Error(err)) }
	for i, cluster := range []*relay.Cluster{&o.From, &o.To} {
		if err == nil {
			*cluster, err = remote.NamedBy(flags[i], clusters[i], warn)
		}
	}
	if err != nil || pairs == nil {
		return []relay.Options{o}, err
	}
	all = relay.Beside(o, pairs)
	for _, one := range all {
		if _, err := parseRoutes([]string{one.Routes[0].String()}, &one); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func parseStart(text string) (start *int64, _ error) {
	switch strings.ToLower(text) {
	case "":
		return start, nil
	case "earliest":
		return new(service.Earliest), nil
	case "latest":
		return new(service.Latest), nil
	}
	at, err := timetext.ParseTime(text)
	if err != nil {
		return nil, usage.Errorf("--start %q is neither earliest nor latest, and as a time it %v", text, err)
	}
	return new(max(int64(at), 0)), nil
}

func parsePairs(args []string) (pairs []relay.Pair, _ error) {
	if len(args) == 0 {
		return nil, usage.Errorf("name at least one topic, as TOPIC or INPUT:TOPIC:OUTPUT")
	}
	for _, arg := range args {
		names := strings.Split(strings.TrimSpace(arg), ":")
		if len(names) == 1 {
			names = []string{names[0] + ".in", names[0]}
		}
		p := relay.Pair{Input: names[0], Topic: names[1], Output: strings.Join(names[2:], ":")}
		if len(names) == 2 {
			p.Output = p.Topic
		}
		if err := cmp.Or(metadata.ValidTopicName(p.Topic), metadata.ValidTopicName(p.Input),
			metadata.ValidTopicName(p.Output)); err != nil {
			return nil, usage.Errorf("%q: %v; write TOPIC or INPUT:TOPIC:OUTPUT, with spaces between topics", arg, err)
		}
		if !slices.Contains(pairs, p) {
			pairs = append(pairs, p)
		}
	}
	for _, p := range pairs {
		if slices.ContainsFunc(pairs, func(q relay.Pair) bool { return q.Output == p.Input }) {
			return nil, usage.Errorf("topic %s would be both an input and an output, so its records would circle "+
				"forever; let producers write to a topic of their own, such as %[1]s.in", p.Input)
		}
	}
	return pairs, nil
}

func parseRoutes(args []string, o *relay.Options) (routes []relay.Route, _ error) {
	if len(args) == 0 {
		return nil, usage.Errorf("name at least one topic, as SOURCE or SOURCE:TARGET")
	}
	if err := metadata.ValidTopicName(o.RejectedTopic); err != nil && o.RejectedTopic != "" {
		return nil, usage.Errorf("--rejected-topic: %v", err)
	}
	for _, arg := range args {
		source, target, isRenamed := strings.Cut(strings.TrimSpace(arg), ":")
		if !isRenamed {
			target = source
		}
		route := relay.Route{Source: source, Target: target}
		if err := cmp.Or(metadata.ValidTopicName(source), metadata.ValidTopicName(target)); err != nil {
			return nil, usage.Errorf("%q: %v; write SOURCE or SOURCE:TARGET, with spaces between topics", arg, err)
		}
		if err := metadata.ValidTopicName(route.ID(o.Name)); err != nil {
			return nil, usage.Errorf("--name: %v", err)
		}
		if target == o.RejectedTopic {
			return nil, usage.Errorf("--rejected-topic %s is also a target; choose another name", target)
		}
		if !slices.Contains(routes, route) {
			routes = append(routes, route)
		}
	}
	return routes, nil
}

func runRelay(cmd *cobra.Command, r *relay.Relay, httpAddr string, logger *zap.Logger) error {
	signals.Unattended()
	ctx, stop := signals.Context(cmd.Context())
	defer stop()
	return monitor.Serve(httpAddr, r.Handler(), logger, func() error { return r.Run(ctx) })
}
