package security

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

const aclArguments = `

USER       a name, ANONYMOUS for clients that have not logged in, '*' for all clients, or
           Group:NAME for the users whose token names that group
OPERATION  read, write, create, delete, alter, describe, describe-configs, alter-configs,
           cluster-action, idempotent-write or all; create and delete take several, as in read,write
RESOURCE   topic:NAME, group:NAME, transactional-id:NAME or cluster

A NAME that ends in * is a prefix, and * alone matches all names. Quote both in a shell.`

const aclHelp = `Manage Kafka's access control lists (ACLs).

A matching Deny wins over a matching Allow, and an operation that no ACL matches is denied. Super
users may do everything.` + aclArguments

// aclSelection holds the command line of chronos acl create or delete.
type aclSelection struct {
	grants
	all, yes bool // only for delete

	user          string
	named         []acl.Rule
	hasOperations bool // whether the arguments name operations
}

func (s *aclSelection) parse(cmd *cobra.Command, args []string) (err error) {
	if len(args) == 0 {
		return usage.Errorf("%s requires a USER", cmd.CommandPath())
	}
	principal, err := parsePrincipal(args[0])
	if err != nil {
		return err
	}
	s.hasOperations = len(args) > 1
	s.named, err = s.rules(principal, args[1:])
	switch {
	case err != nil:
		return err
	case s.all && (len(s.named) > 0 || cmd.Flags().Changed("deny") || cmd.Flags().Changed("host")):
		return usage.Errorf("--all selects all ACLs of the user, so it takes no other selection")
	case !s.all && len(s.named) == 0:
		return usage.Errorf("%s requires OPERATION RESOURCE or a flag such as --read; see --help",
			cmd.CommandPath())
	default:
		return nil
	}
}

func (c *command) newACLCreate() *cobra.Command {
	var s aclSelection
	cmd := c.newAdminCommand(&cobra.Command{
		Use:   "create USER [OPERATION RESOURCE...]",
		Short: "Allow or deny operations",
		Long:  "Allow or deny operations. Creating an existing ACL is not an error." + aclArguments,
		Example: "  chronos acl create billing --read 'orders.*' --group billing\n" +
			"  chronos acl create Group:analysts --read 'orders.*'\n" +
			"  chronos acl create ops alter,delete 'topic:*'\n" +
			"  chronos acl create billing all topic:orders.private --deny",
		Args: func(cmd *cobra.Command, args []string) error {
			if err := s.parse(cmd, args); err != nil {
				return err
			}
			return checkEffects(s.named)
		},
	}, func(cmd *cobra.Command, a admin, args []string) error {
		s.setPrincipal(a.granteeOf(cmd.Context(), args[0]))
		warnings, err := a.accounts().CreateACLs(cmd.Context(), s.named)
		if err != nil {
			return err
		}
		for _, warning := range warnings {
			cmd.PrintErrln("warning:", output.Graphic(warning))
		}
		return c.Printer(cmd).Result(map[string]any{"acls": listACLs(s.named)}, "%s",
			strings.Join(aclLines("created", s.named), "\n"))
	})
	s.register(cmd.Flags())
	cmd.Flags().BoolVar(&s.deny, "deny", false,
		"deny the operations; a flag such as --write then stands for its first operation only")
	return cmd
}

