package doctor

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/logtool"
	"github.com/chronosdb/chronosdb/cmd/chronos/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const help = `Say what is wrong with a server, or soon will be, and what to do.

It asks a running server, which knows best. With --data-dir it looks at the files instead, for a
server that does not start: at the room on the disk, and at every file as "chronos log verify" does,
which reads all of them. Nothing is changed.

One line for each thing, the worst first. Exit codes: 0 when all is well, 1 when something is not or
the server cannot be reached, 2 when the command line is wrong.`

// command is one run of chronos doctor.
type command struct {
	remote.Command // the flags of commands that ask the HTTP API
	dataDir        string
}

// New returns chronos doctor, for the root command to hold.
func New(c clock.Clock) *cobra.Command {
	d := &command{Command: remote.New(c)}
	cmd := d.NewHTTPCommand(&cobra.Command{
		Use:     "doctor",
		Short:   "Say what is wrong with a server, and what to do",
		Long:    help,
		Example: "  chronos doctor\n  chronos doctor --data-dir /var/lib/chronosdb",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			found, err := d.examine(cmd)
			if err != nil {
				return err
			}
			return d.tell(cmd, found)
		},
	})
	cmd.Flags().StringVar(&d.dataDir, "data-dir", "",
		"look at the files of a server that does not run")
	return cmd
}

func (d *command) examine(cmd *cobra.Command) (found health.Details, err error) {
	if d.dataDir != "" {
		if cmd.Flags().Changed("http") {
			return found, usage.Errorf("--http asks a server and --data-dir looks at files; choose one")
		}
		logtool.NoteHolder(vfs.OS(), d.dataDir, cmd.ErrOrStderr())
		return examineFiles(cmd.Context(), d.dataDir)
	}
	err = d.Client().Ask(cmd.Context(), "GET", "/health/details", nil, &found)
	if err != nil {
		err = fmt.Errorf("%w; for the files of a server that does not run: chronos doctor --data-dir",
			err)
	}
	return found, err
}

// errUnwell is how the command ends that has found something.
var errUnwell = errors.New("not all is well")

func (d *command) tell(cmd *cobra.Command, found health.Details) error {
	p := d.Printer(cmd)
	err := error(nil)
	switch {
	case p.JSON:
		err = p.Object(found)
	case found.Status == health.StatusUnready:
		err = p.Sentence(nil, "failing: no client is served yet: %s", found.State)
	case len(found.Conditions) == 0:
		err = p.Sentence(nil, "all is well")
	}
	if err != nil || found.Status == health.StatusOK {
		return err
	}
	for _, c := range found.Conditions {
		if p.JSON {
			break
		}
		if err := p.Sentence(nil, "%s: %s", c.Level, health.Line(c.Condition)); err != nil {
			return err
		}
	}
	return errUnwell
}
