package cluster

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

var errInterrupted = errors.New("interrupted")

// New returns the chronos cluster command.
func New(c clock.Clock) *cobra.Command {
	cmd := usage.Parent("cluster",
		"Inspect and operate a cluster: status, drain, remove, balance, upgrade and more", "")
	s := remote.New(c)
	cmd.AddCommand(newStatus(&s, c), newWait(&s, c))
	start := &starter{Command: &s, clock: c}
	cmd.AddCommand(start.newDrain(), start.newRemove(), start.newBalance(), newOperations(&s, c),
		newCancel(&s))
	cmd.AddCommand(newThrottle(&s), newLogLevel(&s), newUpgrade(&s), newRecover(&s))
	return cmd
}
