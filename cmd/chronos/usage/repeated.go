package usage

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const repeatableKey = "repeatable"

// MarkRepeatable declares that a flag collects all its values, as pflag's lists do.
func MarkRepeatable(flags *pflag.FlagSet, name string) {
	_ = flags.SetAnnotation(name, repeatableKey, []string{"true"}) // The caller has added the flag.
}

// CheckRepeats refuses a command line that gives different values to a flag which would keep only
// the last. It sets no flag, and leaves all other mistakes to the execution of root.
func CheckRepeats(root *cobra.Command, args []string) (repeated error) {
	cmd, rest, _ := root.Find(args)
	cmd.InitDefaultHelpFlag()
	given := map[*pflag.Flag]string{}
	_ = cmd.Flags().ParseAll(rest, func(flag *pflag.Flag, value string) error {
		_, isList := flag.Value.(pflag.SliceValue)
		earlier, isGiven := given[flag]
		if isGiven && earlier != value && !isList && flag.Annotations[repeatableKey] == nil {
			repeated = Errorf("--%s is given as %q and as %q, and only one can apply; give the flag once",
				flag.Name, earlier, value)
		}
		given[flag] = value
		return repeated
	})
	return repeated
}
