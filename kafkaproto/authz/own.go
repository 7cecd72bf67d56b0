package authz

import (
	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// ChangedOwn audits a change that users may make to their own account without a permission.
func (a *Authorizer) ChangedOwn(c audit.Client, detail string) {
	a.o.Audit.Change(c, acl.Alter, acl.OfCluster(), "the user's own account", detail)
}
