package backup

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/backup/store"
)

// rateDefault costs producers less than a tenth of their throughput, even if they saturate a disk
// of 300 MB/s.
const rateDefault = 20 << 20

const createHelp = `Back up a running server or cluster.

A backup has the records, pending schedules, offsets, share groups, transactions, configs, users and
ACLs of the whole cluster, as they were at one instant. Producers are paused for at most 250 ms.

The command copies only what earlier backups in LOCATION lack, and yet each backup can be restored
on its own. If the command is interrupted, run it again to resume.

With --keep or --keep-for, the command then prunes LOCATION like chronos backup prune. It also
prunes if LOCATION is too full for the backup, but still fails.

With authorization, the user needs Read on the cluster: chronos acl create USER --backup. Without
it, run the command on a broker's machine. A backup is not encrypted, so protect its location.`

// created is the JSON output of chronos backup create.
type created struct {
	backup.Summary
	Location    string `json:"location"`
	ReadBytes   int64  `json:"read_bytes"`
	StoredBytes int64  `json:"stored_bytes"`
	PauseMicros int64  `json:"pause_us"`
	DurationMs  int64  `json:"duration_ms"`
}

func (c *command) newCreate() *cobra.Command {
	o := backup.CreateOptions{Clock: c.clock, Rate: rateDefault, Timeout: backup.DefaultTimeout}
	retention := backup.PruneOptions{Clock: c.clock}
	var keep int64
	cmd := &cobra.Command{
		Use:   "create LOCATION",
		Short: "Back up a running server or cluster",
		Long:  createHelp,
		Example: "  chronos backup create /mnt/backups/chronos\n" +
			"  chronos backup create s3://backups/chronos --bootstrap kafka1,kafka2 --rate 200MB/s",
		Args: checkOutsideDataDir,
	}
	flags := cmd.Flags()
	flags.Var(flagvalue.RateLimit(&o.Rate), "rate",
		"the most bytes per second to read from the server, or unlimited")
	flags.BoolVar(&o.Full, "full", false, "copy everything again, even what LOCATION already has")
	flags.Var(flagvalue.Duration(&o.Timeout, time.Second, 24*time.Hour), "timeout",
		"give up after this long without progress, as when a partition has no leader")
	flags.Var(keepCount(&keep), "keep", "then prune, and keep this many of the newest backups")
	flags.Var(keepTime(&retention.KeepFor), "keep-for",
		"then prune, and keep the backups of this last period, such as 30d")
	return c.NewHTTPCommand(c.onStore(cmd,
		"earlier backups are unchanged; run the same command again to resume",
		func(cmd *cobra.Command, s store.Store) error {
			retention.Keep = int(keep)
			return c.pruneAfter(cmd, s, retention, c.create(cmd, s, o))
		}))
}

// pruneAfter prunes after a backup that has succeeded or did not fit, and returns the errors of
// both. After any other failure the old backups stay: they may even be those of another cluster.
func (c *command) pruneAfter(
	cmd *cobra.Command, s store.Store, o backup.PruneOptions, createErr error,
) error {
	if o.Keep == 0 && o.KeepFor == 0 || createErr != nil && !errors.Is(createErr, store.ErrFull) {
		return createErr
	}
	switch err := c.prune(cmd, s, o); {
	case err == nil, createErr != nil && errors.Is(err, backup.ErrNoBackup):
		return createErr
	case createErr != nil:
		return fmt.Errorf("%w; the prune has failed too: %w", createErr, err)
	default:
		return fmt.Errorf("the backup is complete, but the prune has failed: %w", err)
	}
}

func (c *command) create(cmd *cobra.Command, s store.Store, o backup.CreateOptions) error {
	m, began := newMeter(cmd, c.clock, "copied"), c.clock.Elapsed()
	o.OnProgress, o.OnLocked, o.Lock = m.show, m.wait, thisProcess()
	r, err := backup.Create(cmd.Context(), &source{client: c.Client(), onWait: m.wait}, s, o)
	m.end()
	switch {
	case errors.Is(err, cut.ErrUnavailable):
		return fmt.Errorf("%w; check the server with chronos doctor, and run the same command again to "+
			"resume", err)
	case errors.Is(err, store.ErrFull):
		return fmt.Errorf("%w; free some space or run chronos backup prune, and run the same command "+
			"again to resume; earlier backups are unchanged", err)
	case err != nil:
		return err
	}
	warn(cmd, r.Warnings)
	took := c.clock.Elapsed() - began
	return c.Printer(cmd).Result(
		created{
			r.Summary, s.String(), r.ReadBytes, r.StoredBytes, r.LongestPause.Microseconds(),
			took.Milliseconds(),
		},
		"created backup %s in %s: %s\ncopied %s in %s; producers were paused for %s", r.ID, s,
		contentsOf(r.Topics, r.PartitionCount, r.Bytes), flagvalue.RoundedSize(r.ReadBytes),
		roughly(took), output.Distance(r.LongestPause.Milliseconds()+1))
}

func contentsOf(topics, partitions int, bytes int64) string {
	return fmt.Sprintf("%s, %s, %s", count(topics, "topic"), count(partitions, "partition"),
		flagvalue.RoundedSize(bytes))
}
