package schedule

import (
	"bufio"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// confirm prompts the user before an operation is applied to a selection. It returns nil if the
// user agrees.
func (s *scheduleCommand) confirm(cmd *cobra.Command, o operation, sel *selection) error {
	if !s.interactive() {
		return usage.Errorf("the selection may match many records: add --yes, or review them first " +
			"with --dry-run")
	}
	var c httpapi.Counts
	path := query("/v1/schedules/count", map[string]any{"topic": sel.topic})
	if err := s.Client().Call(cmd.Context(), "GET", path, nil, &c); err != nil {
		return err
	}
	warnOffline(cmd, c.Offline)
	warnLagging(cmd, c.Lagging)
	fmt.Fprintf(cmd.ErrOrStderr(), "%s the records that match %s, of %d pending in the topic? [y/N] ",
		o.doing, sel.text(), c.Pending)
	answer, err := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
	if err != nil {
		fmt.Fprintln(cmd.ErrOrStderr()) // End the prompt's line, because the input had no newline.
	}
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	default:
		return errors.New("nothing was done: the operation was not confirmed")
	}
}

// text formats the selection as command-line flags.
func (f *selection) text() string {
	var words []string
	f.flags.VisitAll(func(flag *pflag.Flag) {
		if flag.Changed && slices.Contains(selectionFlags, flag.Name) {
			value := flag.Value.String()
			words = append(words, "--"+flag.Name+" "+output.Visible(&value, nil))
		}
	})
	return strings.Join(words, " ")
}
