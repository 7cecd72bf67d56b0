package security

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/accounts"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// requestTimeout limits one request. A whole command has no limit, because it may prompt.
	requestTimeout = 30 * time.Second
	// requestItemsMax limits the topics in one request, which may not exceed 1 MiB.
	requestItemsMax = 250
)

// command holds the state that all commands of the package share. A process runs only one of them.
type command struct {
	remote.Command
	clock  clock.Clock
	broker remote.Broker // set by AddBootstrapFlags
	dryRun bool
}

// Commands returns the commands of the package.
func Commands(clk clock.Clock) []*cobra.Command {
	c := &command{Command: remote.New(clk), clock: clk}
	return []*cobra.Command{
		c.newSecure(), c.newWhoami(),
		usage.Parent("cert", "Issue and renew certificates", "", c.newCertIssue()),
		usage.Parent("user", "Manage users: create, list, password, delete", userHelp,
			c.newUserCreate(), c.newUserList(), c.newUserPassword(), c.newUserChangePassword(),
			c.newUserDelete()),
		usage.Parent("acl", "Manage ACLs: create, list, delete, check", aclHelp,
			c.newACLCreate(), c.newACLList(), c.newACLDelete(), c.newACLCheck()),
		usage.Parent("quota", "Manage quotas: set, list, delete", quotaHelp,
			c.newQuotaSet(), c.newQuotaList(), c.newQuotaDelete()),
	}
}

// oneArgument requires one argument that is not empty.
func oneArgument(name string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 || args[0] == "" {
			return usage.Errorf("%s requires one %s", cmd.CommandPath(), name)
		}
		return nil
	}
}

// admin sends all requests of a command to one broker. That broker applies a change before it
// responds, so the next request sees the change.
type admin struct {
	addr   string
	broker *kgo.Broker
}

// Request implements kmsg.Requestor.
func (a admin) Request(ctx context.Context, request kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	response, err := a.broker.Request(ctx, request)
	if err != nil {
		return nil, fmt.Errorf("%s: %w; %w", a.addr, err, remote.ErrNoBroker)
	}
	return response, nil
}

func (a admin) accounts() accounts.Client {
	return accounts.Client{Broker: a, ErrorOf: responseError}
}

// newAdminCommand adds the common flags to cmd, and makes cmd call run with a new Kafka client.
func (c *command) newAdminCommand(
	cmd *cobra.Command, run func(cmd *cobra.Command, a admin, args []string) error,
) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		client, err := c.broker.NewClient("chronos-" + cmd.Parent().Name())
		if err != nil {
			return err
		}
		defer client.Close()
		return run(cmd, admin{addr: c.broker.Addr, broker: client.SeedBrokers()[0]}, args)
	}
	c.AddBootstrapFlags(c.NewCommand(cmd), &c.broker)
	return cmd
}

var errSecurityDisabled = errors.New("the server runs with authorization off, so it has no users " +
	"or ACLs; set it up with chronos secure, or start it with --authorization (SECURITY_DISABLED)")

// responseError converts the error code of a response, with the server's message if there is one.
func responseError(code int16, message *string) error {
	if code == kerr.SecurityDisabled.Code {
		return errSecurityDisabled
	}
	return service.ErrorOf(code, message)
}

const wouldDelete = "would delete"

// deletedWord begins the lines that a delete command prints.
func (c *command) deletedWord() string {
	if c.dryRun {
		return wouldDelete
	}
	return "deleted"
}

// dryRunNote ends the text output of a dry run.
func (c *command) dryRunNote() string {
	if c.dryRun {
		return "\n" + commonflag.NothingChanged
	}
	return ""
}

func visible(text string) string { return output.Visible(&text, nil) }
