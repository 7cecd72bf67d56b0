package security

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/accounts"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

const userHelp = `Manage the users that log in with a password.

A password works with SCRAM-SHA-256, SCRAM-SHA-512, PLAIN and the HTTP API. Clients with a
certificate or a token need no user, only ACLs. The user admin is not stored: each broker reads its
password from --admin-password-file.`

// oneUser requires one argument, and stores it as the name of a user.
func oneUser(user *string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) (err error) {
		if err = oneArgument("NAME")(cmd, args); err == nil {
			*user, err = accounts.ParseUser(args[0])
		}
		return err
	}
}

// mechanismsOf returns the mechanisms of a user that must exist.
func (a admin) mechanismsOf(ctx context.Context, user string) ([]metadata.Mechanism, error) {
	users, err := a.accounts().DescribeUsers(ctx, user)
	switch {
	case err != nil || users[user] != nil:
		return users[user], err
	case user == auth.AdminUser:
		return nil, fmt.Errorf("%s is not a stored user; its password is in each broker's "+
			"--admin-password-file", user)
	default:
		return nil, fmt.Errorf("there is no user %s; run chronos user list to see the users",
			visible(user))
	}
}

// savedUser is the JSON output of chronos user create and password.
type savedUser struct {
	User     string      `json:"user"`
	Password string      `json:"password,omitempty"` // only if it was generated and not saved
	ACLs     []listedACL `json:"acls,omitempty"`
}

func (u savedUser) passwordLine() string {
	if u.Password == "" {
		return ""
	}
	return "\npassword: " + u.Password + "\nThe password cannot be shown again."
}

func (c *command) newUserCreate() *cobra.Command {
	var user string
	var g grants
	var source passwordSource
	cmd := c.newAdminCommand(&cobra.Command{
		Use:   "create NAME",
		Short: "Create a user with its ACLs, and print the client settings",
		Long: "Create a user with its ACLs, and print the client settings.\n\n" +
			"A topic, group or ID that ends in * is a prefix, and * alone matches all names.",
		Example: "  chronos user create billing --write invoices --read 'orders.*' --group billing\n" +
			"  chronos user create prometheus --monitor --save-password prometheus.password",
		Args: oneUser(&user),
	}, func(cmd *cobra.Command, a admin, _ []string) error {
		rules, err := g.rules(userPrefix+user, nil)
		if err := errors.Join(err, checkEffects(rules)); err != nil {
			return err
		}
		if strings.Contains(user, ":") {
			return usage.Errorf("a user with a colon in its name cannot log in to HTTP; choose another name")
		}
		if len(rules) == 0 && cmd.Flags().Changed("host") {
			return usage.Errorf("--host limits ACLs and not logins, so it requires a flag such as --read")
		}
		if existing, err := a.accounts().DescribeUsers(cmd.Context(), user); err != nil {
			return err
		} else if len(existing) > 0 {
			return fmt.Errorf("user %s already exists; use chronos user password or chronos acl create "+
				"to change it", visible(user))
		}
		saved := savedUser{User: user, ACLs: listACLs(rules)}
		saved.Password, err = source.apply(cmd, a, user)
		if err != nil {
			return err
		}
		if _, err := a.accounts().CreateACLs(cmd.Context(), rules); err != nil {
			return fmt.Errorf("user %s was created without all its ACLs, so delete it and try again: %w",
				visible(user), err)
		}
		brokers, _ := c.Brokers() // The command has already used these addresses.
		lines := append([]string{"created: user " + visible(user)}, aclLines("created", rules)...)
		return c.Printer(cmd).Result(saved, "%s%s\n\n%s", strings.Join(lines, "\n"),
			saved.passwordLine(), passwordSettings(brokers, c.broker.Security(), saved))
	})
	g.register(cmd.Flags())
	source.register(cmd.Flags())
	return cmd
}

// listedUser is one entry in the output of chronos user list.
type listedUser struct {
	User       string   `json:"user"`
	Mechanisms []string `json:"mechanisms"`
}

func (l listedUser) row() []string {
	return []string{visible(l.User), strings.Join(l.Mechanisms, ", ")}
}

