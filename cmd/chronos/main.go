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
	if err := newRoot().Execute(); err != nil {
		exitWithError(err)
	}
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
