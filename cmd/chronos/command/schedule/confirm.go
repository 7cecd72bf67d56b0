package schedule

import (
	"bufio"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// confirm asks before an order about a selection is carried out.
func (s *scheduleCommand) confirm(cmd *cobra.Command, o scheduleOrder, chosen *selection) error {
	if !s.attended() {
		return usage.Errorf("that may be many records: add --yes, or see them first with " +
			"chronos schedule list")
	}
	var c httpapi.Counts
	path := query("/v1/schedules/count", map[string]any{"topic": chosen.topic})
	if err := s.Client().Ask(cmd.Context(), "GET", path, nil, &c); err != nil {
		return err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%s what matches %s, of %d pending in the topic? [y/N] ",
		o.doing, chosen.text(), c.Pending)
	answer, err := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
	if err != nil {
		fmt.Fprintln(cmd.ErrOrStderr()) // the question still stands alone in its line
	}
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	default:
		return errors.New("nothing was done: it was not confirmed")
	}
}

// text writes the selection as flags.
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
