package remote

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/defaults"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/overview"
)

// WrongAddresses dials the advertised address of each running broker. cluster is nil for a single
// node, and silent lists the brokers that are known not to respond.
//
// isClient reports that this machine is a remote Kafka client, which needs those addresses. Beside
// the server, as under docker exec, or with only an HTTP address, they may rightly be out of reach.
func (c *HTTPClient) WrongAddresses(
	ctx context.Context, cluster *httpapi.Cluster, silent []int32,
) (_ []*AddressError, isClient bool) {
	e, identity := c.addresses.chosen.Load(), c.identity.Load()
	if e == nil || identity == nil {
		return nil, false
	}
	clusterID, _, _ := strings.Cut(*identity, "/")
	t, timeout := e.target, cmp.Or(c.timeout, attemptTimeout)
	all := c.listenersFor(ctx, cluster, t.credentials.protocol())
	if e.reportedBy != "" {
		t.Bootstrap = []string{e.reportedBy}
	}
	// Only a bootstrap address says which listener the user's clients use. A dial to the default one
	// with the wrong protocol would be logged as a failed login.
	isGuess := e.reportedBy == "" && slices.Equal(t.Bootstrap, []string{defaults.KafkaAddr})
	if len(t.Bootstrap) > 0 && (!isGuess || len(all) > 0) {
		seed, known, err := t.firstInspected(ctx, ExtraTimeout)
		if err == nil && clusterIDOf(known) == clusterID {
			all, isClient = advertisedIn(known), seed.isRemote(ctx)
		}
	}
	all = slices.DeleteFunc(all, func(a advertisement) bool {
		isAbsent := func(b httpapi.Broker) bool { return b.Node == a.node && b.State != "up" }
		return slices.Contains(silent, a.node) ||
			cluster != nil && slices.ContainsFunc(cluster.Brokers, isAbsent)
	})
	return t.wrongAmong(ctx, timeout, clusterID, all), isClient
}

// listenersFor returns the address of each broker's first listener with the given protocol.
func (c *HTTPClient) listenersFor(
	ctx context.Context, cluster *httpapi.Cluster, protocol string,
) (all []advertisement) {
	if cluster == nil {
		var list overview.BrokerList
		_ = c.Call(ctx, "GET", "/v1/brokers", nil, &list) // The user may lack the permission.
		for _, b := range list.Brokers {
			if b.KafkaProtocol == protocol {
				all = append(all, advertisement{b.Node, b.KafkaAddr})
			}
		}
		return all
	}
	for _, b := range cluster.Brokers {
		matches := func(l httpapi.Listener) bool { return l.Protocol == protocol }
		if i := slices.IndexFunc(b.Listeners, matches); i >= 0 {
			all = append(all, advertisement{b.Node, b.Listeners[i].Addr})
		}
	}
	return all
}

// isRemote reports whether b is known to be on another machine, or in another container.
func (b Broker) isRemote(ctx context.Context) bool {
	var recorder routeRecorder
	_, err := b.inspect(ctx, ExtraTimeout, nil, kgo.WithHooks(&recorder))
	return err == nil && !recorder.Load().isLocal()
}
