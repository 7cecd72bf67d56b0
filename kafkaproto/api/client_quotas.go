package api

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// AlterClientQuotas (key 49) sets or removes client quotas.
//
// Behavior:
//   - A user entity is the name of a principal, without "User:". Clients that do not authenticate
//     are the user ANONYMOUS. IP entities must be numeric addresses; host names are not resolved.
//   - A successful response means that the change is durable. It applies from the next request.
//   - The changes to one entity are atomic. A duplicate entity in a request, or a duplicate quota
//     in an entity, gets INVALID_REQUEST.
//   - validate_only reports the result without changing anything.
//
// Version notes:
//   - v1: flexible
func (s *Service) alterClientQuotas(c *call, r *kmsg.AlterClientQuotasRequest) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrAlterClientQuotasResponse()
		out.Version = c.Version
		occurrences := map[string]int{}
		for i := range r.Entries {
			occurrences[entityName(&r.Entries[i])]++
		}
		for _, entry := range mergeByKey(r.Entries, entityName, keepLast) {
			err := s.alterQuotas(&entry, occurrences[entityName(&entry)], r.ValidateOnly)
			if !r.ValidateOnly {
				c.auditChange(err, acl.AlterConfigs, acl.OfCluster(), describeQuotaChange(&entry))
			}
			to := kmsg.NewAlterClientQuotasResponseEntry()
			to.ErrorCode, to.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
			for _, part := range mergeByKey(entry.Entity, partName, keepLast) {
				to.Entity = append(to.Entity, kmsg.AlterClientQuotasResponseEntryEntity{
					Type: part.Type, Name: part.Name,
				})
			}
			out.Entries = append(out.Entries, to)
		}
		return out, nil
	}), nil
}

// describeQuotaChange returns the detail for the audit log.
func describeQuotaChange(entry *kmsg.AlterClientQuotasRequestEntry) string {
	var owner, changes []string
	for _, part := range entry.Entity {
		if part.Name == nil {
			owner = append(owner, "the default "+part.Type)
		} else {
			owner = append(owner, part.Type+" "+*part.Name)
		}
	}
	for _, op := range entry.Ops {
		if op.Remove {
			changes = append(changes, "removed "+op.Key)
		} else {
			changes = append(changes, "set "+op.Key+"="+strconv.FormatFloat(op.Value, 'f', -1, 64))
		}
	}
	return fmt.Sprintf("quotas of %s: %s", strings.Join(owner, " and "), strings.Join(changes, ", "))
}

// partName returns the key that identifies a component within a quota entity.
func partName(part *kmsg.AlterClientQuotasRequestEntryEntity) string { return part.Type }

// entityName returns a key for an entity that does not depend on the order of its components.
func entityName(entry *kmsg.AlterClientQuotasRequestEntry) string {
	var parts []string
	for _, part := range entry.Entity {
		text := strconv.Quote(part.Type)
		if part.Name != nil {
			text += strconv.Quote(*part.Name)
		}
		parts = append(parts, text)
	}
	slices.Sort(parts)
	return strings.Join(slices.Compact(parts), ",")
}

func (s *Service) alterQuotas(
	entry *kmsg.AlterClientQuotasRequestEntry, occurrences int, validateOnly bool,
) error {
	if occurrences > 1 {
		return refusef(kerr.InvalidRequest, "Ignoring duplicate entity")
	}
	change, err := quotaChange(entry)
	if err != nil {
		return err
	}
	return s.o.Replicas.ChangeQuotas(change, validateOnly)
}

// quotaChange converts the request entry for one entity to a metadata command.
func quotaChange(
	from *kmsg.AlterClientQuotasRequestEntry,
) (change metadata.SetQuotas, err error) {
	var owner metadata.QuotaEntity
	for _, part := range from.Entity {
		if err := owner.Add(part.Type, part.Name); err != nil {
			return change, err
		}
	}
	change.Entity, change.Set = owner.Parts(), map[string]*float64{}
	for _, op := range from.Ops {
		if _, dup := change.Set[op.Key]; dup {
			return change, refusef(kerr.InvalidRequest, "Duplicate quota key %s", op.Key)
		}
		change.Set[op.Key] = nil
		if !op.Remove {
			change.Set[op.Key] = &op.Value
		}
	}
	return change, nil
}

