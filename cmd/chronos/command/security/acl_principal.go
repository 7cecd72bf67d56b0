package security

import (
	"context"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/accounts"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// parsePrincipal converts the argument USER, which may also be Group:NAME in any letter case.
func parsePrincipal(text string) (string, error) {
	kind, name, hasKind := strings.Cut(text, ":")
	if !hasKind || !strings.EqualFold(kind+":", acl.GroupPrefix) {
		user, err := accounts.ParseUser(text)
		return userPrefix + user, err
	}
	if name == "" || name != strings.TrimFunc(name, flagvalue.Invisible) {
		return "", usage.Errorf("the group name %q is empty, or has white space at an end", text)
	}
	return acl.GroupPrefix + name, nil
}

// aclsOf returns the principal that the argument USER stands for, with its ACLs.
//
// Earlier versions took Group:x for the name of a user. It keeps that meaning if the group has no
// ACLs, and the user has some.
func (a admin) aclsOf(ctx context.Context, text string) (string, []acl.Rule, error) {
	principal, _ := parsePrincipal(text)
	rules, err := a.accounts().DescribeACLs(ctx, &principal)
	if err == nil && len(rules) == 0 && strings.HasPrefix(principal, acl.GroupPrefix) {
		if rules, err = a.accounts().DescribeACLs(ctx, new(userPrefix+text)); len(rules) > 0 {
			principal = userPrefix + text
		}
	}
	return principal, rules, err
}

// granteeOf returns the principal that new ACLs for the argument USER get. Group:x stays the name
// of a user if a stored user has that name.
func (a admin) granteeOf(ctx context.Context, text string) string {
	principal, _ := parsePrincipal(text)
	if strings.HasPrefix(principal, acl.GroupPrefix) {
		// The request that creates the ACLs reports a refusal or an outage.
		if users, _ := a.accounts().DescribeUsers(ctx, text); len(users) > 0 {
			return userPrefix + text
		}
	}
	return principal
}

// setPrincipal gives the selected ACLs to a principal.
func (s *aclSelection) setPrincipal(principal string) {
	s.user = strings.TrimPrefix(principal, userPrefix)
	for i := range s.named {
		s.named[i].Principal = principal
	}
}
