package httpapi

import (
	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// Session says who the server takes the caller for.
type Session struct {
	Principal     string   `json:"principal"`
	Groups        []string `json:"groups,omitempty"` // the names, without "Group:"
	IsSuperUser   bool     `json:"super_user"`
	Authorization string   `json:"authorization"` // off, audit or enforce
	// ClusterOperations lists which of Describe, Alter and Create the caller may do on the cluster.
	ClusterOperations []string `json:"cluster_operations"`
	// UnfinishedRestore is set while deliveries are held after a restore. It needs Describe on the
	// cluster.
	UnfinishedRestore bool `json:"unfinished_restore,omitempty"`
	// OffersLogin is set if the server checks credentials.
	OffersLogin bool `json:"login,omitempty"`
	// OffersOIDC is set if the server has an OpenID Connect login.
	OffersOIDC bool `json:"oidc,omitempty"`
}

func (c *call) sessionOf(client audit.Client) Session {
	a := c.authorizer()
	s := Session{
		Principal: client.Principal, Groups: client.Groups.Names(), IsSuperUser: a.IsExempt(client),
		Authorization: a.Mode().String(), ClusterOperations: []string{},
		OffersLogin: c.api.o.Gate.HasLogins(), OffersOIDC: c.api.o.Gate.HasOIDC(),
		UnfinishedRestore: c.Schedules.IsHeld() && a.Visible(client, acl.Describe, acl.OfCluster()),
	}
	for _, op := range []acl.Operation{acl.Describe, acl.Alter, acl.Create} {
		if a.Visible(client, op, acl.OfCluster()) {
			s.ClusterOperations = append(s.ClusterOperations, op.String())
		}
	}
	return s
}

func showSession(c *call) (any, error) { return c.sessionOf(c.caller.Client), nil }

// logIn exchanges the password or token in the Authorization header for a session cookie.
func logIn(c *call) (any, error) {
	if !c.api.o.Gate.HasLogins() {
		return nil, problemf(kindRefused, "the server has no logins, so none is needed")
	}
	if refusal := c.api.o.Gate.LogIn(c.writer, c.request, c.caller); refusal != nil {
		return nil, refusal
	}
	return showSession(c)
}

func logOut(c *call) (any, error) {
	if refusal := c.api.o.Gate.LogOut(c.writer, c.request); refusal != nil {
		return nil, refusal
	}
	return c.sessionOf(audit.Client{Principal: acl.Anonymous, Addr: c.caller.Addr}), nil
}
