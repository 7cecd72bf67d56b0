package backup

import (
	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

const pinHelp = `Keep a backup until it is unpinned, whatever --keep and --keep-for say.

Pin a backup that has a deleted topic, or one from before a risky change. A restore protects its
backup by itself, but only if its credentials may write to LOCATION.`

// pinned is the JSON output of chronos backup pin and unpin.
type pinned struct {
	ID       string `json:"id"`
	IsPinned bool   `json:"pinned"`
}

func (c *command) newPin() *cobra.Command {
	var id string
	cmd := &cobra.Command{
		Use:     "pin LOCATION",
		Short:   "Keep a backup from being pruned",
		Long:    pinHelp,
		Example: "  chronos backup pin /mnt/backups/chronos --backup 20261124-170000",
	}
	cmd.Flags().Var(backupID(&id), "backup", "the backup to pin (default: the newest complete one)")
	return c.NewCommand(c.onStore(cmd, "run the same command again",
		func(cmd *cobra.Command, s objectstore.Store) (err error) {
			m := newMeter(cmd, c.clock, "pinned")
			id, err = backup.Pin(cmd.Context(), s, id, c.sharedLock(m))
			m.end()
			if err != nil {
				return err
			}
			return c.Printer(cmd).Result(pinned{id, true}, "pinned backup %s; every prune keeps it", id)
		}))
}

func (c *command) newUnpin() *cobra.Command {
	var id string
	cmd := &cobra.Command{
		Use:     "unpin LOCATION --backup ID",
		Short:   "Let a pinned backup be pruned again",
		Long:    "Let a pinned backup be pruned again. chronos backup list shows the pinned backups.",
		Example: "  chronos backup unpin /mnt/backups/chronos --backup 20261124-170000",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 && !cmd.Flags().Changed("backup") {
				return usage.Errorf("--backup is required; chronos backup list shows the pinned backups")
			}
			return nil
		},
	}
	cmd.Flags().Var(backupID(&id), "backup", "the backup to unpin (required)")
	return c.NewCommand(c.onStore(cmd, "run the same command again",
		func(cmd *cobra.Command, s objectstore.Store) (err error) {
			if id, err = backup.Unpin(cmd.Context(), s, id); err != nil {
				return err
			}
			return c.Printer(cmd).Result(pinned{id, false},
				"unpinned backup %s; the next prune deletes it if it is old enough", id)
		}))
}

// sharedLock returns the options with which a command protects one backup from prunes.
func (c *command) sharedLock(m *meter) backup.OpenOptions {
	return backup.OpenOptions{Clock: c.clock, Lock: thisProcess(), OnLocked: m.wait}
}
