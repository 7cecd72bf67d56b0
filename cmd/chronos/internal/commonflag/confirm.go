package commonflag

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/prompt"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// Change is a change that a user confirms. Shown identifies what its preview has shown.
type Change[Shown any] struct {
	// Preview prints what --dry-run would print. An empty question means that nothing is at stake.
	Preview func(*output.Printer) (shown Shown, question string, _ error)
	// Apply changes only what was shown. If it cannot, it changes nothing, and returns an error whose
	// method IsStale reports true.
	Apply func(Shown) error
}

type staleness interface {
	error
	IsStale() bool
}

// HasTerminal reports whether the command's input is a terminal.
func HasTerminal(cmd *cobra.Command) bool {
	in, isFile := cmd.InOrStdin().(*os.File)
	return isFile && output.IsTerminal(in)
}

// Confirm is like Ask. Without a terminal, it returns a usage error that asks for --yes.
func (c Change[Shown]) Confirm(cmd *cobra.Command) error {
	if !HasTerminal(cmd) {
		return usage.Errorf("there is no terminal to ask for confirmation: add --yes, or review the " +
			"effect first with --dry-run")
	}
	return c.Ask(cmd)
}

// Ask prints the preview as text on standard error, and applies it if the user agrees. It starts
// again if the preview has become stale.
func (c Change[Shown]) Ask(cmd *cobra.Command) error {
	screen := cmd.ErrOrStderr()
	for {
		shown, question, err := c.Preview(&output.Printer{Out: screen, Notices: screen})
		if err != nil {
			return err
		}
		if question != "" && !prompt.Confirm(cmd.Context(), cmd.InOrStdin(), screen, question) {
			return service.Errorf("nothing was changed: the command was not confirmed")
		}
		err = c.Apply(shown)
		if refusal, ok := errors.AsType[staleness](err); !ok || !refusal.IsStale() {
			return err
		}
		fmt.Fprintln(screen, usage.OneLine(err))
	}
}
