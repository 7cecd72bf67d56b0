package usage

import (
	"slices"

	"github.com/spf13/cobra"
)

// HelpOrNearest is the RunE function of a command that only has subcommands. Without arguments it
// prints the help. For an unknown subcommand it returns an error that points out a near miss.
func HelpOrNearest(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return cmd.Help()
	}
	return Errorf("unknown command %q; %s", args[0],
		Suggest(args[0], CommandNames(cmd), "%q", "see "+cmd.CommandPath()+" --help"))
}

// CommandNames returns the sorted names of a command's subcommands.
func CommandNames(of *cobra.Command) []string {
	var names []string
	for _, command := range of.Commands() {
		names = append(names, command.Name())
	}
	slices.Sort(names)
	return names
}

// NoArguments rejects any positional argument.
func NoArguments(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return Errorf("%s takes no argument %q; flags begin with --, see --help",
		cmd.CommandPath(), args[0])
}

// Parent returns a command that only has subcommands.
func Parent(name, short, long string, subcommands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: name, Short: short, Long: long, RunE: HelpOrNearest,
		Args: cobra.ArbitraryArgs, // RunE reports unknown subcommands.
	}
	cmd.AddCommand(subcommands...)
	return cmd
}

// ExactlyOne requires one argument, which the error calls name.
func ExactlyOne(name string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 {
			return Errorf("%s requires exactly one %s", cmd.CommandPath(), name)
		}
		return nil
	}
}
