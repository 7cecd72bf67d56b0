package command

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const clockHelp = `Show what a running server thinks of its clock, and accept it.

Deliveries follow the time of day. When it jumps ahead by more than --max-clock-jump against the
time that has passed, all of them wait, as everything that is due until then would come at once. So
they do if a start of the machine finds the clock behind the newest time in the data directory, or
ahead of it by more than --max-downtime. Nothing is deleted for its age meanwhile. They go on by
themselves when the clock is set right. If it is right as it is, accept it.`

// clockCommand are the commands about a server's clock.
type clockCommand struct{ remote.Command }

// NewClock builds the commands about a server's clock.
func NewClock(c clock.Clock) *cobra.Command {
	s := &clockCommand{remote.New(c)}
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use:     "clock",
		Short:   "Show a server's clock, and whether deliveries wait because it has jumped",
		Long:    clockHelp,
		Example: "  chronos clock\n  chronos clock accept",
		Args:    cobra.ArbitraryArgs, // an unknown command is answered below, in one line
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return usage.HelpOrNearest(cmd, args)
			}
			return s.ask(cmd, "GET", "/v1/clock")
		},
	})
	cmd.AddCommand(s.NewHTTPCommand(&cobra.Command{
		Use:     "accept",
		Short:   "Trust the clock as it is: what is due by it is delivered",
		Example: "  chronos clock accept",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return s.ask(cmd, "POST", "/v1/clock/accept")
		},
	}))
	return cmd
}

func (s *clockCommand) ask(cmd *cobra.Command, method, path string) error {
	var answer httpapi.ClockAnswer
	if err := s.Client().Ask(cmd.Context(), method, path, nil, &answer); err != nil {
		return err
	}
	return printClock(s.Printer(cmd), answer, method == "POST")
}

// printClock prints what a server thinks of its clock, and what accepting it has done.
func printClock(p *output.Printer, a httpapi.ClockAnswer, accepted bool) error {
	if p.JSON {
		return p.Object(a)
	}
	if accepted {
		text := "nothing was done: the clock is trusted already"
		switch jump := time.Duration(a.AcceptedMs) * time.Millisecond; {
		case jump > 0:
			text = fmt.Sprintf("accepted: the clock is %s ahead of the time that has passed; "+
				"deliveries go on", flagvalue.ShortDuration(jump))
		case jump < 0:
			text = fmt.Sprintf("accepted: the clock is %s behind the newest recorded time; "+
				"deliveries go on", flagvalue.ShortDuration(-jump))
		}
		return p.Sentence(nil, "%s", text)
	}
	bound := "trusted always, as --max-clock-jump is 0"
	if a.MaxJumpMs > 0 {
		bound = flagvalue.ShortDuration(time.Duration(a.MaxJumpMs)*time.Millisecond) +
			" ahead (--max-clock-jump)"
	}
	deliveries := "go on"
	switch {
	case a.Held && a.AtStart:
		deliveries = "wait: the clock is far from the newest recorded time; set it right, or: " +
			"chronos clock accept"
	case a.Held:
		deliveries = "wait: the clock has jumped ahead; set it right, or: chronos clock accept"
	}
	return p.Table([][]string{
		{"time", a.Now},
		{"offset", clockOffset(a.OffsetMs)},
		{"trusted", bound},
		{"deliveries", deliveries},
	})
}

// clockOffset says by how much a clock is wrong.
func clockOffset(ms int64) string {
	d := time.Duration(ms) * time.Millisecond
	switch {
	case d > 0:
		return flagvalue.ShortDuration(d) + " ahead"
	case d < 0:
		return flagvalue.ShortDuration(-d) + " behind: it was set back"
	default:
		return "none"
	}
}