// DescribeClientQuotas (key 48) lists the configured quotas.
//
// Behavior:
//   - An entity is listed if it matches all filter components. With strict, it must also have no
//     other components. A non-strict filter without components matches all entities.
//
// Version notes:
//   - v1: flexible
func (s *Service) describeClientQuotas(
	c *call, r *kmsg.DescribeClientQuotasRequest,
) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrDescribeClientQuotasResponse()
		out.Version = c.Version
		wanted, err := quotaFilterOf(r)
		if err != nil {
			out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
			return out, nil
		}
		out.Entries = []kmsg.DescribeClientQuotasResponseEntry{} // Java treats null as an error.
		all := s.o.Replicas.Image().Quotas()
		for _, owner := range metadata.SortedEntities(all) {
			parts := owner.Parts()
			if wanted.matches(parts) {
				out.Entries = append(out.Entries, describedQuotas(parts, all[owner]))
			}
		}
		return out, nil
	}), nil
}

func describedQuotas(
	parts map[string]*string, quotas metadata.Quotas,
) kmsg.DescribeClientQuotasResponseEntry {
	to := kmsg.NewDescribeClientQuotasResponseEntry()
	for _, kind := range slices.Sorted(maps.Keys(parts)) {
		to.Entity = append(to.Entity, kmsg.DescribeClientQuotasResponseEntryEntity{
			Type: kind, Name: parts[kind],
		})
	}
	for _, name := range slices.Sorted(maps.Keys(quotas)) {
		to.Values = append(to.Values, kmsg.DescribeClientQuotasResponseEntryValue{
			Key: name, Value: quotas[name],
		})
	}
	return to
}

// quotaFilter selects the entities that a request describes.
type quotaFilter struct {
	parts  map[string]quotaMatch // keyed by entity type
	strict bool
}

// quotaMatch is the condition on one entity component. If any is set, every name matches. Otherwise
// the name must be equal, and nil stands for the default entity.
type quotaMatch struct {
	name *string
	any  bool
}

const (
	quotaMatchExact kmsg.QuotasMatchType = iota
	quotaMatchDefault
	quotaMatchAny
)

// quotaFilterOf parses the filter of a request with the same validation as Kafka
// (org.apache.kafka.image.ClientQuotasImage).
func quotaFilterOf(r *kmsg.DescribeClientQuotasRequest) (quotaFilter, error) {
	f := quotaFilter{parts: map[string]quotaMatch{}, strict: r.Strict}
	for _, part := range r.Components {
		if part.EntityType == "" {
			return f, refusef(kerr.InvalidRequest, "Invalid empty entity type.")
		}
		if _, dup := f.parts[part.EntityType]; dup {
			return f, refusef(kerr.InvalidRequest,
				"Entity type %s cannot appear more than once in the filter.", part.EntityType)
		}
		if new(metadata.QuotaEntity).Part(part.EntityType) == nil {
			return f, refusef(kerr.UnsupportedVersion, "Unsupported entity type %s", part.EntityType)
		}
		switch {
		case part.MatchType < quotaMatchExact || part.MatchType > quotaMatchAny:
			return f, refusef(kerr.InvalidRequest, "Unknown match type %d", int8(part.MatchType))
		case (part.MatchType == quotaMatchExact) != (part.Match != nil):
			return f, refusef(kerr.InvalidRequest, "Request specified match type %v for %s; a match "+
				"string is required for an exact match and not allowed otherwise", part.MatchType,
				part.EntityType)
		}
		f.parts[part.EntityType] = quotaMatch{part.Match, part.MatchType == quotaMatchAny}
	}
	if _, ip := f.parts[metadata.QuotaIP]; ip && len(f.parts) > 1 {
		return f, refusef(kerr.InvalidRequest, "Invalid entity filter component combination. IP filter "+
			"component should not be used with user or clientId filter component.")
	}
	return f, nil
}

func (f quotaFilter) matches(parts map[string]*string) bool {
	if f.strict && len(parts) != len(f.parts) {
		return false
	}
	for kind, want := range f.parts {
		name, given := parts[kind]
		same := name == nil && want.name == nil ||
			name != nil && want.name != nil && *name == *want.name
		if !given || !want.any && !same {
			return false
		}
	}
	return true
}
