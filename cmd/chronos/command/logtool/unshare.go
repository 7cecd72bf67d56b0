package logtool

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/defaults"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/inspect"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const logUnshareHelp = `Convert the data directory of a stopped server to the format of version 0.3.0.

A busy server writes the records of many partitions to shared files, which raises the data format
to 6. This command checks those records, copies them into their segments, removes the shared files,
and lowers the format to 4, or to 5 for a broker. It copies nothing if records are corrupt or lost.
Tiered storage raises the format too, and must first be turned off for every topic.

Run the command before each downgrade of a single node to 0.3.0, whatever the format. It rewrites
the metadata so that 0.3.0 either keeps everything or refuses to start, and prints the reasons.

The command removes the shared files as it goes, so it needs free space for only one of them. You
can interrupt it and run it again. Run it as the user who owns the directory.`

func newLogUnshare() *cobra.Command {
	dataDir := defaults.DataDir
	cmd := &cobra.Command{
		Use:     "unshare",
		Short:   "Move all records out of shared files, before a downgrade",
		Long:    logUnshareHelp,
		Example: "  chronos log unshare --data-dir /var/lib/chronosdb",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, os.Interrupt)
			defer stop()
			return unshare(ctx, dataDir, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	cmd.Flags().StringVar(&dataDir, "data-dir", dataDir, "the data directory")
	return cmd
}

func unshare(ctx context.Context, dataDir string, out, progress io.Writer) error {
	var format unix.Stat_t
	err := unix.Stat(filepath.Join(dataDir, "FORMAT"), &format)
	if err == nil && os.Geteuid() == 0 && format.Uid != 0 {
		return fmt.Errorf("%s belongs to user %d, whose server could not use files that root creates; "+
			"run this command with sudo -u '#%[2]d'", dataDir, format.Uid)
	}
	fsys, obstacles := vfs.OS(), []string(nil)
	wasShared, err := replication.Unshare(ctx, replication.UnshareOptions{
		FS: fsys, DataDir: dataDir, Clock: clock.Real(),
		Partitions: func() (map[string]string, error) {
			fmt.Fprintln(progress, "checking the segments that have records in shared files")
			return inspect.Partitions(fsys, dataDir)
		},
		OnObstacles: func(all []string) { obstacles = all },
		OnProgress: func(done, total int64) {
			fmt.Fprintf(progress, "emptied %d of %d MiB of shared files\n", done>>20, total>>20)
		},
	})
	switch {
	case err != nil && ctx.Err() != nil:
		return errors.New("interrupted: run the command again before you downgrade")
	case errors.Is(err, syscall.ENOSPC):
		return fmt.Errorf("%w; free some space, for example by deleting %s, and run the command again",
			err, filepath.Join(dataDir, "reserve"))
	case err != nil:
		return err
	case wasShared:
		_, err = fmt.Fprintf(out, "%s has no shared files, and its format is lowered\n", dataDir)
		err = errors.Join(err, printRetiredAreas(fsys, dataDir, out))
	default:
		_, err = fmt.Fprintf(out, "%s has no shared files; there is nothing to do for its records\n",
			dataDir)
	}
	if len(obstacles) > 0 {
		fmt.Fprintf(progress, "warning: version 0.3.0 will refuse this directory; start this version, "+
			"remove these obstacles, and run this command again:\n  %s\n", strings.Join(obstacles, "\n  "))
	}
	return err
}

func printRetiredAreas(fsys vfs.FS, dataDir string, out io.Writer) error {
	image, err := metadata.Inspect(fsys, filepath.Join(dataDir, datadir.Metadata))
	if err != nil || len(image.RetiredAreas()) == 0 {
		return err
	}
	_, err = fmt.Fprintf(out, "version 0.3.0 does not clean up remote storage; delete these unused "+
		"prefixes there:\n  %s/\n", strings.Join(image.RetiredAreas(), "/\n  "))
	return err
}
