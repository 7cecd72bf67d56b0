package httpauth

import (
	"context"

	"github.com/chronosdb/chronosdb/replication/cluster"
)

// These limits are exported for tests.
const ProviderCallsMax, AddressCallsMax = providerCallsMax, addressCallsMax

// Link connects g to the gates that find returns. A broker whose gate is nil does not respond.
func (g *Gate) Link(find func(node int32) *Gate) {
	g.callHome.Store(new(homeCaller(func(ctx context.Context, node int32, q *homeRequest) (homeResponse, error) {
		if home := find(node); home != nil {
			return home.serveHome(ctx, q)
		}
		return homeResponse{}, cluster.ErrNoResponse
	})))
}
