package security

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/accounts"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

const userPrefix = accounts.UserPrefix

// sameWord ignores letter case, hyphens and underscores, in which Kafka's tools differ.
func sameWord(a, b string) bool {
	r := strings.NewReplacer("-", "", "_", "")
	return strings.EqualFold(r.Replace(a), r.Replace(b))
}

// parseResource returns a rule that has only its resource pattern set.
func parseResource(text string) (acl.Rule, error) {
	word, name, hasName := strings.Cut(text, ":")
	for t, known := range accounts.ResourceWords {
		switch {
		case !sameWord(word, known):
		case t == acl.Cluster && (!hasName || name == acl.ClusterName):
			return clusterPattern, nil
		case t != acl.Cluster:
			return parsePattern(t, name)
		}
	}
	return acl.Rule{}, usage.Errorf("invalid resource %q; want topic:NAME, group:NAME, "+
		"transactional-id:NAME or cluster", text)
}

var clusterPattern = acl.Rule{Type: acl.Cluster, Name: acl.ClusterName, Pattern: acl.Literal}

// parsePattern is like parseResource, for a name of a known type. A final * makes the name a
// prefix, unless a backslash precedes it.
func parsePattern(t acl.ResourceType, name string) (acl.Rule, error) {
	r := acl.Rule{Type: t, Name: name, Pattern: acl.Literal}
	if name == "" {
		return r, usage.Errorf("the name of a %s is empty; to match all names, write '*'",
			accounts.ResourceWords[t])
	}
	if stem, ok := strings.CutSuffix(name, `\*`); ok {
		r.Name = stem + "*"
	} else if stem, ok := strings.CutSuffix(name, "*"); ok && stem != "" {
		r.Name, r.Pattern = stem, acl.Prefixed
	}
	return r, nil
}

// formatResource is the inverse of parseResource.
func formatResource(r acl.Rule) string {
	word := cmp.Or(accounts.ResourceWords[r.Type], r.Type.String())
	switch stem, hasStar := strings.CutSuffix(r.Name, "*"); {
	case r.Type == acl.Cluster:
		return word
	case r.Pattern == acl.Prefixed:
		return word + ":" + r.Name + "*"
	case hasStar && stem != "":
		return word + ":" + stem + `\*`
	default:
		return word + ":" + r.Name
	}
}

func parseOperation(text string) (acl.Operation, error) {
	var all []acl.Operation
	for op := acl.All; op <= acl.TwoPhaseCommit; op++ {
		if all = append(all, op); sameWord(text, op.String()) {
			return op, nil
		}
	}
	return 0, usage.Errorf("unknown operation %q; want one of %s", text,
		accounts.FormatOperations(all))
}

func checkEffects(rules []acl.Rule) error {
	for _, r := range rules {
		if err := accounts.CheckEffect(r); err != nil {
			return usage.Errorf("%v", err)
		}
	}
	return nil
}

// roles lists the flags that stand for the usual operations of a client. The first operation is the
// essential one. The others let the client create its topics and read the limits that apply to it.
var roles = [...]struct {
	flag, usage string
	resource    acl.ResourceType
	operations  []acl.Operation
}{
	{"read", "consume from a `topic`", acl.Topic, []acl.Operation{acl.Read, acl.DescribeConfigs}},
	{
		"write", "produce to a `topic`", acl.Topic,
		[]acl.Operation{acl.Write, acl.Create, acl.DescribeConfigs},
	},
	{
		"group", "join a consumer or share `group`", acl.Group,
		[]acl.Operation{acl.Read, acl.DescribeConfigs},
	},
	{"transactional-id", "use a transactional `id`", acl.TransactionalID, []acl.Operation{acl.Write}},
}

// grants holds the flags that describe the ACLs of one user.
type grants struct {
	names                 [len(roles)][]string
	monitor, backup, deny bool
	host                  string
}

func (g *grants) register(flags *pflag.FlagSet) {
	for i, role := range roles {
		flags.StringArrayVar(&g.names[i], role.flag, nil,
			role.usage+" ("+accounts.FormatOperations(role.operations)+"); may be repeated")
	}
	flags.BoolVar(&g.monitor, "monitor", false,
		"read the metrics, the health and the ACLs (Describe on the cluster)")
	flags.BoolVar(&g.backup, "backup", false,
		"take backups, which hold all records and credentials (Read on the cluster)")
	g.host = acl.Wildcard
	flags.Var(flagvalue.Text(&g.host, "address"), "host",
		"IP address or CIDR range of the clients to which the ACLs apply")
}

// rules returns the ACLs for the flags and for the arguments OPERATIONS RESOURCE..., if any.
func (g *grants) rules(principal string, args []string) (all []acl.Rule, _ error) {
	add := func(r acl.Rule, operations ...acl.Operation) {
		r.Principal, r.Host, r.Permission = principal, g.host, acl.Allow
		if g.deny { // Denying the other operations of a role would affect the user's other roles.
			r.Permission, operations = acl.Deny, operations[:1]
		}
		for _, r.Operation = range operations {
			all = append(all, r)
		}
	}
	for i, role := range roles {
		for _, name := range g.names[i] {
			r, err := parsePattern(role.resource, name)
			if err != nil {
				return nil, fmt.Errorf("--%s: %w", role.flag, err)
			}
			add(r, role.operations...)
		}
	}
	if g.monitor {
		add(clusterPattern, acl.Describe)
	}
	if g.backup {
		add(clusterPattern, acl.Read)
	}
	if len(args) == 1 {
		return nil, usage.Errorf("%q is incomplete; want OPERATION RESOURCE, such as read topic:orders",
			args[0])
	}
	for _, resource := range args[min(1, len(args)):] {
		for word := range strings.SplitSeq(args[0], ",") {
			op, opErr := parseOperation(strings.TrimSpace(word))
			r, err := parseResource(resource)
			if err := cmp.Or(opErr, err); err != nil {
				return nil, err
			}
			add(r, op)
		}
	}
	slices.SortFunc(all, acl.Compare)
	return slices.Compact(all), nil
}

// listedACL is an ACL in the output.
type listedACL struct {
	Principal  string `json:"principal"`
	Permission string `json:"permission"`
	Operation  string `json:"operation"`
	Resource   string `json:"resource"` // in the syntax of the command line
	Host       string `json:"host"`
}

func listACLs(rules []acl.Rule) []listedACL {
	all := make([]listedACL, len(rules))
	for i, r := range rules {
		all[i] = listedACL{
			r.Principal, r.Permission.String(), r.Operation.String(), formatResource(r), r.Host,
		}
	}
	return all
}

func (l listedACL) row() []string {
	return []string{
		visible(l.Principal), l.Permission, l.Operation, visible(l.Resource), visible(l.Host),
	}
}

// aclLines returns one line for each rule, beginning with verb.
func aclLines(verb string, rules []acl.Rule) (lines []string) {
	for _, l := range listACLs(rules) {
		line := fmt.Sprintf("%s: %s %s %s on %s", verb, l.Permission, visible(l.Principal), l.Operation,
			visible(l.Resource))
		if l.Host != acl.Wildcard {
			line += " from " + visible(l.Host)
		}
		lines = append(lines, line)
	}
	return lines
}
