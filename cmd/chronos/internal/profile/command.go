package profile

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/defaults"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// The environment variables that override the current profile.
const (
	BootstrapEnv = "CHRONOS_BOOTSTRAP"
	NameEnv      = "CHRONOS_PROFILE"
)

const help = `Save the addresses and credentials of clusters, and choose the one that commands use.

A command takes its addresses from the first of these that is set:

  1. --bootstrap or --http
  2. --profile
  3. CHRONOS_BOOTSTRAP
  4. CHRONOS_PROFILE
  5. the current profile, which chronos profile use sets
  6. the defaults: ` + defaults.KafkaAddr + ` for Kafka, and ` + defaults.HTTPAddr + ` for HTTP

A command that needs the HTTP API and has only bootstrap addresses asks the first reachable broker
for its HTTP address.

A profile's credentials are sent only to the profile's own addresses. To use them with other
addresses, pass --profile, or set CHRONOS_PROFILE together with CHRONOS_BOOTSTRAP.

The profiles are stored in chronos/profiles.yaml in your configuration directory, which on Linux is
$XDG_CONFIG_HOME or ~/.config.`

// command holds the flags that the subcommands of chronos profile have in common.
type command struct{ format output.Format }

// named is a profile in JSON output.
type named struct {
	Name    string `json:"name"`
	Current bool   `json:"current"`
	Profile
}

func (f *File) named(name string) named {
	return named{Name: name, Current: name == f.Current, Profile: f.Profiles[name]}
}

// New returns the chronos profile command.
func New() *cobra.Command {
	cmd := usage.Parent("profile",
		"Manage the addresses and credentials of clusters: set, use, list, delete", help)
	c := &command{format: "text"}
	for _, sub := range []*cobra.Command{c.newSet(), c.newUse(), c.newList(), c.newDelete()} {
		sub.Flags().VarP(&c.format, "output", "o", "format of the output")
		cmd.AddCommand(sub)
	}
	return cmd
}

// Complete returns the names of the profiles for shell completion.
func Complete(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	f, err := Load()
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	return f.names(), cobra.ShellCompDirectiveNoFileComp
}

func (c *command) printer(cmd *cobra.Command) *output.Printer {
	return &output.Printer{Out: cmd.OutOrStdout(), JSON: c.format == "json"}
}

func oneName(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return usage.Errorf("%s requires one NAME", cmd.CommandPath())
	}
	return checkName(args[0])
}

func (c *command) newSet() *cobra.Command {
	var p Profile
	cmd := &cobra.Command{
		Use:   "set NAME --bootstrap LIST",
		Short: "Create a profile, or replace all its settings",
		Example: "  chronos profile set prod --bootstrap broker1:9092,broker2:9092,broker3:9092\n" +
			"  chronos profile set docker --bootstrap localhost:19092 --http localhost:18080\n" +
			"  chronos profile set app --bootstrap kafka1 --ca ca.crt --user app --password-file pw",
		Args: oneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(p.Bootstrap) == 0 {
				return usage.Errorf("--bootstrap is required")
			}
			if err := p.prepare(); err != nil {
				return usage.Errorf("%v", err)
			}
			var saved named
			if err := update(func(f *File) error {
				f.Profiles[args[0]] = p
				saved = f.named(args[0])
				return nil
			}); err != nil {
				return err
			}
			if saved.Current {
				return c.printer(cmd).Result(saved, "saved profile %s", saved.Name)
			}
			return c.printer(cmd).Result(saved,
				"saved profile %s; to make it current, run chronos profile use %[1]s", saved.Name)
		},
	}
	cmd.Flags().Var(flagvalue.Brokers(&p.Bootstrap), "bootstrap", "Kafka addresses of the brokers")
	cmd.Flags().Var(flagvalue.HTTPAddress(&p.HTTP), "http",
		"address of the HTTP API (default: ask a bootstrap broker each time)")
	cmd.Flags().SortFlags = false
	cmd.Flags().AddFlagSet(p.flags())
	return cmd
}

