package replication

import (
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file attributes partitions and the runs of recurring records to users, and applies the
// users' limits.

// LimitOf returns a principal's limit with the given quota key, or 0 if it has none.
func (m *Manager) LimitOf(key, principal string) int64 {
	return m.limitIn(m.Image(), key, principal)
}

func (m *Manager) limitIn(image *metadata.Image, key, principal string) int64 {
	limit := image.LimitOf(key, principal)
	if limit > 0 && m.o.IsSuperUser != nil && m.o.IsSuperUser(principal) {
		return 0
	}
	return limit
}

// creatorIn returns the creator to store with new partitions.
func creatorIn(image *metadata.Image, principal string) string {
	if isUntracked(image, principal) {
		return ""
	}
	return principal
}

// isUntracked reports whether a server has no reason to store a principal, because it has neither
// authenticated the client nor any quota.
func isUntracked(image *metadata.Image, principal string) bool {
	return principal == acl.Anonymous && len(image.Quotas()) == 0
}

// checkUserLimits rejects plans that would raise a creator's partitions above its limit.
func (m *Manager) checkUserLimits(image *metadata.Image, plans []topicPlan) error {
	planned := map[string]int{}
	for _, p := range plans {
		creator := p.create.Creator
		planned[creator] += p.create.Partitions()
		has, more := image.PartitionsOf(creator), planned[creator]
		limit := m.limitIn(image, metadata.QuotaPartitions, creator)
		if limit > 0 && int64(has+more) > limit {
			return fmt.Errorf("%w: %s has %d and asks for %d more, but its quota %s is %d; delete "+
				"topics, or raise the quota", ErrTooManyPartitions, creator, has, more,
				metadata.QuotaPartitions, limit)
		}
	}
	return nil
}

// keepsOwner implements partition.Node.KeepsOwner.
func (m *Manager) keepsOwner(owner staging.Owner) bool {
	return !isUntracked(m.store.Image(), owner.Principal)
}

// chargeRun implements partition.Node.ChargeRun.
func (m *Manager) chargeRun(owner staging.Owner, bytes int) time.Duration {
	quotas := m.store.Image().Quotas()
	if len(quotas) == 0 || m.o.ChargeRun == nil {
		return 0
	}
	return m.o.ChargeRun(quotas, owner, bytes)
}