func (c *command) newUserList() *cobra.Command {
	return c.newAdminCommand(&cobra.Command{
		Use:     "list",
		Short:   "List the stored users",
		Example: "  chronos user list",
		Args:    usage.NoArguments,
	}, func(cmd *cobra.Command, a admin, _ []string) error {
		users, err := a.accounts().DescribeUsers(cmd.Context())
		if err != nil {
			return err
		}
		all := make([]listedUser, len(users))
		for i, name := range slices.Sorted(maps.Keys(users)) {
			all[i].User = name
			for _, m := range users[name] {
				all[i].Mechanisms = append(all[i].Mechanisms, m.String())
			}
		}
		const none = "there are no stored users; create one with chronos user create"
		return output.List(c.Printer(cmd), all, none, []string{"USER", "MECHANISMS"}, listedUser.row)
	})
}

func (c *command) newUserPassword() *cobra.Command {
	var saved savedUser
	var source passwordSource
	cmd := c.newAdminCommand(&cobra.Command{
		Use:     "password NAME",
		Short:   "Change a user's password; open connections stay open",
		Example: "  chronos user password billing\n  chronos user password alice --prompt",
		Args:    oneUser(&saved.User),
	}, func(cmd *cobra.Command, a admin, _ []string) (err error) {
		if _, err := a.mechanismsOf(cmd.Context(), saved.User); err != nil {
			return err
		}
		saved.Password, err = source.apply(cmd, a, saved.User)
		if err != nil {
			return err
		}
		return c.Printer(cmd).Result(saved, "changed: the password of %s%s", visible(saved.User),
			saved.passwordLine())
	})
	source.register(cmd.Flags())
	return cmd
}

func (c *command) newUserChangePassword() *cobra.Command {
	var source passwordSource
	cmd := c.NewHTTPCommand(&cobra.Command{
		Use:     "change-password",
		Short:   "Change your own password, which needs no permission",
		Example: "  chronos user change-password --profile alice --prompt",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			var saved savedUser
			saved.Password, err = source.save(cmd, func(password string) error {
				return c.Client().Call(cmd.Context(), "POST", httpapi.OwnPasswordPath,
					httpapi.OwnPassword{Password: password}, &saved)
			})
			if err != nil {
				return err
			}
			return c.Printer(cmd).Result(saved, "changed: the password of %s; update your profile%s",
				visible(saved.User), saved.passwordLine())
		},
	})
	source.register(cmd.Flags())
	return cmd
}

const userDeleteHelp = `Delete a user and its Allow ACLs. The brokers close the user's connections.

Deny ACLs and quotas stay, because they may also restrict a certificate or token with the same name.
Records that the user has scheduled are still delivered, so the command counts the pending records
of the topics to which the user could write.`

func (c *command) newUserDelete() *cobra.Command {
	user, keepACLs := "", false
	cmd := c.newAdminCommand(&cobra.Command{
		Use:     "delete NAME",
		Short:   "Delete a user and its Allow ACLs",
		Long:    userDeleteHelp,
		Example: "  chronos user delete billing --dry-run\n  chronos user delete billing",
		Args:    oneUser(&user),
	}, func(cmd *cobra.Command, a admin, _ []string) error {
		ctx := cmd.Context()
		mechanisms, err := a.mechanismsOf(ctx, user)
		if err != nil {
			return err
		}
		if user == c.broker.Security().User { // The command would lose its access halfway.
			return fmt.Errorf("you are logged in as %s; delete that user with the profile of another "+
				"administrator", visible(user))
		}
		rules, err := a.accounts().DescribeACLs(ctx, new(userPrefix+user))
		if err != nil {
			return err
		}
		public, err := a.accounts().DescribeACLs(ctx, new(acl.Everyone))
		if err != nil {
			return err
		}
		pending := a.countPending(ctx, append(public, rules...))
		if rules = slices.DeleteFunc(rules, isDeny); keepACLs {
			rules = nil
		}
		if !c.dryRun { // The user goes last, so that the command can be repeated after a failure.
			if err := a.accounts().DeleteACLs(ctx, rules); err != nil {
				return err
			}
			if err := a.accounts().DeleteUser(ctx, user, mechanisms); err != nil {
				return fmt.Errorf("the user may still be able to log in: %w", err)
			}
		}
		lines := slices.Concat([]string{c.deletedWord() + ": user " + visible(user)},
			aclLines(c.deletedWord(), rules), pending.lines())
		return c.Printer(cmd).Result(deletion{c.dryRun, user, listACLs(rules), pending}, "%s%s",
			strings.Join(lines, "\n"), c.dryRunNote())
	})
	cmd.Flags().BoolVar(&keepACLs, "keep-acls", false, "delete only the password")
	commonflag.DryRun(cmd.Flags(), &c.dryRun)
	commonflag.AcceptYes(cmd.Flags())
	return cmd
}
