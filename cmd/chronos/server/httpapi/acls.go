package httpapi

import (
	"fmt"
	"net/netip"
	"net/url"
	"strings"

	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// Verdict is the response of GET /v1/acls/check.
type Verdict struct {
	Allowed bool   `json:"allowed"`
	Reason  string `json:"reason"` // the deciding ACL, or why none decides
}

var verdictQuery = []string{"principal", "host", "operation", "resource_type", "resource"}

// explainACLs reports whether a principal may perform an operation, and why.
func explainACLs(c *call) (any, error) {
	q := url.Values(c.query)
	client := audit.Client{Principal: q.Get("principal"), Addr: c.caller.Addr}
	if kind, name, _ := strings.Cut(client.Principal, ":"); kind == "" || name == "" {
		return nil, invalidf("principal is %.100q; want a type and a name, as in User:alice",
			client.Principal)
	}
	if q.Has("host") {
		addr, err := netip.ParseAddr(q.Get("host"))
		if err != nil {
			return nil, invalidf("host is %.60q; want an IP address", q.Get("host"))
		}
		client.Addr = addr.Unmap().WithZone("")
	}
	op, err := enumParam(q, "operation", acl.Read, acl.IdempotentWrite)
	if err != nil {
		return nil, err
	}
	r := acl.Resource{Name: q.Get("resource")}
	switch r.Type, err = enumParam(q, "resource_type", acl.Topic, acl.TransactionalID); {
	case err != nil:
		return nil, err
	case r.Type == acl.Cluster && r.Name != "" && r != acl.OfCluster():
		return nil, invalidf("resource is %.100q; leave it out for the cluster", r.Name)
	case r.Type == acl.Cluster:
		r = acl.OfCluster()
	case r.Name == "":
		return nil, invalidf("resource is required")
	}
	allowed, reason := c.authorizer().Explain(client, op, r)
	return Verdict{allowed, reason}, nil
}

// enumParam parses a required parameter that names one of the values from first to last.
func enumParam[E interface {
	~int8
	fmt.Stringer
}](q url.Values, name string, first, last E) (E, error) {
	var known []string
	for e := first; e <= last; e++ {
		if normalized(e.String()) == normalized(q.Get(name)) {
			return e, nil
		}
		known = append(known, e.String())
	}
	return 0, invalidf("%s is %.40q; want one of %s", name, q.Get(name), strings.Join(known, ", "))
}

// normalized makes spellings such as DescribeConfigs and DESCRIBE_CONFIGS equal.
func normalized(name string) string {
	return strings.ToLower(strings.NewReplacer("-", "", "_", "").Replace(name))
}