func (c *command) newACLList() *cobra.Command {
	var resource string
	var pattern acl.Rule
	cmd := c.newAdminCommand(&cobra.Command{
		Use:     "list [USER]",
		Short:   "List all ACLs, or those that name a user",
		Example: "  chronos acl list billing\n  chronos acl list --resource topic:orders.eu",
		Args: func(cmd *cobra.Command, args []string) (err error) {
			if resource != "" {
				pattern, err = parseResource(resource)
			}
			if err != nil || len(args) == 0 {
				return err
			}
			_, err = parsePrincipal(args[0])
			return cmp.Or(err, oneArgument("USER at most")(cmd, args))
		},
	}, func(cmd *cobra.Command, a admin, args []string) (err error) {
		var rules []acl.Rule
		if len(args) > 0 {
			_, rules, err = a.aclsOf(cmd.Context(), args[0])
		} else {
			rules, err = a.accounts().DescribeACLs(cmd.Context(), nil)
		}
		if err != nil {
			return err
		}
		rules = slices.DeleteFunc(rules, func(r acl.Rule) bool {
			overlaps := r.Type == pattern.Type && (r.Covers(pattern.Name) || pattern.Covers(r.Name))
			return resource != "" && !overlaps
		})
		slices.SortStableFunc(rules, func(a, b acl.Rule) int {
			return cmp.Compare(a.Principal, b.Principal)
		})
		head := []string{"PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE", "HOST"}
		return output.List(c.Printer(cmd), listACLs(rules), "there are no matching ACLs", head,
			listedACL.row)
	})
	cmd.Flags().Var(flagvalue.Text(&resource, "resource"), "resource",
		"only the ACLs that apply to this resource, including prefixes and wildcards")
	return cmd
}

// deletion is the JSON output of chronos acl delete and chronos user delete.
type deletion struct {
	DryRun bool        `json:"dry_run,omitempty"`
	User   string      `json:"user"`
	ACLs   []listedACL `json:"acls"`
	pendingReport
}

