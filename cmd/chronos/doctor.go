package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/logtool"
	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
)

const doctorHelp = `Say what is wrong with a server, or soon will be, and what to do.

It asks a running server, which knows best. With --data-dir it looks at the files instead, for a
server that does not start: at the room on the disk, and at every file as "chronos log verify" does,
which reads all of them. Nothing is changed.

One line for each thing, the worst first. Exit codes: 0 when all is well, 1 when something is not or
the server cannot be reached, 2 when the command line is wrong.`

// doctorCommand is one run of chronos doctor.
type doctorCommand struct {
	remote.Command // the flags of commands that ask the HTTP API
	dataDir        string
}

func newDoctor(c clock.Clock) *cobra.Command {
	d := &doctorCommand{Command: remote.New(c)}
	cmd := d.NewHTTPCommand(&cobra.Command{
		Use:     "doctor",
		Short:   "Say what is wrong with a server, and what to do",
		Long:    doctorHelp,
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

func (d *doctorCommand) examine(cmd *cobra.Command) (found healthDetails, err error) {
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

func (d *doctorCommand) tell(cmd *cobra.Command, found healthDetails) error {
	p := d.Printer(cmd)
	err := error(nil)
	switch {
	case p.JSON:
		err = p.Object(found)
	case found.Status == healthUnready:
		err = p.Sentence(nil, "failing: no client is served yet: %s", found.State)
	case len(found.Conditions) == 0:
		err = p.Sentence(nil, "all is well")
	}
	if err != nil || found.Status == healthWell {
		return err
	}
	for _, c := range found.Conditions {
		if p.JSON {
			break
		}
		if err := p.Sentence(nil, "%s: %s", c.Level, healthLine(c.Condition)); err != nil {
			return err
		}
	}
	return errUnwell
}

// foundFilesMax bounds the damaged files that are named. chronos log verify names all.
const foundFilesMax = 100

// examineFiles looks at a data directory that no server uses.
func examineFiles(ctx context.Context, dataDir string) (healthDetails, error) {
	var m condition.Monitor
	readings := []condition.Reading{diskSpace(dataDir).Reading()}
	if files, ok := diskInodes(dataDir); ok {
		readings = append(readings, files.Reading())
	}
	m.Look(0, readings)
	found, more := m.Holding(), 0
	var bar logtool.Progress
	if output.IsTerminal(os.Stderr) {
		bar.Screen = os.Stderr
	}
	_, err := replication.Verify(ctx, replication.VerifyOptions{
		FS: vfs.OS(), DataDir: dataDir, Parallel: runtime.GOMAXPROCS(0),
		OnTotal: bar.Total, OnBytes: bar.Read,
		OnFinding: func(f log.Finding) {
			switch c, ok := fileCondition(f); {
			case ok && len(found) < foundFilesMax:
				found = append(found, c)
			case ok:
				more++
			}
		},
	})
	bar.Clear()
	if err != nil {
		return healthDetails{}, err
	}
	if more > 0 {
		found = append(found, condition.Condition{
			Name: "damage", Level: condition.Failing, What: fmt.Sprintf("%d more places are damaged", more),
			Do: "see all of them with: chronos log verify",
		})
	}
	condition.SortWorstFirst(found)
	return detailsOf("stopped", found), nil
}

// fileCondition says what a finding means to an operator. What is lost nobody misses is no
// condition, such as a tail that a crash tore before it was acknowledged.
func fileCondition(f log.Finding) (c condition.Condition, ok bool) {
	c = condition.Condition{
		Name: "damage", Level: condition.Failing,
		What: fmt.Sprintf("%s is damaged at byte %d: %v", f.File, f.Position, f.Err),
		Do: "leave the file as it is, and see \"A partition that is offline\" in the manual; its " +
			"partition is offline, the others are served",
	}
	switch f.Grade {
	case log.GradeDamage:
	case log.GradeDerived:
		c.Name, c.Level = "derived_file", condition.Near
		c.Do = "nothing: a start makes it anew from others"
	case log.GradeRemark:
		return c, false
	}
	return c, true
}
