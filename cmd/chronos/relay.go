package main

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/relay"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const relayHelp = `Copy the committed records of topics to another cluster, until SIGTERM or Ctrl-C. Each cluster
may be Kafka or ChronosDB. Consumers with isolation.level=read_committed get each record exactly once.

A new route starts at the first record of SOURCE. The relay creates a missing TARGET, and stores its
position in a topic of the target cluster. Further instances with the same arguments stand by.
See docs/kafka/beside.md.`

const relayHTTPTimeout = 10 * time.Second

func newRelay(c clock.Clock) *cobra.Command {
	o := relay.Options{Name: relay.DefaultName, Clock: c}
	var from, to, httpAddr string
	cmd := &cobra.Command{
		Use:   "relay --from CLUSTER --to CLUSTER SOURCE[:TARGET]...",
		Short: "Copy topics between Kafka and ChronosDB, exactly once",
		Long:  relayHelp,
		Example: `  chronos relay --from kafka:9092 --to chronos:9092 reminders.in:reminders
  chronos relay --from chronos:9092 --to kafka:9092 reminders`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			o.Routes, err = parseRoutes(args, &o)
			if err != nil {
				return err
			}
			warn := func(err error) { o.Logger.Warn("an advertised address is wrong", zap.Error(err)) }
			o.From, err = remote.NamedBy("--from", from, warn)
			if err != nil {
				return err
			}
			o.To, err = remote.NamedBy("--to", to, warn)
			if err != nil {
				return err
			}
			return runRelay(cmd, &o, httpAddr)
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.Var(flagvalue.Text(&from, "cluster"), "from", "bootstrap addresses of the source, or a profile with its TLS and SASL settings")
	f.Var(flagvalue.Text(&to, "cluster"), "to", "bootstrap addresses or profile of the target")
	f.Var(flagvalue.Text(&o.RejectedTopic, "topic"), "rejected-topic",
		"topic of the target for the records that it refuses (default: their partitions wait)")
	f.BoolVar(&o.KeepPartitions, "keep-partitions", false,
		"keep each record's partition number, instead of hashing its key as Java's producer does")
	f.BoolVar(&o.AtLeastOnce, "at-least-once", false, "use no transactions, so a failure can repeat records")
	f.Var(flagvalue.Address(&httpAddr), "http-addr", "serve /health and /metrics at this address")
	f.Var(flagvalue.Text(&o.Name, "prefix"), "name",
		"prefix of the position topics, groups and transactional IDs; a new one copies everything again")
	f.StringSliceVar(&o.Resume, "resume", nil,
		"go on once after the source has lost records, with the `code` from the log or /health")
	return cmd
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

func runRelay(cmd *cobra.Command, o *relay.Options, httpAddr string) error {
	log, err := newLog("info", "auto")
	if err != nil {
		return err
	}
	o.Logger = log.logger
	cmd.SetErr(log.queue)
	defer log.queue.Flush()
	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	r := relay.New(*o)
	if httpAddr != "" {
		listener, err := net.Listen("tcp", httpAddr)
		if err != nil {
			return fmt.Errorf("%w; choose another --http-addr", err)
		}
		server := &http.Server{
			Handler: r.Handler(), ReadTimeout: relayHTTPTimeout, WriteTimeout: relayHTTPTimeout,
		}
		defer server.Close()
		// The goroutine ends when the server is closed.
		go func() { _ = server.Serve(listener) }()
		o.Logger.Info("serving /health and /metrics", zap.Stringer("address", listener.Addr()))
	}
	return r.Run(ctx)
}
