package commonflag

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// NothingChanged is the last line of the text output of a dry run.
const NothingChanged = "nothing was changed: --dry-run"

// ErrRawAsJSON refuses two formats for one output.
var ErrRawAsJSON = usage.Errorf("--raw and -o json cannot be used together; leave one of them out")

// EndDryRun tells the user that nothing was changed. JSON objects say that in a field.
func EndDryRun(p *output.Printer) error {
	if p.JSON {
		return nil
	}
	return p.Result(nil, NothingChanged)
}

// TopicArgument adds -t/--topic to cmd as another way to give its TOPIC argument, which has the
// given index. The Args and RunE functions of cmd must already be set. They receive the values of
// the flag among their arguments. TopicArgument returns cmd.
func TopicArgument(cmd *cobra.Command, index int) *cobra.Command {
	topics := cmd.Flags().StringArrayP("topic", "t", nil, "the topic, instead of the TOPIC argument")
	withTopics := func(args []string) []string {
		return slices.Insert(slices.Clone(args), min(index, len(args)), *topics...)
	}
	check, run := cmd.Args, cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if slices.Contains(*topics, "") {
			return usage.Errorf("--topic is empty; name a topic")
		}
		return check(cmd, withTopics(args))
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return run(cmd, withTopics(args)) }
	return cmd
}

// LimitAsCount makes --limit another name of --count.
func LimitAsCount(flags *pflag.FlagSet) { alias(flags, "limit", "count") }

// DueAsAt makes --due, the name of a due time in the HTTP API and in all output, another name of
// the existing flag --at.
func DueAsAt(flags *pflag.FlagSet) {
	flags.Lookup("at").Usage += " (alias: --due)"
	alias(flags, "due", "at")
}

// alias sets the only alias of a flag set.
func alias(flags *pflag.FlagSet, other, flag string) {
	flags.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == other {
			name = flag
		}
		return pflag.NormalizedName(name)
	})
}

// DryRun adds --dry-run.
func DryRun(flags *pflag.FlagSet, dryRun *bool) {
	flags.BoolVar(dryRun, "dry-run", false, "show what would be affected, and change nothing")
}

// Yes adds -y/--yes to a command that calls Confirm without it.
func Yes(flags *pflag.FlagSet, yes *bool) {
	flags.BoolVarP(yes, "yes", "y", false, "do not ask for confirmation")
}

// AcceptYes adds -y/--yes to a command that does not ask for confirmation, so that a script can
// pass the flag to every destructive command.
func AcceptYes(flags *pflag.FlagSet) {
	flags.BoolP("yes", "y", false, "no effect: this command does not ask for confirmation")
}