func (c *command) newUse() *cobra.Command {
	none := false
	cmd := &cobra.Command{
		Use:               "use NAME",
		Short:             "Choose the profile that commands use by default",
		Example:           "  chronos profile use prod\n  chronos profile use --none",
		ValidArgsFunction: Complete,
		Args: func(cmd *cobra.Command, args []string) error {
			if none && len(args) > 0 {
				return usage.Errorf("NAME and --none cannot be used together")
			} else if none {
				return nil
			}
			return oneName(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			name := strings.Join(args, "") // empty with --none
			if err := update(func(f *File) (err error) {
				f.Current = name
				if !none {
					_, err = f.Find(name)
				}
				return err
			}); err != nil {
				return err
			}
			NoteOverride(cmd)
			result := map[string]string{"current": name}
			if none {
				return c.printer(cmd).Result(result, "no profile is current")
			}
			return c.printer(cmd).Result(result, "the current profile is %s", name)
		},
	}
	cmd.Flags().BoolVar(&none, "none", false, "return to the default addresses")
	return cmd
}

// NoteOverride tells the user if an environment variable takes precedence over the current profile.
func NoteOverride(cmd *cobra.Command) {
	for _, name := range []string{BootstrapEnv, NameEnv} {
		if strings.TrimSpace(os.Getenv(name)) != "" {
			fmt.Fprintf(cmd.ErrOrStderr(), "%s is set, and overrides the current profile\n", name)
			return
		}
	}
}

func (c *command) newList() *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the profiles and their addresses",
		Example: "  chronos profile list",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f, err := Load()
			if err != nil {
				return err
			}
			if f.Current != "" {
				NoteOverride(cmd)
			}
			return f.print(c.printer(cmd))
		},
	}
}

func (f *File) print(p *output.Printer) error {
	if p.JSON {
		for _, name := range f.names() {
			if err := p.Object(f.named(name)); err != nil {
				return err
			}
		}
		return nil
	}
	if len(f.Profiles) == 0 {
		return p.Result(nil, "there are no profiles; create one with chronos profile set")
	}
	rows := [][]string{{"NAME", "CURRENT", "BOOTSTRAP", "HTTP", "SECURITY"}}
	columns := len(rows[0]) - 1 // The last column appears only if a profile has such settings.
	for _, name := range f.names() {
		one, current := f.Profiles[name], "no"
		if name == f.Current {
			current = "yes"
		}
		if one.Security != (Security{}) {
			columns = len(rows[0])
		}
		rows = append(rows, []string{
			name, current, strings.Join(one.Bootstrap, ","), cmp.Or(one.HTTP, "-"), one.summary(),
		})
	}
	for i := range rows {
		rows[i] = rows[i][:columns]
	}
	return p.Table(rows)
}

func (c *command) newDelete() *cobra.Command {
	dryRun := false
	cmd := &cobra.Command{
		Use:               "delete NAME",
		Short:             "Delete a profile",
		Example:           "  chronos profile delete staging",
		ValidArgsFunction: Complete,
		Args:              oneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := Load()
			if err != nil {
				return err
			}
			if _, err := f.Find(args[0]); err != nil {
				return err
			}
			deleted := f.named(args[0])
			if dryRun {
				return c.printer(cmd).Result(struct {
					named
					DryRun bool `json:"dry_run"`
				}{deleted, true}, "would delete profile %s\n%s", deleted.Name, commonflag.NothingChanged)
			}
			delete(f.Profiles, deleted.Name)
			consequence := ""
			if deleted.Current {
				f.Current, consequence = "", "; no profile is current"
			}
			if err := f.Save(); err != nil {
				return err
			}
			return c.printer(cmd).Result(deleted, "deleted profile %s%s", deleted.Name, consequence)
		},
	}
	commonflag.DryRun(cmd.Flags(), &dryRun)
	commonflag.AcceptYes(cmd.Flags())
	return cmd
}
