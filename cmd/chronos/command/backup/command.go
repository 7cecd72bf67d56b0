package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/location"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// locationEnv gives the LOCATION of the chronos backup commands that have no argument.
const locationEnv = "CHRONOS_BACKUP_LOCATION"

const storeHelp = "\n\n" + locationHelp + "\nWithout the argument, " + locationEnv + " gives it."

// command holds what the subcommands share. A process runs only one of them.
type command struct {
	remote.Command
	clock clock.Clock
	s3    storeFlags
}

// New returns the chronos backup command.
func New(c clock.Clock) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup",
		Short: "Back up a running server or cluster, and list, verify and prune the backups",
		Long: "Back up a running server or cluster, and list, verify and prune the backups.\n" +
			"chronos restore turns a backup into a data directory.",
		Args: cobra.ArbitraryArgs, // RunE reports unknown subcommands.
		RunE: helpOrAdvice,
	}
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if words := cmd.Flags().Args(); cmd.HasSubCommands() && len(words) > 0 {
			return helpOrAdvice(cmd, words)
		}
		return usage.FlagError(cmd.Flags(), err)
	})
	s := &command{Command: remote.New(c), clock: c}
	cmd.AddCommand(s.newCreate(), s.newList(), s.newVerify(), s.newPrune(), s.newPin(), s.newUnpin(),
		s.newKeygen())
	return cmd
}

func helpOrAdvice(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) > 0 && args[0] == "restore":
		return usage.Errorf("the command is chronos restore, without the word backup")
	case len(args) > 0 && strings.Contains(args[0], "/"):
		return usage.Errorf("a command must precede the location, as in chronos backup create LOCATION")
	default:
		return usage.HelpOrNearest(cmd, args)
	}
}

// onStore makes cmd take a LOCATION, and call run with its store. ifInterrupted tells the user what
// a signal has left behind. It returns cmd.
func (c *command) onStore(
	cmd *cobra.Command, ifInterrupted string, run func(*cobra.Command, objectstore.Store) error,
) *cobra.Command {
	cmd.Long += storeHelp
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		location, err := locationOf(cmd, args)
		if err != nil {
			return err
		}
		if err := c.s3.checkScheme(location); err != nil {
			return err
		}
		s, err := openStore(cmd.Context(), c.clock, location, c.s3)
		if err == nil {
			err = run(cmd, s)
		}
		return explainSignal(cmd.Context(), err, ifInterrupted)
	}
	c.s3.register(cmd.Flags())
	return cmd
}

// locationOf returns the LOCATION of a chronos backup command. An empty argument does not select
// the variable, because it usually comes from another variable that is not set.
func locationOf(cmd *cobra.Command, args []string) (string, error) {
	switch fromEnv := os.Getenv(locationEnv); {
	case len(args) > 1 && cmd.Flags().Lookup("backup") != nil:
		return "", usage.Errorf("%s takes one LOCATION; to choose a backup there, use --backup ID",
			cmd.CommandPath())
	case len(args) > 1:
		return "", usage.Errorf("%s takes one LOCATION, but has %d arguments; see --help",
			cmd.CommandPath(), len(args))
	case len(args) == 1:
		return args[0], nil
	case strings.TrimSpace(fromEnv) == "":
		return "", usage.Errorf("%s requires a LOCATION, such as /mnt/backups or s3://BUCKET/PREFIX; "+
			"give it as the argument, or set %s", cmd.CommandPath(), locationEnv)
	default:
		if _, err := location.Parse(fromEnv); err != nil {
			return "", usage.Errorf("environment variable %s: %v", locationEnv, err)
		}
		return fromEnv, nil
	}
}

// explainSignal replaces the error of work that a signal has stopped.
func explainSignal(ctx context.Context, err error, advice string) error {
	if err != nil && ctx.Err() != nil {
		return errors.New("interrupted; " + advice)
	}
	return err
}

// backupID returns the value of a --backup flag. It stores "" for the newest backup.
func backupID(target *string) *flagvalue.Value[string] {
	v := flagvalue.Text(target, "id")
	v.Parse = func(text string) (string, error) {
		switch strings.ToLower(text) {
		case "":
			return "", errors.New("want an ID from chronos backup list; leave the flag out for the newest")
		case "latest", "newest":
			return "", nil
		default:
			return text, nil
		}
	}
	return v
}

// lineOf makes an error safe for one line of a terminal. It may quote damaged objects.
func lineOf(err error) string { return output.Graphic(usage.OneLine(err)) }

// warn prints problems that have not stopped a command.
func warn(cmd *cobra.Command, warnings []error) {
	for _, err := range warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", lineOf(err))
	}
}

func count(n int, noun string) string { return output.CountOf(int64(n), noun) }
