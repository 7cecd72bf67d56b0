package httpapi

import (
	"net/netip"
	"net/url"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/admin"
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
	op, err := admin.ParseEnum("operation", q.Get("operation"), acl.Read, acl.IdempotentWrite)
	if err != nil {
		return nil, err
	}
	r := acl.Resource{Name: q.Get("resource")}
	r.Type, err = admin.ParseEnum("resource_type", q.Get("resource_type"), acl.Topic,
		acl.TransactionalID)
	switch {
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
