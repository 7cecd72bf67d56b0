package main

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/logqueue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/cmd/chronos/worker/shell"
)

// Exit codes of the command. A supervisor may restart the process after exitFailed. After exitUsage
// a restart cannot help, because the command line, the environment or the config file is invalid.
const (
	exitFailed = 1
	exitUsage  = 2
)

func main() {
	cobra.EnableCommandSorting = false // The help lists commands in the order of their registration.
	if shell.RunHelper() {
		return
	}
	if os.Getpid() == 1 && runsJobs(os.Args[1:]) {
		code, err := shell.RunAsInit()
		if err != nil {
			exitWithError(os.Stderr, err)
		}
		os.Exit(code)
	}
	root := newRoot()
	if err := usage.CheckRepeats(root, os.Args[1:]); err != nil {
		exitWithError(os.Stderr, err)
	}
	cmd, err := root.ExecuteC()
	if err != nil {
		exitWithError(cmd.ErrOrStderr(), err)
	}
}

// runsJobs reports whether args name queue work or share work, whose jobs can leave orphans.
func runsJobs(args []string) bool {
	cmd, _, err := newRoot().Find(args)
	return err == nil && cmd.Name() == "work"
}

// exitWithError prints err on one line and ends the process. A command that runs unattended has a
// queue as its standard error, and ends even if nothing reads that.
func exitWithError(stderr io.Writer, err error) {
	line := fmt.Appendf(nil, "chronos: %s\n", usage.OneLine(err))
	if queue, ok := stderr.(*logqueue.Queue); ok {
		queue.WriteLast(line)
	} else {
		_, _ = stderr.Write(line) // The exit code still reports the failure.
	}
	if _, ok := errors.AsType[*usage.Error](err); ok {
		os.Exit(exitUsage)
	}
	os.Exit(exitFailed)
}
