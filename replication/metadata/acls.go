package metadata

import (
	"fmt"

	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

const (
	// ACLsMax limits the number of ACLs, and aclBytesMax the total length of their strings.
	ACLsMax     = 100_000
	aclBytesMax = 32 << 20
	// ACLChangesMax limits the ACLs in one command, as Kafka's controller does. aclChangeBytesMax
	// keeps the command below maxCommandBytes even if JSON escapes every byte.
	ACLChangesMax     = 10_000
	aclChangeBytesMax = 2 << 20
)

// ChangeACLs deletes and creates ACLs atomically. Creating an ACL that exists is no error, and
// neither is deleting one that does not.
type ChangeACLs struct {
	Create []acl.Rule `json:"create,omitempty"`
	Delete []acl.Rule `json:"delete,omitempty"`
}

// ACLs returns all ACLs.
func (m *Image) ACLs() acl.Set { return m.acls }

// Check validates the command, regardless of the stored ACLs.
func (c *ChangeACLs) Check() error {
	size := 0
	for _, rules := range [...][]acl.Rule{c.Create, c.Delete} {
		for _, r := range rules {
			if err := r.Check(); err != nil {
				return err
			}
			size += r.Size()
		}
	}
	if len(c.Create)+len(c.Delete) > ACLChangesMax || size > aclChangeBytesMax {
		return fmt.Errorf("%w: one request may change %d ACLs with %d MiB of names; split the request",
			ErrSecurityLimit, ACLChangesMax, aclChangeBytesMax>>20)
	}
	return nil
}

func applyACLs(m *Image, c ChangeACLs) (*Image, Result, error) {
	if err := c.Check(); err != nil {
		return m, Result{}, err
	}
	next := m.clone()
	next.acls = m.acls.Without(c.Delete...).With(c.Create...)
	if next.acls.Len() > ACLsMax || next.acls.Size() > aclBytesMax {
		return m, Result{}, fmt.Errorf("%w: a cluster may have %d ACLs with %d MiB of names; delete "+
			"some, or use prefixed ACLs", ErrSecurityLimit, ACLsMax, aclBytesMax>>20)
	}
	return next, Result{}, nil
}
