package metadata

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"strings"
)

// These are Kafka's quota entity types.
const (
	QuotaUser     = "user"
	QuotaClientID = "client-id"
	QuotaIP       = "ip"
)

// These are the quota keys. All rates are per second.
const (
	QuotaProduced          = "producer_byte_rate"
	QuotaFetched           = "consumer_byte_rate"
	QuotaRequestPercentage = "request_percentage" // percent of one processor
	QuotaMutations         = "controller_mutation_rate"
	QuotaConnections       = "connection_creation_rate"
)

const (
	// quotaEntitiesMax bounds the entities that have quotas, because all are kept in memory and in the
	// snapshot.
	quotaEntitiesMax = 10_000
	// quotaNameBytesMax bounds each name in an entity.
	quotaNameBytesMax = 1000
	// fractionMax is the rounding error that is tolerated in an integer quota.
	fractionMax = 1e-6
)

// QuotaPart is one component of a QuotaEntity. A component that is given without a name is Kafka's
// default entity, which applies to all names that have no quota of their own.
type QuotaPart struct {
	Given bool
	Name  string
}

// QuotaEntity is the subject of a quota: a user, a client ID, both together, or an IP address.
type QuotaEntity struct{ User, ClientID, IP QuotaPart }

// Quotas maps quota keys to their values for one entity.
type Quotas map[string]float64

// ErrInvalidQuota means that a quota's entity, key or value is invalid.
var ErrInvalidQuota = errors.New("invalid quota")

// QuotaError rejects a quota with Kafka's message.
type QuotaError struct{ text string }

// Error returns the message without a prefix, as Kafka sends it.
func (e *QuotaError) Error() string { return e.text }

// Unwrap returns ErrInvalidQuota.
func (e *QuotaError) Unwrap() error { return ErrInvalidQuota }

func rejectQuota(format string, args ...any) error {
	return &QuotaError{text: fmt.Sprintf(format, args...)}
}

// Part returns the component for an entity type, or nil for an unknown type.
func (o *QuotaEntity) Part(kind string) *QuotaPart {
	switch kind {
	case QuotaUser:
		return &o.User
	case QuotaClientID:
		return &o.ClientID
	case QuotaIP:
		return &o.IP
	default:
		return nil
	}
}

// Add sets one component. A nil name selects the default entity. The error is a *QuotaError.
func (o *QuotaEntity) Add(kind string, name *string) error {
	part := o.Part(kind)
	switch {
	case part == nil:
		return rejectQuota("Unhandled client quota entity type: %s", kind)
	case part.Given:
		return rejectQuota("Invalid client quota entity, duplicate entity entry %s", kind)
	case name != nil && *name == "":
		return rejectQuota("Empty %s not supported", kind)
	}
	part.Given = true
	if name != nil {
		part.Name = *name
	}
	return nil
}

// Parts maps the given entity types to their names, with nil for the default entity.
func (o *QuotaEntity) Parts() map[string]*string {
	parts := map[string]*string{}
	for _, kind := range []string{QuotaUser, QuotaClientID, QuotaIP} {
		if part := o.Part(kind); part.Given {
			parts[kind] = nil
			if part.Name != "" {
				parts[kind] = new(part.Name)
			}
		}
	}
	return parts
}

// check refuses combinations that Kafka refuses
// (org.apache.kafka.controller.ClientQuotaControlManager).
func (o *QuotaEntity) check() error {
	for _, kind := range []string{QuotaUser, QuotaClientID, QuotaIP} {
		if n := len(o.Part(kind).Name); n > quotaNameBytesMax {
			return rejectQuota("The %s of a quota has %d bytes at most, not %d",
				kind, quotaNameBytesMax, n)
		}
	}
	switch {
	case *o == QuotaEntity{}:
		return rejectQuota("Invalid empty client quota entity")
	case o.IP.Given && (o.User.Given || o.ClientID.Given):
		return rejectQuota("Invalid quota entity combination, IP entity should " +
			"not be combined with User or ClientId")
	case o.IP.Name == "":
		return nil
	}
	ip := net.ParseIP(o.IP.Name)
	if ip == nil {
		return rejectQuota("%s is not a valid IP", o.IP.Name)
	}
	o.IP.Name = ip.String() // Normalize the address.
	return nil
}

