package quota

import "github.com/chronosdb/chronosdb/replication/metadata"

// Anonymous is the user name of unauthenticated clients.
const Anonymous = "ANONYMOUS"

// entity is the owner of a bucket: a client ID, all clients of a user, or an IP address.
type entity struct{ user, client, address string }

// resolveClient returns the entity that a client's usage is charged to, and the rate of the named
// quota. The rate is 0 if no quota applies.
func resolveClient(
	limits map[metadata.QuotaEntity]metadata.Quotas, name, client string,
) (entity, float64) {
	user, id := named(Anonymous), named(client)
	byDefault := named("")
	userAndClient, userOnly := entity{user: Anonymous, client: client}, entity{user: Anonymous}
	clientOnly := entity{client: client}
	for _, at := range [...]struct {
		owner  metadata.QuotaEntity
		entity entity
	}{
		{metadata.QuotaEntity{User: user, ClientID: id}, userAndClient},
		{metadata.QuotaEntity{User: user, ClientID: byDefault}, userAndClient},
		{metadata.QuotaEntity{User: user}, userOnly},
		{metadata.QuotaEntity{User: byDefault, ClientID: id}, userAndClient},
		{metadata.QuotaEntity{User: byDefault, ClientID: byDefault}, userAndClient},
		{metadata.QuotaEntity{User: byDefault}, userOnly},
		{metadata.QuotaEntity{ClientID: id}, clientOnly},
		{metadata.QuotaEntity{ClientID: byDefault}, clientOnly},
	} {
		if value := limits[at.owner][name]; value > 0 {
			return at.entity, value
		}
	}
	return entity{}, 0
}

// resolveAddress is like resolveClient, for an IP address.
func resolveAddress(
	limits map[metadata.QuotaEntity]metadata.Quotas, name, address string,
) (entity, float64) {
	for _, part := range [...]metadata.QuotaPart{named(address), named("")} {
		if value := limits[metadata.QuotaEntity{IP: part}][name]; value > 0 {
			return entity{address: address}, value
		}
	}
	return entity{}, 0
}

// named returns one component of a quota owner. An empty name selects the default.
func named(name string) metadata.QuotaPart { return metadata.QuotaPart{Given: true, Name: name} }
