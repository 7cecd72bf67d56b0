package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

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
			exitWithError(err)
		}
		os.Exit(code)
	}
	if err := newRoot().Execute(); err != nil {
		exitWithError(err)
	}
}

// runsJobs reports whether args name queue work or share work, whose jobs can leave orphans.
func runsJobs(args []string) bool {
	cmd, _, err := newRoot().Find(args)
	return err == nil && cmd.Name() == "work"
}

// exitWithError prints err on one line and ends the process.
func exitWithError(err error) {
	fmt.Fprintf(os.Stderr, "chronos: %s\n", usage.OneLine(err))
	var usageErr *usage.Error
	if errors.As(err, &usageErr) {
		os.Exit(exitUsage)
	}
	os.Exit(exitFailed)
}
