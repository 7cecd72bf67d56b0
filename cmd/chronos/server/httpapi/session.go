package httpapi

import (
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// Session says who the server takes the caller for.
type Session struct {
	Principal     string `json:"principal"`
	IsSuperUser   bool   `json:"super_user"`
	Authorization string `json:"authorization"` // off, audit or enforce
	// ClusterOperations lists which of Describe, Alter and Create the caller may do on the cluster.
	ClusterOperations []string `json:"cluster_operations"`
	// UnfinishedRestore is set while deliveries are held after a restore. It needs Describe on the
	// cluster.
	UnfinishedRestore bool `json:"unfinished_restore,omitempty"`
}

func (c *call) sessionOf(principal string) Session {
	a, client := c.authorizer(), c.caller.Client
	client.Principal = principal
	s := Session{
		Principal: principal, IsSuperUser: a.IsSuperUser(principal), Authorization: a.Mode().String(),
		ClusterOperations: []string{},
		UnfinishedRestore: c.schedules.IsHeld() && a.Visible(client, acl.Describe, acl.OfCluster()),
	}
	for _, op := range []acl.Operation{acl.Describe, acl.Alter, acl.Create} {
		if a.Visible(client, op, acl.OfCluster()) {
			s.ClusterOperations = append(s.ClusterOperations, op.String())
		}
	}
	return s
}

func showSession(c *call) (any, error) { return c.sessionOf(c.caller.Principal), nil }

// logIn exchanges the password or token in the Authorization header for a session cookie.
func logIn(c *call) (any, error) {
	if c.authorizer().Mode() == authz.Off {
		return nil, problemf(kindRefused, "authorization is off, so no login is needed")
	}
	if refusal := c.api.o.Gate.LogIn(c.writer, c.request, c.caller); refusal != nil {
		return nil, refusal
	}
	return showSession(c)
}

func logOut(c *call) (any, error) {
	c.api.o.Gate.LogOut(c.writer, c.request)
	return c.sessionOf(acl.Anonymous), nil
}
