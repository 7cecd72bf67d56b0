package remote

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/profile"
)

// metadataRetry is the backoff between retries, for example of a metadata request for a topic that
// is being created.
const metadataRetry = 50 * time.Millisecond

// RequestRetries is the number of times that a request is retried when its connection breaks or is
// refused.
const RequestRetries = 3

// Broker is a bootstrap address, together with the credentials for its cluster.
type Broker struct {
	Addr        string
	credentials *credentials
	abort       context.CancelCauseFunc // ends the command; nil while the broker is only being tried
	watch       *addressWatch           // nil while the broker is only being tried
}

// Security returns the settings with which clients connect.
func (b Broker) Security() profile.Security { return b.credentials.Security }

// NewClient returns a client with few retries and a short backoff, so that a command fails quickly.
func (b Broker) NewClient(id string, more ...kgo.Opt) (*kgo.Client, error) {
	return b.NewStreamClient(id, append([]kgo.Opt{
		kgo.RequestRetries(RequestRetries),
		kgo.RetryBackoffFn(func(int) time.Duration { return metadataRetry }),
	}, more...)...)
}

// NewStreamClient returns a client with kgo's default retries, which outlast a broker's restart.
func (b Broker) NewStreamClient(id string, more ...kgo.Opt) (*kgo.Client, error) {
	opts := []kgo.Opt{kgo.SeedBrokers(b.Addr), kgo.ClientID(id), kgo.Dialer(b.credentials.dial)}
	if b.credentials.UsesSASL() {
		opts = append(opts, b.credentials.saslOptions()...)
	}
	if b.watch != nil {
		opts = append(opts, kgo.Dialer(b.watch.dial), kgo.WithHooks(b.watch))
	}
	if b.abort != nil {
		opts = append(opts, kgo.WithHooks(accessWatcher(b)))
	}
	return kgo.NewClient(append(opts, more...)...)
}

// accessWatcher is a kgo hook that ends the command when TLS or a login fails. A consumer would
// otherwise retry silently forever, for example after its user was deleted.
type accessWatcher Broker

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (w accessWatcher) OnBrokerConnect(
	broker kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error,
) {
	addr := joinAddr(broker.Host, broker.Port)
	err = w.credentials.classify(addr, err)
	if err != nil && broker.NodeID >= 0 && addr != w.Addr { // The bootstrap broker has accepted them.
		err = fmt.Errorf("%w; broker %d advertises that address, so check its --advertised-addr too",
			err, broker.NodeID)
	}
	if err != nil {
		w.abort(err)
	}
}
