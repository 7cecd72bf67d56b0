package replication

import (
	"cmp"
	"crypto/rand"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// This file changes the settings that apply to clients: group configs, quotas, ACLs and users.

// ChangeGroupConfigs durably changes the configs of a group, which need not exist. With
// validateOnly, the change is only validated. An invalid change returns a *metadata.ConfigError.
func (m *Manager) ChangeGroupConfigs(id string, change ConfigChange, validateOnly bool) error {
	return m.change(validateOnly, func(image *metadata.Image) (metadata.Command, error) {
		var now map[string]string
		if g := image.Group(id); g != nil {
			now = g.Configs
		}
		set, err := change(now)
		c := metadata.Command{SetGroupConfigs: &metadata.SetGroupConfigs{ID: id, Set: set}}
		if err != nil {
			return c, err
		}
		_, next, err := metadata.Apply(image, c)
		if err == nil {
			err = cmp.Or(m.o.GroupLimits.Check(next.Group.Config), m.o.ShareLimits.Check(&next.Group.Share),
				metadata.CheckNewRates(now, set))
		}
		return c, err
	}, nil)
}

// Queues returns the link between the partitions and the share groups.
func (m *Manager) Queues() *partition.Queues { return m.node.Queues }

// SetOrderedTopics is partition.Node.SetOrderedTopics.
func (m *Manager) SetOrderedTopics(isOrdered func(topic string) bool) {
	m.node.SetOrderedTopics(isOrdered)
}

// GroupConfig returns the effective config of a group. Configured values are clamped to the
// server's limits, and unset values take the server's defaults.
func (m *Manager) GroupConfig(id string) metadata.GroupConfig {
	var c metadata.GroupConfig
	if g := m.Image().Group(id); g != nil {
		c = g.Config
	}
	return m.o.GroupLimits.Effective(c)
}

// ChangeQuotas durably changes individual quotas, effective from the next request. With
// validateOnly, the change is only validated. An invalid change returns a *metadata.QuotaError.
func (m *Manager) ChangeQuotas(change metadata.SetQuotas, validateOnly bool) error {
	return m.change(validateOnly, func(image *metadata.Image) (metadata.Command, error) {
		c := metadata.Command{SetQuotas: &change}
		_, _, err := metadata.Apply(image, c)
		return c, err
	}, nil)
}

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
	return m.SetCredentialsIf(change, func(*metadata.User) error { return nil })
}

// SetCredentialsIf is like SetCredentials, unless check refuses the user, who is nil if there is
// none. No other change comes between the two.
func (m *Manager) SetCredentialsIf(
	change metadata.SetCredentials, check func(*metadata.User) error,
) error {
	return m.change(false, func(image *metadata.Image) (metadata.Command, error) {
		c := metadata.Command{SetCredentials: new(change)}
		if err := check(image.User(change.Name)); err != nil {
			return c, err
		}
		if image.SaltSecret() == nil {
			c.SetCredentials.SaltSecret = []byte(rand.Text())
		}
		_, _, err := metadata.Apply(image, c)
		return c, err
	}, nil)
}
