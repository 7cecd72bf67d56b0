package main

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/healthcheck"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/signals"
	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/logqueue"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/process"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const serveHelp = `Start the server.

Every flag has a default. Without flags, only this machine can connect, and the data is in ./data.
A flag can also be set by an environment variable (--tick-ms as CHRONOS_TICK_MS) or by a key in the
YAML file given by --config (tick-ms: 1). The command line overrides the environment, and the
environment overrides the file. An unknown name is an error.

To admit other machines safely, let chronos secure write a configuration with TLS and ACLs.

With --dev, the server is for tests: its data is in a temporary directory that is removed at exit,
and chronos clock advance moves its clock forward.

On SIGTERM or SIGINT, the server finishes the requests in progress and exits with code 0. A second
signal stops it immediately. That is also safe, because acknowledged records are on disk.`

func newServe() *cobra.Command {
	c := config.Default()
	cmd := &cobra.Command{
		Use:     "serve",
		Short:   "Start the server",
		Long:    serveHelp,
		Example: "  chronos serve\n  chronos serve --data-dir /var/lib/chronosdb --num-partitions 4",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := c.Resolve(cmd.Flags(), os.Environ()); err != nil {
				return err
			}
			log, err := newLog(c.LogLevel, c.LogFormat)
			if err != nil {
				return err
			}
			signals.Unattended()
			cmd.SetErr(log.queue)
			defer log.queue.Flush()
			banner := logqueue.NewPlain(cmd.OutOrStdout()) // It often has the same reader as the log.
			defer banner.Flush()
			for _, override := range c.Overrides() {
				log.logger.Warn("a setting has no effect: " + override)
			}
			ctx, stop := signals.Context(cmd.Context())
			defer stop()
			// Restore default handling after the first signal, so that a second one ends the process.
			context.AfterFunc(ctx, stop)
			o := server.Options{
				Config: c, Banner: banner, Logger: log.logger, LogLevels: log.levels, LogQueue: log.queue,
				OnFailure: log.fail,
			}
			o.FitInto(process.ReadMemoryLimits())
			process.SpareProcessors()
			vfs.GrowFDTable()
			return serve(ctx, o)
		},
	}
	usage.GroupFlags(cmd, config.HelpSections)
	c.Register(cmd.Flags())
	return cmd
}

// serve runs a server until ctx ends or the Kafka listener fails.
func serve(ctx context.Context, o server.Options) error {
	defer process.StartMemoryLimiter(clock.Real(), o.Budgets).Close()
	o.Version = versionText()
	responder := healthcheck.Listen(healthcheck.Socket(), clock.Real())
	defer responder.Close()
	stopWaiting := notifyDespiteQuorum(o)
	s, err := server.Start(ctx, o)
	stopWaiting()
	if errors.Is(err, context.Canceled) {
		return nil // A signal interrupted the start.
	} else if err != nil {
		return err
	}
	responder.Follow(s.IsReady)
	notifyReady(o.Logger, "serving")
	select {
	case <-ctx.Done():
		o.Logger.Info("stopping: received a signal")
	case <-s.Done():
	}
	return s.Close()
}

// quorumWait is how long systemd waits for the start of a broker.
const quorumWait = 5 * time.Second

// notifyDespiteQuorum reports a broker as started after quorumWait. A broker waits for the others,
// and a script may start those only when systemctl has returned. After stop, nothing is reported.
func notifyDespiteQuorum(o server.Options) (stop func()) {
	if !o.Config.Cluster.IsEnabled() {
		return func() {}
	}
	done := make(chan struct{})
	timer := clock.Real().AfterFunc(quorumWait, func() {
		defer close(done)
		notifyReady(o.Logger, "starting: recovering, or waiting for the other brokers")
	})
	return func() {
		if !timer.Stop() {
			<-done
		}
	}
}

func notifyReady(logger *zap.Logger, status string) {
	if err := process.NotifyReady(status); err != nil {
		logger.Warn("cannot tell systemd that the server has started", zap.Error(err))
	}
}
