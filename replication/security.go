package replication

import (
	"crypto/rand"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// ChangeACLs durably applies the change that plan returns for the latest ACLs. It calls plan again
// if another broker's change commits first.
func (m *Manager) ChangeACLs(plan func(acl.Set) metadata.ChangeACLs) error {
	return m.change(false, func(image *metadata.Image) (metadata.Command, error) {
		c := metadata.Command{ChangeACLs: new(plan(image.ACLs()))}
		_, _, err := metadata.Apply(image, c)
		return c, err
	}, nil)
}

// SetCredentials durably changes the credentials of a user.
func (m *Manager) SetCredentials(change metadata.SetCredentials) error {
	return m.change(false, func(image *metadata.Image) (metadata.Command, error) {
		c := metadata.Command{SetCredentials: new(change)}
		if image.SaltSecret() == nil {
			c.SetCredentials.SaltSecret = []byte(rand.Text())
		}
		_, _, err := metadata.Apply(image, c)
		return c, err
	}, nil)
}
