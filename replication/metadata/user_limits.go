package metadata

import (
	"maps"
	"strings"
)

// These quota keys limit what a user may hold at one time. Kafka does not have them.
const (
	QuotaPartitions        = "max_partitions"         // in the cluster
	QuotaShareSessions     = "max_share_sessions"     // at each broker
	QuotaCoordinatorMemory = "max_coordinator_memory" // bytes at each broker
)

// IsUserLimit reports whether a quota key is a limit, which only a user can have.
func IsUserLimit(key string) bool {
	return key == QuotaPartitions || key == QuotaShareSessions || key == QuotaCoordinatorMemory
}

// LimitOf returns the limit of a principal, or else that of the default user, or else 0. The empty
// principal is the server itself, which has no limits.
func (m *Image) LimitOf(key, principal string) int64 {
	if len(m.quotas) == 0 || principal == "" {
		return 0
	}
	for _, name := range [...]string{strings.TrimPrefix(principal, "User:"), ""} {
		if limit := m.quotas[QuotaEntity{User: QuotaPart{Given: true, Name: name}}][key]; limit > 0 {
			return int64(limit)
		}
	}
	return 0
}

// HasUserLimits reports whether any user has a limit.
func (m *Image) HasUserLimits() bool {
	for _, quotas := range m.quotas {
		for key := range quotas {
			if IsUserLimit(key) {
				return true
			}
		}
	}
	return false
}

// PartitionsOf returns how many of the existing partitions a principal has created.
func (m *Image) PartitionsOf(principal string) int { return m.created.get(principal) }

// PartitionsByCreator returns PartitionsOf for all principals that have partitions.
func (m *Image) PartitionsByCreator() map[string]int64 {
	all := map[string]int64{}
	for t := range m.EachTopic() {
		for creator, n := range t.Creators {
			all[creator] += int64(n)
		}
	}
	return all
}

// addCreator attributes n new partitions to a principal, unless that is empty.
func (t *Topic) addCreator(principal string, n int) {
	if principal == "" {
		return
	}
	creators := map[string]int{}
	maps.Copy(creators, t.Creators) // Earlier images share the old map.
	creators[principal] += n
	t.Creators = creators
}

// countCreated adds a topic's partitions to the counts of their creators, or subtracts them if sign
// is -1.
func (m *Image) countCreated(t *Topic, sign int) {
	for creator, n := range t.Creators {
		if sum := m.created.get(creator) + sign*n; sum == 0 {
			m.created = m.created.without(creator)
		} else {
			m.created = m.created.with(creator, sum)
		}
	}
}
