package backup

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

const pruneHelp = `Delete old backups, and the data that only they need.

Give --keep, --keep-for or both. A backup stays if either flag keeps it. The newest complete backup
always stays, and so does one that is pinned or being restored. Partial backups never displace
complete ones. The command does not ask for confirmation, and fails while a backup is being created.`

// pruned is the JSON output of chronos backup prune.
type pruned struct {
	IsDryRun  bool     `json:"dry_run,omitempty"`
	Deleted   []listed `json:"deleted"`
	Kept      []listed `json:"kept"`
	Chunks    int      `json:"deleted_chunks"`
	Bytes     int64    `json:"deleted_bytes"`
	BeingRead []string `json:"being_restored,omitempty"`
}

func (c *command) newPrune() *cobra.Command {
	o := backup.PruneOptions{Clock: c.clock}
	var keep int64
	cmd := &cobra.Command{
		Use:   "prune LOCATION",
		Short: "Delete old backups",
		Long:  pruneHelp,
		Example: "  chronos backup prune /mnt/backups/chronos --keep 7 --dry-run\n" +
			"  chronos backup prune s3://backups/chronos --keep-for 30d",
		Args: func(*cobra.Command, []string) error {
			o.Keep = int(keep)
			if o.Keep == 0 && o.KeepFor == 0 {
				return usage.Errorf("say which backups to keep, such as --keep 7 or --keep-for 30d")
			}
			return nil
		},
	}
	flags := cmd.Flags()
	flags.Var(keepCount(&keep), "keep", "keep this many of the newest backups")
	flags.Var(keepTime(&o.KeepFor), "keep-for", "keep the backups of this last period, such as 30d")
	commonflag.DryRun(flags, &o.DryRun)
	commonflag.AcceptYes(flags)
	return c.NewCommand(c.onStore(cmd,
		"the kept backups are unchanged; run the same command again to resume",
		func(cmd *cobra.Command, s objectstore.Store) error { return c.prune(cmd, s, o) }))
}

func keepCount(target *int64) *flagvalue.Value[int64] {
	return withAdvice(flagvalue.Integer(target, 1, math.MaxInt32),
		"want a number of backups, at least 1; for a period such as 30d, use --keep-for")
}

// keepTime refuses less than an hour, so that 6m for six months does not delete all old backups.
func keepTime(target *time.Duration) *flagvalue.Value[time.Duration] {
	v := withAdvice(flagvalue.Duration(target, time.Hour, math.MaxInt64),
		"want a period of at least 1h, such as 12h, 30d or 2w; write months and years as days")
	v.Format = func(d time.Duration) string { // The help must not show 0s as a default.
		if d == 0 {
			return ""
		}
		return flagvalue.SpanText(d)
	}
	return v
}

// withAdvice replaces the error for an invalid value.
func withAdvice[T any](v *flagvalue.Value[T], advice string) *flagvalue.Value[T] {
	parse := v.Parse
	v.Parse = func(text string) (T, error) {
		value, err := parse(text)
		if err != nil {
			return value, errors.New(advice)
		}
		return value, nil
	}
	return v
}

func (c *command) prune(cmd *cobra.Command, s objectstore.Store, o backup.PruneOptions) error {
	o.Lock = thisProcess()
	r, err := backup.Prune(cmd.Context(), s, o)
	if err != nil {
		return err
	}
	warn(cmd, r.Warnings)
	deleted, kept, freed := "deleted", "kept", "freed"
	if o.DryRun {
		deleted, kept, freed = "would delete", "would keep", "free"
	}
	var lines []string
	for _, b := range r.Removed {
		lines = append(lines, fmt.Sprintf("%s backup %s", deleted, b.ID))
	}
	for _, id := range r.BeingRead {
		lines = append(lines, fmt.Sprintf("%s backup %s, because a restore is reading it", kept, id))
	}
	lines = append(lines, fmt.Sprintf("%s %s, and %s %s", kept, count(len(r.Kept), "backup"), freed,
		flagvalue.RoundedSize(r.Bytes)))
	if o.DryRun {
		lines = append(lines, commonflag.NothingChanged)
	}
	return c.Printer(cmd).Result(
		pruned{o.DryRun, listedOf(r.Removed), listedOf(r.Kept), r.Chunks, r.Bytes, r.BeingRead},
		"%s", strings.Join(lines, "\n"))
}
