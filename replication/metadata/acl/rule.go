package acl

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"strings"
)

const (
	// Anonymous is the principal of a client that has not authenticated.
	Anonymous = "User:ANONYMOUS"
	// Everyone is the principal of a rule for all clients, including anonymous ones.
	Everyone = "User:*"
	// Wildcard is the literal name that matches all resources, and the host that matches all clients.
	Wildcard = "*"
	// ClusterName is the name of the only resource of type Cluster.
	ClusterName = "kafka-cluster"

	// ruleBytesMax limits the name, principal and host of a rule together.
	ruleBytesMax = 4096
)

// ErrInvalid means that a rule or a filter is malformed.
var ErrInvalid = errors.New("invalid ACL")

// Resource is the object of an operation.
type Resource struct {
	Type ResourceType
	Name string
}

// OfTopic returns the resource of a topic.
func OfTopic(name string) Resource { return Resource{Topic, name} }

// OfGroup returns the resource of a consumer group or share group.
func OfGroup(id string) Resource { return Resource{Group, id} }

// OfTransactionalID returns the resource of a transactional ID.
func OfTransactionalID(id string) Resource { return Resource{TransactionalID, id} }

// OfCluster returns the resource of the cluster.
func OfCluster() Resource { return Resource{Cluster, ClusterName} }

// String returns the resource in the form "Topic:orders".
func (r Resource) String() string { return r.Type.String() + ":" + r.Name }

// Rule is one ACL. Kafka calls it an ACL binding.
type Rule struct {
	Type      ResourceType `json:"type"`
	Name      string       `json:"name"`
	Pattern   PatternType  `json:"pattern"`
	Principal string       `json:"principal"`
	// Host is Wildcard, an IP address or a CIDR range. As in Kafka, a host name matches no client.
	Host       string     `json:"host"`
	Operation  Operation  `json:"operation"`
	Permission Permission `json:"permission"`
}

// String describes the rule, as in "Allow User:a to Read Topic:Prefixed:orders. from *".
func (r Rule) String() string {
	return fmt.Sprintf("%s %s to %s %s:%s:%s from %s",
		r.Permission, r.Principal, r.Operation, r.Type, r.Pattern, r.Name, r.Host)
}

// Check returns ErrInvalid if the rule cannot be stored.
func (r Rule) Check() error {
	switch {
	case r.Type < Topic || r.Type > User:
		return invalid("the resource type cannot be %s", r.Type)
	case r.Pattern != Literal && r.Pattern != Prefixed:
		return invalid("the pattern type must be Literal or Prefixed, not %s", r.Pattern)
	case r.Operation < All || r.Operation > TwoPhaseCommit:
		return invalid("the operation cannot be %s", r.Operation)
	case r.Permission != Allow && r.Permission != Deny:
		return invalid("the permission must be Allow or Deny, not %s", r.Permission)
	case r.Size() > ruleBytesMax:
		return invalid("the name, principal and host may have %d bytes together", ruleBytesMax)
	case r.Name == "":
		return invalid("the resource name is empty; use * for all resources")
	case r.Type == Cluster && r.Name != ClusterName:
		return invalid("the name of the cluster resource must be %s", ClusterName)
	case !strings.Contains(r.Principal, ":"):
		return invalid("principal %q has no type; write it as User:NAME", r.Principal)
	case r.Host == "" || strings.Contains(r.Host, "/") && !parseHost(r.Host).IsValid():
		return invalid("host %q is not *, an IP address or a CIDR range", r.Host)
	}
	return nil
}

// Size returns the total length of the rule's strings.
func (r Rule) Size() int { return len(r.Name) + len(r.Principal) + len(r.Host) }

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// parseHost returns the addresses of a rule's host. The result is invalid for other text.
func parseHost(host string) netip.Prefix {
	hosts, _ := netip.ParsePrefix(host)
	if addr, err := netip.ParseAddr(host); err == nil {
		hosts = netip.PrefixFrom(addr, addr.BitLen())
	}
	if hosts.Addr().Is4In6() { // Clients' addresses are compared in their IPv4 form.
		return netip.PrefixFrom(hosts.Addr().Unmap(), hosts.Bits()-96)
	}
	return hosts
}

// Covers reports whether the rule's pattern matches a resource name.
func (r Rule) Covers(name string) bool {
	if r.Pattern == Prefixed {
		return strings.HasPrefix(name, r.Name)
	}
	return r.Name == name || r.Name == Wildcard
}

// Compare orders rules by their resource pattern, and then by their other fields.
func Compare(a, b Rule) int {
	return cmp.Or(cmp.Compare(a.Type, b.Type), strings.Compare(a.Name, b.Name),
		cmp.Compare(a.Pattern, b.Pattern), strings.Compare(a.Principal, b.Principal),
		strings.Compare(a.Host, b.Host), cmp.Compare(a.Operation, b.Operation),
		cmp.Compare(a.Permission, b.Permission))
}

// Filter selects stored rules, as in Kafka's DescribeAcls. A nil string matches every value.
type Filter struct {
	Type            ResourceType
	Name            *string
	Pattern         PatternType
	Principal, Host *string
	Operation       Operation
	Permission      Permission
}

// Check returns ErrInvalid if a field of the filter has an unknown value.
func (f Filter) Check() error {
	if f.Type < AnyResource || f.Type > User || f.Pattern < AnyPattern || f.Pattern > Prefixed ||
		f.Operation < AnyOperation || f.Operation > TwoPhaseCommit ||
		f.Permission < AnyPermission || f.Permission > Allow {
		return invalid("the filter has resource type %s, pattern type %s, operation %s and permission %s",
			f.Type, f.Pattern, f.Operation, f.Permission)
	}
	return nil
}

// Matches reports whether the filter selects a rule.
func (f Filter) Matches(r Rule) bool {
	return (f.Type == AnyResource || f.Type == r.Type) &&
		(f.Pattern == AnyPattern || f.Pattern == Match || f.Pattern == r.Pattern) &&
		(f.Name == nil || *f.Name == r.Name || f.Pattern == Match && r.Covers(*f.Name)) &&
		(f.Principal == nil || *f.Principal == r.Principal) && (f.Host == nil || *f.Host == r.Host) &&
		(f.Operation == AnyOperation || f.Operation == r.Operation) &&
		(f.Permission == AnyPermission || f.Permission == r.Permission)
}
