package main

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/process"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const serveHelp = `Start the server.

Every flag has a default: without any, only this machine can connect, and the data is in ./data.

A flag can also be set by an environment variable (--tick-ms as CHRONOS_TICK_MS) and by a key of
the YAML file that --config names (tick-ms: 1). The command line goes before the environment, the
environment before the file, and an unknown name is an error.

SIGTERM and SIGINT let requests in work finish and exit with code 0; a second one ends at once,
which is safe too: what was acknowledged is on disk.`

func newServe() *cobra.Command {
	c := config.Default()
	cmd := &cobra.Command{
		Use:     "serve",
		Short:   "Start the server",
		Long:    serveHelp,
		Example: "  chronos serve\n  chronos serve --data-dir /var/lib/chronosdb --num-partitions 4",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := config.ApplySources(cmd.Flags(), os.Environ()); err != nil {
				return err
			}
			if err := c.Check(); err != nil {
				return err
			}
			logger, err := newLogger(c.LogLevel, c.LogFormat)
			if err != nil {
				return err
			}
			defer func() { _ = logger.Sync() }() // a terminal cannot be synced; nothing is lost
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, os.Interrupt)
			defer stop()
			// From the first signal on, the next one has its default effect: it ends the process.
			context.AfterFunc(ctx, stop)
			process.SpareProcessors()
			vfs.GrowHandleTable()
			return serve(ctx, server.Options{Config: c, Banner: cmd.OutOrStdout(), Logger: logger})
		},
	}
	c.Register(cmd.Flags())
	return cmd
}

// serve runs a server until ctx ends or the Kafka listener fails.
func serve(ctx context.Context, o server.Options) error {
	defer process.StartCeiling(clock.Real()).Close()
	// A storage failure ends the process immediately. After a failed write or fsync the state of the
	// disk is unknown, and a graceful shutdown would write more.
	o.Version, o.OnFailure = versionText(), exitWithError
	s, err := server.Start(ctx, o)
	if errors.Is(err, context.Canceled) {
		return nil // A signal interrupted the start.
	} else if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		o.Logger.Info("stopping: told by a signal")
	case <-s.Done():
	}
	return s.Close()
}
