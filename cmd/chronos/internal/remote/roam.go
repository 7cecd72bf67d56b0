package remote

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

// otherBrokers lets a long-running command outlive the brokers that the user has named.
type otherBrokers struct {
	clusterID string
	addrs     []string // Kafka addresses
	turns     atomic.Uint32
}

// LearnBrokers asks the server for the other brokers of its cluster. After a failed request, the
// client then tries those brokers too. If the server does not tell, nothing changes.
func (c *HTTPClient) LearnBrokers(ctx context.Context) {
	if _, err := c.addresses.endpoint(ctx); err != nil { // A password prompt must have no timeout.
		return
	}
	ctx, cancel := context.WithTimeout(ctx, ExtraTimeout)
	defer cancel()
	a, err := c.Cluster(ctx)
	if err != nil || a == nil {
		return
	}
	t, _ := c.addresses.target() // The call has succeeded with this target.
	others := &otherBrokers{clusterID: a.ID}
	for _, b := range a.Brokers {
		for _, l := range b.Listeners {
			if b.Node != a.Responder && l.Protocol == t.credentials.protocol() {
				others.addrs = append(others.addrs, l.Addr)
			}
		}
	}
	c.addresses.others.Store(others)
}

// protocol returns the protocol of the listeners that the credentials are meant for.
func (c *credentials) protocol() string {
	protocol := "plaintext"
	if c.UsesTLS() {
		protocol = "ssl"
	}
	if c.UsesSASL() {
		return "sasl_" + protocol
	}
	return protocol
}

// LeaveBroker makes the next request choose a broker again.
func (c *HTTPClient) LeaveBroker() {
	if e := c.addresses.chosen.Swap(nil); e != nil {
		e.client.CloseIdleConnections()
	}
}

// next returns the address of the broker to try. Every second time it returns "", which stands for
// the user's addresses, because those may be the only ones that this machine can reach.
func (o *otherBrokers) next() string {
	if o == nil || len(o.addrs) == 0 {
		return ""
	}
	if turn := o.turns.Add(1); turn%2 == 1 {
		return o.addrs[int(turn/2)%len(o.addrs)]
	}
	return ""
}

// discover finds the HTTP API of one of the other brokers. If the user reaches the cluster through
// a tunnel, an advertised address can lead to another cluster.
func (o *otherBrokers) discover(ctx context.Context, t target, addr string) (*endpoint, error) {
	t.HTTP, t.Bootstrap, t.source = "", []string{addr}, ""
	e, err := firstSuccess(ctx, t.Bootstrap, t.discover)
	if err == nil && !strings.HasPrefix(e.identity, httpapi.Identity(o.clusterID, "")) {
		e.client.CloseIdleConnections()
		return nil, fmt.Errorf("%s belongs to another cluster", addr)
	}
	return e, err
}