// checkValue validates a quota for this entity as Kafka does.
func (o *QuotaEntity) checkValue(name string, value float64) error {
	known, isInteger, limit := !o.IP.Given, false, math.MaxFloat64
	switch name {
	case QuotaProduced, QuotaFetched:
		isInteger, limit = true, math.MaxInt64
	case QuotaConnections:
		known, isInteger, limit = o.IP.Given, true, math.MaxInt32
	case QuotaRequestPercentage, QuotaMutations:
	case QuotaPartitions, QuotaShareSessions, QuotaCoordinatorMemory:
		if o.ClientID.Given || o.IP.Given { // A client chooses its ID, and would escape the limit.
			return rejectQuota("%s can only be set for a user or the default user", name)
		}
		if value < 1 {
			return rejectQuota("Quota %s must be at least 1", name)
		}
		isInteger, limit = true, 1<<53
	default:
		known = false
	}
	switch {
	case !known:
		return rejectQuota("Invalid configuration key %s", name)
	case !(value > 0): // This form also rejects NaN.
		return rejectQuota("Quota %s must be greater than 0", name)
	case value > limit:
		return rejectQuota("Proposed value for %s is too large", name)
	case isInteger && math.Abs(math.Mod(value, 1)) > fractionMax:
		return rejectQuota("%s cannot be a fractional value.", name)
	}
	return nil
}

// SetQuotas changes individual quotas of an entity. A nil value removes a quota.
type SetQuotas struct {
	// Entity maps entity types to names, with nil for the default entity.
	Entity map[string]*string  `json:"owner"`
	Set    map[string]*float64 `json:"set"`
}

// ApplyTo returns the quotas after the change. The error is a *QuotaError.
func (c *SetQuotas) ApplyTo(all map[QuotaEntity]Quotas) (map[QuotaEntity]Quotas, error) {
	entity, err := c.entityOf()
	if err != nil {
		return nil, err
	}
	quotas := Quotas{}
	maps.Copy(quotas, all[entity])
	// Sorted, so that the error is deterministic.
	for _, name := range slices.Sorted(maps.Keys(c.Set)) {
		value := c.Set[name]
		if value == nil {
			delete(quotas, name)
			continue
		}
		if err := entity.checkValue(name, *value); err != nil {
			return nil, err
		}
		quotas[name] = *value
	}
	if all[entity] == nil && len(quotas) > 0 && len(all) >= quotaEntitiesMax {
		return nil, rejectQuota(
			"%d entities have quotas already; remove the quotas of another entity first", len(all))
	}
	next := maps.Clone(all)
	if len(quotas) == 0 {
		delete(next, entity)
	} else {
		next[entity] = quotas
	}
	return next, nil
}

func applyQuotas(m *Image, c SetQuotas) (*Image, Result, error) {
	quotas, err := c.ApplyTo(m.quotas)
	if err != nil {
		return m, Result{}, err
	}
	next := m.clone()
	next.quotas = quotas
	return next, Result{}, nil
}

func (c *SetQuotas) entityOf() (entity QuotaEntity, err error) {
	for _, kind := range slices.Sorted(maps.Keys(c.Entity)) {
		if err := entity.Add(kind, c.Entity[kind]); err != nil {
			return entity, err
		}
	}
	err = entity.check()
	return entity, err
}

// Quotas returns all quotas by entity.
func (m *Image) Quotas() map[QuotaEntity]Quotas { return m.quotas }

// entityQuotas is the snapshot form of one entity's quotas.
type entityQuotas struct {
	Entity map[string]*string `json:"owner"`
	Quotas Quotas             `json:"quotas"`
}

func (m *Image) entityQuotas() []entityQuotas {
	var all []entityQuotas
	for _, entity := range SortedEntities(m.quotas) {
		all = append(all, entityQuotas{Entity: entity.Parts(), Quotas: m.quotas[entity]})
	}
	return all
}

// SortedEntities returns the entities that have quotas, sorted by name.
func SortedEntities(quotas map[QuotaEntity]Quotas) []QuotaEntity {
	return slices.SortedFunc(maps.Keys(quotas), func(a, b QuotaEntity) int {
		return strings.Compare(fmt.Sprint(a), fmt.Sprint(b))
	})
}

// restoreQuotas adds an entity's quotas from a snapshot.
func (m *Image) restoreQuotas(q entityQuotas) error {
	entity, err := (&SetQuotas{Entity: q.Entity}).entityOf()
	if err != nil {
		return err
	}
	m.quotas[entity] = q.Quotas
	return nil
}
