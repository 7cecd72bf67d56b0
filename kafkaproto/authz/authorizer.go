package authz

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// Mode says whether ACLs apply.
type Mode int8

const (
	// Off allows everything.
	Off Mode = iota
	// Audit logs denials, but enforces them only for changes of users and ACLs.
	Audit
	// Enforce refuses every operation that the ACLs do not allow.
	Enforce
)

var modeNames = []string{"off", "audit", "enforce"}

// String returns the mode as a value of --authorization.
func (m Mode) String() string { return modeNames[m] }

// ParseMode parses the name of a mode, in any letter case.
func ParseMode(text string) (Mode, error) {
	i := slices.Index(modeNames, strings.ToLower(strings.TrimSpace(text)))
	if i < 0 {
		return Enforce, fmt.Errorf("%q is not an authorization mode; use off, audit or enforce", text)
	}
	return Mode(i), nil
}

// Options configures an Authorizer.
type Options struct {
	Mode Mode
	// SuperUsers lists the principals that may do everything, such as "User:admin".
	SuperUsers []string
	// ACLs returns the current ACLs. It is required unless Mode is Off.
	ACLs  func() acl.Set
	Audit *audit.Log
}

// Authorizer checks permissions. It is safe for concurrent use. A nil Authorizer has the mode Off.
type Authorizer struct {
	o       Options
	denials atomic.Int64
}

// New returns an Authorizer.
func New(o Options) *Authorizer { return &Authorizer{o: o} }

// Mode returns the authorization mode.
func (a *Authorizer) Mode() Mode {
	if a == nil {
		return Off
	}
	return a.o.Mode
}

// IsSuperUser reports whether a principal is in the list of super users. IsExempt checks a client.
func (a *Authorizer) IsSuperUser(principal string) bool {
	return a != nil && slices.Contains(a.o.SuperUsers, principal)
}

// IsExempt reports whether a client is a super user, by its name or through a group.
func (a *Authorizer) IsExempt(c audit.Client) bool {
	return a.IsSuperUser(c.Principal) || a != nil && slices.ContainsFunc(a.o.SuperUsers, c.Groups.Has)
}

func subjectOf(c audit.Client) acl.Client {
	return acl.Client{Principal: c.Principal, Groups: c.Groups, Addr: c.Addr}
}

// Denials counts the audited denials, including those that the audit mode did not enforce.
func (a *Authorizer) Denials() int64 {
	if a == nil {
		return 0
	}
	return a.denials.Load()
}

// Authorize reports whether a request may proceed, and audits a denial.
func (a *Authorizer) Authorize(c audit.Client, op acl.Operation, res acl.Resource) bool {
	return a.Mode() == Off || a.check(c, op, res, a.o.Mode == Enforce)
}

// Require is like Authorize, but also enforces a denial in the audit mode. It guards changes of
// users and ACLs, which would otherwise let a client grant itself rights for later.
func (a *Authorizer) Require(c audit.Client, op acl.Operation, res acl.Resource) bool {
	return a.check(c, op, res, true)
}

// Visible reports whether a list may include a resource. It audits nothing.
func (a *Authorizer) Visible(c audit.Client, op acl.Operation, res acl.Resource) bool {
	return a.Mode() != Enforce || a.Holds(c, op, res)
}

// Holds reports whether a client has a permission, with the same result in the audit mode as under
// enforcement. It audits nothing. If either of two permissions suffices, check the first with Holds
// and the second with Authorize.
func (a *Authorizer) Holds(c audit.Client, op acl.Operation, res acl.Resource) bool {
	allowed, _ := a.decide(c, op, res)
	return allowed
}

// MayAlwaysRead reports whether a principal may read a topic from every address, and whatever its
// groups are. It is for the server's own work, which no request accompanies.
func (a *Authorizer) MayAlwaysRead(principal, topic string) bool {
	if a.Mode() == Off || a.IsSuperUser(principal) {
		return true
	}
	for r := range a.o.ACLs().All() {
		mayApply := r.Principal == principal || r.Principal == acl.Everyone ||
			strings.HasPrefix(r.Principal, acl.GroupPrefix)
		if mayApply && r.Permission == acl.Deny && r.Type == acl.Topic && r.Covers(topic) &&
			(r.Operation == acl.Read || r.Operation == acl.All) {
			return false
		}
	}
	return a.Holds(audit.Client{Principal: principal}, acl.Read, acl.OfTopic(topic))
}

// HoldsSome is like Holds, for at least one resource of a type.
func (a *Authorizer) HoldsSome(c audit.Client, op acl.Operation, t acl.ResourceType) bool {
	return a.Mode() == Off || a.IsExempt(c) ||
		a.o.ACLs().AllowsSome(subjectOf(c), op, t)
}

// AuthorizeIdempotentWrite checks that a client may write to some topic, or has IdempotentWrite on
// the cluster.
func (a *Authorizer) AuthorizeIdempotentWrite(c audit.Client) bool {
	return a.HoldsSome(c, acl.Write, acl.Topic) || a.Authorize(c, acl.IdempotentWrite, acl.OfCluster())
}

// Operations returns Kafka's bit field of the operations that a client may perform on a resource.
func (a *Authorizer) Operations(c audit.Client, res acl.Resource) (bits int32) {
	for _, op := range res.Type.Operations() {
		if a.Visible(c, op, res) {
			bits |= 1 << op
		}
	}
	return bits
}

// Explain returns the result of Holds with the deciding rule. Only operators may see the reason.
func (a *Authorizer) Explain(
	c audit.Client, op acl.Operation, res acl.Resource,
) (allowed bool, reason string) {
	allowed, rule := a.decide(c, op, res)
	return allowed, a.reason(allowed, rule)
}

// Changed audits a change or an operator's command. op and res are the permission that it needed.
func (a *Authorizer) Changed(c audit.Client, op acl.Operation, res acl.Resource, detail string) {
	if a != nil && a.o.Audit != nil {
		_, reason := a.Explain(c, op, res)
		a.o.Audit.Change(c, op, res, reason, detail)
	}
}

func (a *Authorizer) decide(c audit.Client, op acl.Operation, res acl.Resource) (bool, *acl.Rule) {
	if a.Mode() == Off || a.IsExempt(c) {
		return true, nil
	}
	return a.o.ACLs().Decide(subjectOf(c), op, res)
}

func (a *Authorizer) check(c audit.Client, op acl.Operation, res acl.Resource, enforce bool) bool {
	allowed, rule := a.decide(c, op, res)
	if allowed {
		return true
	}
	a.denials.Add(1)
	verdict := audit.WouldDeny
	if enforce {
		verdict = audit.Denied
	}
	a.o.Audit.Denial(c, verdict, op, res, a.reason(false, rule))
	return !enforce
}

func (a *Authorizer) reason(allowed bool, rule *acl.Rule) string {
	switch {
	case a.Mode() == Off:
		return "authorization is off"
	case rule != nil:
		return rule.String()
	case allowed:
		return "super user"
	}
	return "no ACL matches"
}
