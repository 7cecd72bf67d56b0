package apitest

import (
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

func (m image) ACLs() acl.Set { return m.security.ACLs() }

func (m image) User(name string) *metadata.User { return m.security.User(name) }

func (m image) Users() []*metadata.User { return m.security.Users() }

// ChangeACLs implements api.Replicas.
func (r *Replicas) ChangeACLs(plan func(acl.Set) metadata.ChangeACLs) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change := plan(r.mu.security.ACLs())
	r.mu.security, _, err = metadata.Apply(r.mu.security, metadata.Command{ChangeACLs: &change})
	return err
}

// SetCredentials implements api.Replicas.
func (r *Replicas) SetCredentials(change metadata.SetCredentials) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.security, _, err = metadata.Apply(r.mu.security, metadata.Command{SetCredentials: &change})
	return err
}
