package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/backup/standby"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/signals"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/backup/restore"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

const (
	intervalDefault = 30 * time.Second
	// lagMaxDefault lets two hourly backups fail, as the alert rules do.
	lagMaxDefault = 3 * time.Hour
)

// followFlags are the flags of chronos restore that need --follow.
type followFlags struct {
	interval, lagMax time.Duration
	httpAddr         string
}

func (f *followFlags) register(flags *pflag.FlagSet) {
	f.interval, f.lagMax = intervalDefault, lagMaxDefault
	flags.Var(flagvalue.Duration(&f.interval, 100*time.Millisecond, 24*time.Hour), "interval",
		"with --follow, how often to look for a new backup")
	flags.Var(flagvalue.Address(&f.httpAddr), "http-addr",
		"with --follow, where to serve /health and /metrics, without TLS or a login (default: nowhere)")
	flags.Var(flagvalue.Duration(&f.lagMax, time.Second, 365*24*time.Hour), "max-lag",
		"with --follow, the age of the restored backup above which /health fails")
}

// checkFollowFlags refuses the flags that have no effect.
func (r *restoration) checkFollowFlags(flags *pflag.FlagSet) error {
	for _, name := range []string{"interval", "http-addr", "max-lag"} {
		if flags.Changed(name) && !r.follows {
			return usage.Errorf("--%s applies only to --follow", name)
		}
	}
	return nil
}

// follow runs until a signal, which is its normal end, or until a server starts on the directory.
func (r *restoration) follow(cmd *cobra.Command, s objectstore.Store, m *meter) error {
	signals.Unattended()
	ctx, stop := context.WithCancelCause(cmd.Context())
	defer stop(nil)
	monitor := standby.NewMonitor(r.clock, r.lagMax)
	monitor.Publish(r.standbyStatus(nil))
	if r.httpAddr != "" {
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", r.httpAddr)
		if err != nil {
			return fmt.Errorf("%w; choose another address with --http-addr", err)
		}
		defer monitor.Serve(l)()
		fmt.Fprintf(cmd.ErrOrStderr(), "health and metrics: http://%[1]s/health http://%[1]s/metrics\n",
			l.Addr())
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "following %s every %s; %s\n", s,
		flagvalue.ShortDuration(r.interval), takeoverAdvice(r.o))
	err := restore.Follow(ctx, s, r.o, r.interval, func(result *restore.Result, err error) {
		m.end()
		status := r.standbyStatus(err)
		monitor.Publish(status)
		if p := r.Printer(cmd); err != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "%s cannot update %s, and will try again: %s; the directory %s\n",
				output.Timestamp(p.Now), r.o.DataDir, status.Failure, holding(status))
		} else if err := r.printUpdate(p, result); err != nil {
			stop(err)
		}
	})
	m.end()
	switch {
	case errors.Is(err, restore.ErrStarted):
		return r.printStarted(cmd)
	case cmd.Context().Err() != nil:
		fmt.Fprintf(cmd.ErrOrStderr(), "stopped; run the same command again to resume; %s %s\n",
			r.o.DataDir, holding(r.standbyStatus(nil)))
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	default:
		return err
	}
}

// standbyStatus asks the directory for its backup, which may be from an earlier run of the command.
// failure is the error of the last round, or nil.
func (r *restoration) standbyStatus(failure error) (s standby.Status) {
	var err error
	s.Backup, s.TakenAt, err = restore.Current(r.o.FS, r.o.DataDir)
	if failure = cmp.Or(failure, err); failure != nil {
		s.Failure = lineOf(explainDamage(failure))
	}
	return s
}

func holding(s standby.Status) string {
	if s.Backup == "" {
		return "has no complete backup, so no server can take over from it"
	}
	return "is at backup " + s.Backup
}
