package auth

import (
	"cmp"
	"fmt"
	"strings"
	"unicode"

	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// identity returns the user and the groups that the claims name. The caller has verified that the
// issuer signed the claims, and sets Identity.Expires. An error is a Failure.
func (i *Issuer) identity(claims map[string]any) (Identity, error) {
	name, err := i.userName(claims)
	if err != nil {
		return Identity{}, err
	}
	id, err := i.a.external(name, OAuthBearer)
	if err != nil || i.o.GroupsClaim == "" {
		return id, err
	}
	groups, err := i.groupNames(claims)
	if err != nil {
		failure := FailureOf(err)
		failure.Principal = id.Principal
		return Identity{}, failure
	}
	id.Groups = acl.NewGroups(groups...)
	return id, nil
}

func (i *Issuer) userName(claims map[string]any) (string, error) {
	paths := cmp.Or(i.o.PrincipalClaim, "sub")
	for _, path := range itemsOf(paths) {
		if name, ok := claimAt(claims, path).(string); ok && name != "" {
			return i.qualified("user", name)
		}
	}
	return "", refused(fmt.Sprintf("the token has no claim %q with a user name", paths))
}

// groupNames refuses a list that it cannot read in full, because a missing group may have a Deny.
func (i *Issuer) groupNames(claims map[string]any) (all []string, _ error) {
	for _, path := range itemsOf(i.o.GroupsClaim) {
		if claimAt(claims, "_claim_names."+path) != nil || path == "groups" && claims["hasgroups"] != nil {
			return nil, refused(fmt.Sprintf("the issuer has left the claim %q out of the token, as Entra "+
				"ID does for a user with too many groups; let it send only the application's groups", path))
		}
		names, ok := textsOf(claimAt(claims, path))
		if !ok {
			return nil, refused(fmt.Sprintf("the claim %q is not a group name or a list of them", path))
		}
		for _, name := range names {
			if strings.ContainsFunc(name, unicode.IsControl) {
				return nil, refused("a group name contains a control character")
			}
			if name == "" || name == acl.Wildcard {
				continue
			}
			name, err := i.qualified("group", name)
			if err != nil {
				return nil, err
			}
			all = append(all, name)
		}
	}
	return all, nil
}

// qualified puts the issuer's prefix before a name, unless the result belongs to another issuer.
func (i *Issuer) qualified(kind, name string) (string, error) {
	name = i.o.Prefix + name
	for _, other := range i.a.issuers {
		if other != i && other.o.Prefix != "" && strings.HasPrefix(name, other.o.Prefix) {
			return "", invalidToken(fmt.Sprintf("a token of %s names the %s %q, which belongs to %s",
				i.o.Issuer, kind, name, other.o.Issuer))
		}
	}
	return name, nil
}

// claimAt returns the claim at a path such as realm_access.roles, or nil. A dot may also be part of
// a name, and the longest name wins.
func claimAt(claims map[string]any, path string) any {
	if value, ok := claims[path]; ok {
		return value
	}
	for dot := strings.LastIndex(path, "."); dot >= 0; dot = strings.LastIndex(path[:dot], ".") {
		inner, _ := claims[path[:dot]].(map[string]any)
		if value := claimAt(inner, path[dot+1:]); value != nil {
			return value
		}
	}
	return nil
}

// textsOf converts a claim that is absent, a string or a list of strings.
func textsOf(claim any) (texts []string, ok bool) {
	list, isList := claim.([]any)
	if !isList && claim != nil {
		list = []any{claim}
	}
	for _, item := range list {
		text, ok := item.(string)
		if !ok {
			return nil, false
		}
		texts = append(texts, text)
	}
	return texts, true
}

// itemsOf splits a setting at its commas. One name may itself contain commas, so the whole setting
// comes first.
func itemsOf(list string) (items []string) {
	if strings.Contains(list, ",") {
		items = append(items, list)
	}
	for item := range strings.SplitSeq(list, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}