func (c *command) newACLDelete() *cobra.Command {
	var s aclSelection
	cmd := c.newAdminCommand(&cobra.Command{
		Use:   "delete USER [OPERATION RESOURCE...]",
		Short: "Delete ACLs",
		Long: "Delete the ACLs that chronos acl create creates for the same arguments. The arguments\n" +
			"are not filters: '*' and all select only the ACLs that have those values." + aclArguments,
		Example: "  chronos acl delete billing --write invoices\n" +
			"  chronos acl delete billing all topic:orders.private --deny\n" +
			"  chronos acl delete billing --all --dry-run",
		Args: s.parse,
	}, func(cmd *cobra.Command, a admin, args []string) error {
		principal, stored, err := a.aclsOf(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		s.setPrincipal(principal)
		rules, err := s.among(stored)
		if err != nil {
			return err
		}
		pending := a.countPending(cmd.Context(), rules)
		if !c.dryRun {
			if err := s.delete(cmd, a, rules, pending); err != nil {
				return err
			}
		}
		return c.Printer(cmd).Result(deletion{c.dryRun, s.user, listACLs(rules), pending}, "%s%s",
			deletedACLsText(c.deletedWord(), rules, pending), c.dryRunNote())
	})
	s.register(cmd.Flags())
	cmd.Flags().BoolVar(&s.deny, "deny", false, "delete Deny ACLs instead of Allow ACLs")
	cmd.Flags().BoolVar(&s.all, "all", false, "delete all ACLs that name the user, also Deny ACLs")
	cmd.Flags().BoolVarP(&s.yes, "yes", "y", false, "with --all, do not ask for confirmation")
	commonflag.DryRun(cmd.Flags(), &c.dryRun)
	return cmd
}

// among returns the rules to delete, out of the user's stored rules. It fails if a resource has
// none of the named rules, because a typo would otherwise look like a successful revocation.
func (s *aclSelection) among(stored []acl.Rule) ([]acl.Rule, error) {
	if len(stored) == 0 {
		return nil, fmt.Errorf("%s has no ACLs; run chronos acl list to see the ACLs", visible(s.user))
	} else if s.all {
		return stored, nil
	}
	var found []acl.Rule
	resources := map[string]bool{}
	for _, r := range s.named {
		if slices.Contains(stored, r) && !s.isStillNeeded(r, stored) {
			found, resources[formatResource(r)] = append(found, r), true
		}
	}
	for _, r := range s.named {
		if !resources[formatResource(r)] {
			return nil, fmt.Errorf("%s; nothing was deleted; run chronos acl list to see the ACLs",
				aclLines("there is no such ACL", []acl.Rule{r})[0])
		}
	}
	return found, nil
}

// isStillNeeded reports whether r is the DescribeConfigs that --read and --write share, and the
// user keeps one of these roles.
func (s *aclSelection) isStillNeeded(r acl.Rule, stored []acl.Rule) bool {
	if r.Operation != acl.DescribeConfigs || s.hasOperations {
		return false
	}
	for _, r.Operation = range []acl.Operation{acl.Read, acl.Write} {
		if slices.Contains(stored, r) && !slices.Contains(s.named, r) {
			return true
		}
	}
	return false
}

// delete deletes exactly the rules, and so none that was created during the question.
func (s *aclSelection) delete(
	cmd *cobra.Command, a admin, rules []acl.Rule, pending pendingReport,
) error {
	change := commonflag.Change[[]acl.Rule]{
		Preview: func(p *output.Printer) ([]acl.Rule, string, error) {
			err := p.Result(nil, "%s", deletedACLsText(wouldDelete, rules, pending))
			return rules, "Delete these ACLs?", err
		},
		Apply: func(shown []acl.Rule) error { return a.accounts().DeleteACLs(cmd.Context(), shown) },
	}
	if !s.all || s.yes {
		return change.Apply(rules)
	}
	return change.Confirm(cmd)
}

func deletedACLsText(verb string, rules []acl.Rule, pending pendingReport) string {
	return strings.Join(append(aclLines(verb, rules), pending.lines()...), "\n")
}

// errDenied makes chronos acl check exit with code 1 after it has printed the verdict.
var errDenied = errors.New("the operation is denied")

func (c *command) newACLCheck() *cobra.Command {
	host, groups := "", []string(nil)
	cmd := c.NewHTTPCommand(&cobra.Command{
		Use:   "check USER OPERATION RESOURCE",
		Short: "Show whether a user may perform an operation, and which ACL decides",
		Long: "Ask the server whether a user may perform an operation, and which ACL decides.\n" +
			"The exit code is 0 only if the operation is allowed. chronos acl --help has the syntax.",
		Example: "  chronos acl check billing write topic:invoices --host 10.0.0.7",
		RunE: func(cmd *cobra.Command, args []string) error {
			query, err := checkQuery(args, host, groups)
			if err != nil {
				return err
			}
			var v httpapi.Verdict
			if err := c.Client().Call(cmd.Context(), "GET", "/v1/acls/check?"+query, nil, &v); err != nil {
				return err
			}
			if v.Allowed {
				return c.Printer(cmd).Result(v, "allowed: %s", output.Graphic(v.Reason))
			}
			return cmp.Or(c.Printer(cmd).Result(v, "denied: %s", output.Graphic(v.Reason)), errDenied)
		},
	})
	cmd.Flags().Var(flagvalue.Text(&host, "address"), "host",
		"IP address of the user's client (default: your address, as the server sees it)")
	cmd.Flags().StringArrayVar(&groups, "member-of", nil,
		"a `group` that the user's token names; may be repeated")
	return cmd
}

// checkQuery converts the command line of chronos acl check to the query of its HTTP request.
func checkQuery(args []string, host string, groups []string) (string, error) {
	if len(args) != 3 {
		return "", usage.Errorf("chronos acl check requires USER OPERATION RESOURCE")
	}
	principal, userErr := parsePrincipal(args[0])
	op, opErr := parseOperation(args[1])
	r, err := parseResource(args[2])
	if err := cmp.Or(userErr, opErr, err); err != nil {
		return "", err
	}
	if r.Pattern == acl.Prefixed || r.Name == acl.Wildcard || op == acl.All {
		return "", usage.Errorf("chronos acl check takes one operation and one resource, not a pattern")
	}
	query := url.Values{
		"principal": {principal}, "operation": {op.String()},
		"resource_type": {r.Type.String()}, "resource": {r.Name},
	}
	if len(groups) > 0 {
		query.Set("member_of", strings.Join(groups, "\n"))
	}
	if _, err := netip.ParseAddr(host); err == nil {
		query.Set("host", host)
	} else if host != "" {
		return "", usage.Errorf("--host %q: want one IP address", host)
	}
	return query.Encode(), nil
}
