package command

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/batch/timetext"
	"github.com/chronosdb/chronosdb/log/clock"
)

const clockHelp = `Show whether a running server trusts its clock, or accept a clock jump.

Deliveries follow the wall clock. If it jumps ahead of the elapsed time by more than
--max-clock-jump, the server pauses all deliveries, because the records due in the skipped period
would otherwise be delivered at once. The server also pauses them if, after a reboot, the clock is
behind the newest time in the data directory, or ahead of it by more than --max-downtime.

No data is deleted by age during the pause. Deliveries resume automatically when the clock is
corrected. If the clock is already correct, run chronos clock accept. Each broker has its own clock,
so in a cluster, name one broker with --bootstrap or --http.`

const advanceHelp = `Move the clock of a server for tests (chronos serve --dev) forward.

The clock stops at each due time on the way, so a daily record runs 14 times in 14 days. When the
command returns, consumers can read every record that has become due, except in paused topics.

Message IDs expire and the retry backoffs of share groups pass. Retention, group sessions, committed
offsets and transactions keep to the real time. The clock cannot be moved back.`

// clockCommand holds the state of chronos clock and its subcommands.
type clockCommand struct{ remote.Command }

// NewClock returns the chronos clock command.
func NewClock(c clock.Clock) *cobra.Command {
	s := &clockCommand{remote.New(c)}
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use:     "clock",
		Short:   "Show a server's clock, and whether a clock jump has paused deliveries",
		Long:    clockHelp,
		Example: "  chronos clock\n  chronos clock accept\n  chronos clock advance 14d",
		Args:    cobra.ArbitraryArgs, // RunE reports unknown subcommands.
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return usage.HelpOrNearest(cmd, args)
			}
			return s.request(cmd, "GET", "/v1/clock")
		},
	})
	cmd.AddCommand(s.NewHTTPCommand(&cobra.Command{
		Use:     "accept",
		Short:   "Trust the clock as it is, and deliver the records that are due",
		Example: "  chronos clock accept",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := s.RequireOneBroker(cmd); err != nil {
				return err
			}
			return s.request(cmd, "POST", "/v1/clock/accept")
		},
	}))
	cmd.AddCommand(s.NewHTTPCommand(&cobra.Command{
		Use:     "advance DURATION",
		Short:   "Move the clock of a --dev server forward, and deliver the records that become due",
		Long:    advanceHelp,
		Example: "  chronos clock advance 14d\n  chronos clock advance 1h30m",
		Args:    cobra.ArbitraryArgs, // advance reports a wrong number of arguments.
		RunE:    s.advance,
	}))
	return cmd
}

func (s *clockCommand) advance(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return usage.Errorf("clock advance takes one duration, as in: chronos clock advance 14d")
	}
	p := s.Printer(cmd)
	d, err := timetext.ParseDelay(args[0])
	if err != nil {
		return usage.Errorf("the duration %v", err)
	}
	var resp httpapi.ClockResponse
	body := httpapi.AdvanceRequest{By: d.String()}
	if err := s.Client().Call(cmd.Context(), "POST", "/v1/clock/advance", body, &resp); err != nil {
		return err
	}
	return p.Result(resp, "advanced the clock by %s to %s", flagvalue.SpanText(d), resp.Now)
}

func (s *clockCommand) request(cmd *cobra.Command, method, path string) error {
	var resp httpapi.ClockResponse
	if err := s.Client().Call(cmd.Context(), method, path, nil, &resp); err != nil {
		return err
	}
	if broker := s.Client().ChosenBroker(); broker != "" {
		fmt.Fprintf(cmd.ErrOrStderr(), "note: this is the clock of the broker at %s\n", broker)
	}
	return printClock(s.Printer(cmd), resp, method == "POST")
}

// printClock prints the status of the server's clock or, if accepted is set, the result of
// accepting the clock.
func printClock(p *output.Printer, a httpapi.ClockResponse, accepted bool) error {
	if p.JSON {
		return p.Object(a)
	}
	if accepted {
		text := "nothing was done: the clock is already trusted"
		switch jump := time.Duration(a.AcceptedMs) * time.Millisecond; {
		case jump > 0:
			text = fmt.Sprintf("accepted: the clock is %s ahead of the elapsed time; "+
				"deliveries have resumed", flagvalue.ShortDuration(jump))
		case jump < 0:
			text = fmt.Sprintf("accepted: the clock is %s behind the newest recorded time; "+
				"deliveries have resumed", flagvalue.ShortDuration(-jump))
		}
		return p.Result(nil, "%s", text)
	}
	bound := "always (--max-clock-jump is 0)"
	if a.MaxJumpMs > 0 {
		bound = "up to " + flagvalue.ShortDuration(time.Duration(a.MaxJumpMs)*time.Millisecond) +
			" ahead (--max-clock-jump)"
	}
	deliveries := "running"
	switch {
	case a.Held && a.AtStart:
		deliveries = "paused: the clock is far from the newest recorded time; correct it, or run: " +
			"chronos clock accept"
	case a.Held:
		deliveries = "paused: the clock has jumped ahead; correct it, or run: chronos clock accept"
	}
	rows := [][]string{
		{"time", a.Now},
		{"offset", clockOffset(a.OffsetMs)},
		{"trusted", bound},
		{"deliveries", deliveries},
	}
	if a.Dev {
		advanced := flagvalue.SpanText(time.Duration(a.AdvancedMs) * time.Millisecond)
		rows = append(rows, []string{"advanced", advanced + " (--dev)"})
	}
	return p.Table(rows)
}

// clockOffset describes how far the clock is ahead or behind.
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
