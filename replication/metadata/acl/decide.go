package acl

import (
	"iter"
	"net/netip"
	"sort"
	"strings"
)

// Client is the subject of a decision. The rules of its principal, of its groups and of Everyone
// apply to it alike.
type Client struct {
	Principal string
	Groups    Groups
	Addr      netip.Addr
}

// Decide reports whether a client may perform an operation. It also returns the deciding rule, or
// nil if no rule matches. It does not allocate.
func (s Set) Decide(c Client, op Operation, res Resource) (allowed bool, rule *Rule) {
	q := query{addr: c.Addr.Unmap().WithZone(""), op: op, resource: res}
	q.search(s, c)
	if q.deny != nil {
		return false, q.deny
	}
	return q.allow != nil, q.allow
}

// AllowsSome reports whether the client has an Allow of op on resources of a type, which no Deny
// covers entirely. It corresponds to Kafka's authorizeByResourceType.
func (s Set) AllowsSome(c Client, op Operation, t ResourceType) bool {
	for list := range s.rulesOf(c) {
		for _, e := range list {
			q := query{addr: c.Addr.Unmap().WithZone(""), op: op, resource: Resource{t, e.Name}}
			if e.Type != t || e.Permission != Allow || !q.appliesTo(e) {
				continue
			}
			q.isPrefix = e.Pattern == Prefixed
			if !q.isPrefix && e.Name == Wildcard {
				q.resource.Name = "" // Only a Deny of the wildcard covers the wildcard.
			}
			q.search(s, c)
			if q.deny == nil {
				return true
			}
		}
	}
	return false
}

// rulesOf yields the lists of rules that apply to a client.
func (s Set) rulesOf(c Client) iter.Seq[entries] {
	return func(yield func(entries) bool) {
		if !yield(s.byPrincipal[c.Principal]) || !yield(s.byPrincipal[Everyone]) {
			return
		}
		for principal := range c.Groups.Principals() {
			if list := s.byPrincipal[principal]; list != nil && !yield(list) {
				return
			}
		}
	}
}

// query is the state of one search for matching rules.
type query struct {
	addr        netip.Addr
	op          Operation
	resource    Resource
	isPrefix    bool // the resource stands for all names that begin with its name
	allow, deny *Rule
}

func (q *query) search(s Set, c Client) {
	for list := range s.rulesOf(c) {
		q.searchPrefixes(list, q.resource.Name)
		q.searchPrefixes(list, Wildcard)
	}
}

// searchPrefixes considers every rule whose name is a prefix of name, or equal to it. These rules
// sort at or before name, so the search walks backwards. At an unrelated rule, it skips to the
// prefix that the rule shares with name, because no longer prefix can sort before that rule.
func (q *query) searchPrefixes(list entries, name string) {
	t := q.resource.Type
	for list = list.through(t, name); len(list) > 0 && list[len(list)-1].Type == t; {
		e := list[len(list)-1]
		if !strings.HasPrefix(name, e.Name) {
			name = commonPrefix(name, e.Name)
			list = list.through(t, name)
			continue
		}
		q.consider(e)
		list = list[:len(list)-1]
	}
}

// through returns the entries whose resource sorts at or before the given one.
func (list entries) through(t ResourceType, name string) entries {
	return list[:sort.Search(len(list), func(i int) bool {
		return list[i].Type > t || list[i].Type == t && list[i].Name > name
	})]
}

func commonPrefix(a, b string) string {
	n := 0
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return a[:n]
}

// consider records a rule if it matches, and is the first match with its permission.
func (q *query) consider(e *entry) {
	switch {
	case !q.appliesTo(e):
	case !e.Covers(q.resource.Name):
	case q.isPrefix && e.Pattern == Literal && e.Name != Wildcard:
	case e.Permission == Deny && q.deny == nil:
		q.deny = &e.Rule
	case e.Permission == Allow && q.allow == nil:
		q.allow = &e.Rule
	}
}

// appliesTo reports whether a rule matches the query's address and operation.
func (q *query) appliesTo(e *entry) bool {
	if e.Host != Wildcard && !e.hosts.Contains(q.addr) {
		return false
	}
	return e.Operation == q.op || e.Operation == All ||
		e.Permission == Allow && e.Operation.implies(q.op)
}
