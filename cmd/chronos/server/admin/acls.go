package admin

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/accounts"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/strictjson"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// ACLPage is one page of the list of ACLs.
type ACLPage struct {
	ACLs       []ACL  `json:"acls"`
	NextCursor string `json:"next_cursor,omitempty"`
}

// ACL is the JSON form of a rule.
type ACL struct {
	Principal    string `json:"principal"`
	Host         string `json:"host"`
	Permission   string `json:"permission"`
	Operation    string `json:"operation"`
	ResourceType string `json:"resource_type"`
	Resource     string `json:"resource"`
	Pattern      string `json:"pattern"`
	// ResourceBase64 overrides Resource, for the ID of a group that is not valid UTF-8.
	ResourceBase64 *string `json:"resource_base64,omitempty"`
}

// ACLs is a request to create or delete ACLs.
type ACLs struct {
	ACLs []ACL `json:"acls"`
}

// CreatedACLs counts the ACLs of a request that did not exist.
type CreatedACLs struct {
	Created  int      `json:"created"`
	Warnings []string `json:"warnings,omitempty"` // about ACLs that can match no client
}

// DeletedACLs counts the ACLs of a request that existed.
type DeletedACLs struct {
	Deleted int `json:"deleted"`
}

// ParseEnum returns the value from first to last that text names. field is for the error message.
func ParseEnum[E interface {
	~int8
	fmt.Stringer
}](field, text string, first, last E) (E, error) {
	// DescribeConfigs and DESCRIBE_CONFIGS are the same.
	bare := strings.NewReplacer("-", "", "_", "").Replace(text)
	var known []string
	for e := first; e <= last; e++ {
		if strings.EqualFold(e.String(), bare) {
			return e, nil
		}
		known = append(known, e.String())
	}
	return 0, errorf(Invalid, "%s is %.40q; want one of %s", field, text, strings.Join(known, ", "))
}

func (a *ACL) rule() (acl.Rule, error) {
	r := acl.Rule{Name: a.Resource, Principal: a.Principal, Host: a.Host}
	var errs [4]error
	r.Type, errs[0] = ParseEnum("resource_type", a.ResourceType, acl.Topic, acl.User)
	r.Pattern, errs[1] = ParseEnum("pattern", a.Pattern, acl.Literal, acl.Prefixed)
	r.Operation, errs[2] = ParseEnum("operation", a.Operation, acl.All, acl.TwoPhaseCommit)
	r.Permission, errs[3] = ParseEnum("permission", a.Permission, acl.Deny, acl.Allow)
	if a.ResourceBase64 != nil {
		name, err := base64.StdEncoding.DecodeString(*a.ResourceBase64)
		r.Name = string(name)
		if err != nil {
			return r, errorf(Invalid, "resource_base64 is not standard base64 with padding")
		}
	}
	if r.Type == acl.Cluster {
		r.Name = cmp.Or(r.Name, acl.ClusterName)
	}
	return r, cmp.Or(cmp.Or(errs[:]...), r.Check())
}

// rules validates a request, and returns its distinct rules. check may reject more of them.
func (all ACLs) rules(check func(acl.Rule) error) (rules []acl.Rule, _ error) {
	if len(all.ACLs) == 0 || len(all.ACLs) > accounts.ACLsAtOnce {
		return nil, errorf(Invalid, "acls has %d entries; want 1 to %d", len(all.ACLs),
			accounts.ACLsAtOnce)
	}
	for i := range all.ACLs {
		r, err := all.ACLs[i].rule()
		if err == nil {
			err = check(r)
		}
		if err != nil {
			return nil, errorf(Invalid, "acls[%d]: %v", i, err)
		}
		rules = append(rules, r)
	}
	slices.SortFunc(rules, acl.Compare)
	return slices.Compact(rules), nil
}

// ACLs lists the ACLs by principal.
func (c *Client) ACLs(ctx context.Context, q Query) (ACLPage, error) {
	all, err := c.accounts().DescribeACLs(ctx, nil)
	if err != nil {
		return ACLPage{}, err
	}
	all = slices.DeleteFunc(all,
		func(r acl.Rule) bool { return !q.matches(r.Principal) && !q.matches(r.Name) })
	rules, next, err := listOf(all, func(r acl.Rule) string {
		return fmt.Sprintf("%s\x00%c%s\x00%c%c%c%s", r.Principal, r.Type, r.Name, r.Pattern, r.Operation,
			r.Permission, r.Host)
	}).page(q)
	page := ACLPage{[]ACL{}, next}
	for _, r := range rules {
		_, encoded := strictjson.TextOrBase64([]byte(r.Name))
		page.ACLs = append(page.ACLs, ACL{
			r.Principal, r.Host, r.Permission.String(), r.Operation.String(), r.Type.String(), r.Name,
			r.Pattern.String(), encoded,
		})
	}
	return page, err
}

// countStored returns how many of the rules exist.
func (c *Client) countStored(rules []acl.Rule) int {
	stored := c.n.o.Replicas.Image().ACLs()
	return stored.Len() - stored.Without(rules...).Len()
}

// CreateACLs creates all ACLs of a request or none.
func (c *Client) CreateACLs(ctx context.Context, all ACLs) (CreatedACLs, error) {
	rules, err := all.rules(accounts.CheckEffect)
	if err != nil {
		return CreatedACLs{}, err
	}
	created := CreatedACLs{Created: len(rules) - c.countStored(rules)}
	created.Warnings, err = c.accounts().CreateACLs(ctx, rules)
	return created, err
}

// DeleteACLs deletes all ACLs of a request or none.
func (c *Client) DeleteACLs(ctx context.Context, all ACLs) (DeletedACLs, error) {
	rules, err := all.rules(func(acl.Rule) error { return nil })
	if err != nil {
		return DeletedACLs{}, err
	}
	deleted := DeletedACLs{c.countStored(rules)}
	return deleted, c.accounts().DeleteACLs(ctx, rules)
}
