package usage

import (
	"errors"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// CommandFlagError converts a flag parsing error to a usage error. Pass it to cobra's
// SetFlagErrorFunc.
func CommandFlagError(cmd *cobra.Command, err error) error {
	// The flags of an unknown subcommand are also unknown. Report the subcommand, which is the cause.
	if words := cmd.Flags().Args(); cmd.HasSubCommands() && len(words) > 0 {
		return HelpOrNearest(cmd, words)
	}
	return FlagError(cmd.Flags(), err)
}

// foreignFlags maps the flags of other tools to their possible equivalents in chronos. The
// spellings are too different for Nearest to find.
var foreignFlags = map[string][]string{
	"bootstrap-server": {"bootstrap", "kafka"},
	"broker":           {"bootstrap", "kafka"},
	"broker-list":      {"bootstrap", "kafka"},
	"brokers":          {"bootstrap", "kafka"},
	"delay":            {"in"},
	"from-beginning":   {"from"},
	"listeners":        {"kafka-addr"},
	"log-dirs":         {"data-dir"},
	"max-messages":     {"count"},
	"port":             {"kafka-addr"},
	"server":           {"bootstrap", "http"},
	"store-dir":        {"data-dir"},
}

// FlagError turns pflag's errors into the one line that the operator sees.
func FlagError(flags *pflag.FlagSet, err error) error {
	var unknown *pflag.NotExistError
	var invalid *pflag.InvalidValueError
	switch {
	case errors.As(err, &unknown) && unknown.GetSpecifiedShortnames() == "":
		name := unknown.GetSpecifiedName()
		isHidden := func(name string) bool { return flags.Lookup(name).Hidden }
		names := append(slices.DeleteFunc(FlagNames(flags), isHidden), "help")
		for _, ours := range foreignFlags[name] {
			if slices.Contains(names, ours) {
				return Errorf("unknown flag --%s; use --%s instead", name, ours)
			}
		}
		return Errorf("unknown flag --%s; %s", name,
			Suggest(name, names, "--%s", "remove it, or see --help"))
	case errors.As(err, &invalid):
		return Errorf("--%s %q: %v", invalid.GetFlag().Name, invalid.GetValue(), PlainCause(err))
	default:
		return Errorf("%s; see --help", OneLine(err))
	}
}

// PlainCause returns the error of a flag value's Set method without pflag's wrapper.
func PlainCause(err error) error {
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		return invalid.Unwrap()
	}
	return err
}

// isSetting reports whether flag is a setting, as opposed to one of cobra's own flags, such as
// --help.
func isSetting(flag *pflag.Flag) bool { return flag.Name != "help" && flag.Name != "version" }

// FlagNames returns the names of all flags except the ones that cobra adds.
func FlagNames(flags *pflag.FlagSet) []string {
	var names []string
	flags.VisitAll(func(flag *pflag.Flag) {
		if isSetting(flag) {
			names = append(names, flag.Name)
		}
	})
	return names
}
