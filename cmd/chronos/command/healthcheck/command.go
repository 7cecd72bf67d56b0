package healthcheck

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

const help = `Exit with 0 if the server in this container is ready, as in /health/ready, and otherwise with 1.

It needs no address, certificate or login. A container that runs another command of chronos passes.`

// responseTimeout is shorter than the timeout of the Dockerfile's HEALTHCHECK.
const responseTimeout = 5 * time.Second

// New returns the chronos healthcheck command.
func New() *cobra.Command {
	return &cobra.Command{
		Use:   "healthcheck",
		Short: "Check the server in this container",
		Long:  help,
		Args:  usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			socket := Socket()
			if socket == "" {
				return errors.New("chronos healthcheck needs Linux; request /health/ready instead")
			}
			first, _ := os.ReadFile("/proc/1/cmdline") // Without it, a server is expected.
			return check(cmd, socket, strings.Split(string(first), "\x00"))
		},
	}
}

// check asks the server. first is the command line of process 1.
func check(cmd *cobra.Command, socket string, first []string) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), responseTimeout)
	defer cancel()
	err := ask(ctx, socket)
	if other := otherCommand(cmd, first); other != "" && errors.Is(err, errNoServer) {
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "not checked: this container runs %s\n", other)
	} else if err == nil {
		_, err = fmt.Fprintln(cmd.OutOrStdout(), wordReady)
	}
	return err
}

// otherCommand returns the command of chronos that a command line runs, possibly through an init
// process, unless that is the server or this check. Relays, workers and standbys use the image too,
// and an orchestrator must not restart them for lack of a server.
func otherCommand(self *cobra.Command, line []string) string {
	program := slices.IndexFunc(line, func(word string) bool { return path.Base(word) == "chronos" })
	if program < 0 {
		return ""
	}
	found, _, err := self.Root().Find(line[program+1:])
	if err != nil || !found.HasParent() || found == self || found.Name() == "serve" {
		return ""
	}
	return found.CommandPath()
}
