package main

import (
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/monitor"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/signals"
	"github.com/chronosdb/chronosdb/cmd/chronos/outbox"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const outboxHelp = `Forward the jobs and cancellations in PostgreSQL's table chronos_outbox to their queues, until SIGTERM
or Ctrl-C. The libraries insert these rows in the application's transaction. Each queue gets its rows
once, in the order of their commits. Several forwarders may run at once.

URL is postgres://USER@HOST/DATABASE, or key=value pairs in one argument. The PG* variables and ~/.pgpass
supply what it lacks. Other users can see a command line, so prefer them for the password.
See docs/operate/outbox.md.`

// outboxCommand holds the flags of chronos outbox.
type outboxCommand struct {
	remote.Command
	clock                              clock.Clock
	httpAddr                           string
	printsSchema, createsTable, isOnce bool
}

func newOutbox(c clock.Clock) *cobra.Command {
	o := &outboxCommand{Command: remote.New(c), clock: c}
	cmd := o.NewHTTPCommand(&cobra.Command{
		Use:   "outbox [URL]",
		Short: "Forward the jobs that PostgreSQL transactions have added",
		Long:  outboxHelp,
		Example: `  chronos outbox --schema | psql postgres://shop@db/shop
  chronos outbox postgres://shop@db/shop --http-addr localhost:8182`,
		Args: cobra.ArbitraryArgs, // The usual error would quote an argument, and with it a password.
		RunE: o.run,
	})
	f := cmd.Flags()
	f.BoolVar(&o.printsSchema, "schema", false,
		"print the SQL that creates or migrates the table, and connect to nothing")
	f.BoolVar(&o.createsTable, "create-table", false, "first create the table if it is missing")
	f.BoolVar(&o.isOnce, "once", false,
		"forward the waiting rows and exit; fail if one is refused or has to wait")
	monitor.AddFlag(f, &o.httpAddr)
	return cmd
}

func (o *outboxCommand) run(cmd *cobra.Command, args []string) error {
	url := strings.Join(args, "")
	isInEnvironment := os.Getenv("PGHOST")+os.Getenv("PGDATABASE")+os.Getenv("PGSERVICE") != ""
	switch {
	case o.printsSchema && (o.isOnce || o.createsTable || len(args) > 0):
		return usage.Errorf("--schema only prints SQL; run chronos outbox --schema | psql URL")
	case o.printsSchema:
		_, err := io.WriteString(cmd.OutOrStdout(), outbox.Schema)
		return err
	case len(args) > 1:
		return usage.Errorf("there are %d arguments; give one URL, or put key=value pairs in quotes", len(args))
	case url == "" && !isInEnvironment:
		return usage.Errorf("name the database, as postgres://USER@HOST/DATABASE, or with PGHOST and PGDATABASE")
	case o.Address() == "": // The settings are invalid, and a request says why.
		return o.Client().Call(cmd.Context(), http.MethodGet, "/v1/clock", nil, nil)
	}
	signals.Unattended()
	log, err := newLog("info", "auto")
	if err != nil {
		return err
	}
	defer log.queue.Flush()
	f, err := outbox.New(outbox.Options{
		URL: url, Server: o.ClientWithin(outbox.RequestTimeout), Clock: o.clock, Logger: log.logger,
	})
	if err != nil {
		return err
	}
	defer f.Close()
	cmd.SetErr(log.queue)
	if o.createsTable {
		if err := f.CreateTable(cmd.Context()); err != nil {
			return err
		}
	}
	return monitor.Serve(o.httpAddr, f.Handler(), log.logger, func() error {
		if !o.isOnce {
			return f.Run(cmd.Context())
		}
		count, err := f.Once(cmd.Context())
		if err != nil {
			return err
		}
		return o.Printer(cmd).Result(map[string]int64{"forwarded": count}, "forwarded rows: %d", count)
	})
}
