package quota

import (
	"strings"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Client identifies the sender of a request. User is ANONYMOUS if it has not authenticated.
type Client struct{ User, ID string }

// ClientOf returns the Client for a principal such as "User:alice" and a client ID.
func ClientOf(principal, id string) Client {
	return Client{User: strings.TrimPrefix(principal, "User:"), ID: id}
}

// entity is the owner of a bucket: a client ID, all clients of a user, or an IP address.
type entity struct{ user, client, address string }

// resolveClient returns the entity that a client's usage is charged to, and the rate of the named
// quota. The rate is 0 if no quota applies.
func resolveClient(
	limits map[metadata.QuotaEntity]metadata.Quotas, name string, client Client,
) (entity, float64) {
	user, id := named(client.User), named(client.ID)
	byDefault := named("")
	userAndClient, userOnly := entity{user: client.User, client: client.ID}, entity{user: client.User}
	clientOnly := entity{client: client.ID}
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
