package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

// route holds the IP addresses at the two ends of a Kafka connection.
type route struct{ local, broker netip.Addr }

// isLocal reports whether the connection stays on this machine.
func (r route) isLocal() bool { return r.broker.IsLoopback() || r.broker == r.local }

// httpAddr returns the address at which this machine reaches the broker's HTTP listener.
func (r route) httpAddr(listener netip.AddrPort) (string, error) {
	host := listener.Addr()
	switch {
	case host.IsLoopback() && !r.isLocal():
		return "", fmt.Errorf("the broker is on another machine, and its HTTP API listens only on %s; "+
			"run the command on that machine, or start the broker with an --http-addr that this "+
			"machine can reach", listener)
	case host.IsUnspecified() && r.isLocal() && !r.broker.IsLoopback():
		host = netip.AddrFrom4([4]byte{127, 0, 0, 1}) // By default, writes require loopback.
	case host.IsUnspecified():
		host = r.broker
	}
	return netip.AddrPortFrom(host, listener.Port()).String(), nil
}

// routeRecorder is a kgo hook that stores the route of the client's latest connection.
type routeRecorder struct{ atomic.Pointer[route] }

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (r *routeRecorder) OnBrokerConnect(
	_ kgo.BrokerMetadata, _ time.Duration, conn net.Conn, err error,
) {
	if err == nil {
		ip := func(a net.Addr) netip.Addr { return a.(*net.TCPAddr).AddrPort().Addr().Unmap() }
		r.Store(&route{local: ip(conn.LocalAddr()), broker: ip(conn.RemoteAddr())})
	}
}

// ErrUnreachable is part of the error of an HTTP call that could not reach a server.
var ErrUnreachable = errors.New("is the server running?")

// unreachableError reports that a broker's Kafka port gave no response.
type unreachableError struct{ error }

// discoveryError adds the remedy to the error of a failed search for the HTTP API.
func discoveryError(err error) error {
	if IsAccessError(err) {
		return err
	}
	if errors.As(err, new(unreachableError)) {
		err = fmt.Errorf("%w; %w A broker opens its Kafka port only after it has "+
			"recovered its data and found a quorum", err, ErrUnreachable)
	}
	return fmt.Errorf("cannot find the HTTP API: %w; give the HTTP address with --http", err)
}

// discover asks the broker at a Kafka address for its HTTP API. See also errIsolated.
func (t target) discover(ctx context.Context, kafkaAddr string) (*endpoint, error) {
	var recorder routeRecorder
	broker := t.broker(kafkaAddr)
	client, err := broker.NewClient("chronos-bootstrap", kgo.WithHooks(&recorder))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	l, err := describeListener(ctx, client.SeedBrokers()[0])
	if failed, ok := errors.AsType[unreachableError](err); ok {
		return nil, cmp.Or(broker.diagnose(ctx, failed.error), err)
	} else if err != nil {
		return nil, err
	}
	e := &endpoint{target: t, isTLS: l.isTLS, reportedBy: kafkaAddr, identity: l.identity}
	e.addr, err = recorder.Load().httpAddr(l.addr)
	if err != nil {
		return nil, err
	}
	// HTTPS has the same certificate as the Kafka port, so it must be valid for the same host. The
	// transport uses no proxy, so that it takes the same route as the Kafka connection.
	config := t.credentials.tls.Clone()
	config.ServerName, _, _ = net.SplitHostPort(kafkaAddr)
	e.client = newClient(&http.Transport{TLSClientConfig: config})
	if err := e.checkIdentity(ctx, l.identity); err != nil {
		e.client.CloseIdleConnections()
		return nil, err
	}
	return e, l.contactErr
}

// httpListener is a broker's description of its HTTP API.
type httpListener struct {
	addr       netip.AddrPort
	isTLS      bool
	identity   string // the value of httpapi.IdentityHeader in the API's responses
	contactErr error  // the result of checkContact
}

// describeListener asks for the broker config that describes the HTTP API. It needs no ACL.
func describeListener(ctx context.Context, broker *kgo.Broker) (l httpListener, _ error) {
	known, err := service.Metadata(ctx, broker)
	if err != nil {
		return l, unreachableError{err}
	}
	id, value, err := configs.OfBroker(ctx, broker, known, httpapi.ListenerConfig)
	if err != nil {
		return l, fmt.Errorf("describe the broker's configs: %w", err)
	}
	if id == "" || known.ClusterID == nil {
		return l, errors.New("the broker does not report an HTTP address, so it may not be ChronosDB")
	}
	addr, isTLS := strings.CutPrefix(value, "https://")
	l.addr, err = netip.ParseAddrPort(addr)
	if err != nil {
		return l, fmt.Errorf("broker config %s: %w", httpapi.ListenerConfig, err)
	}
	l.isTLS, l.identity = isTLS, httpapi.Identity(*known.ClusterID, id)
	l.contactErr = checkContact(known)
	return l, nil
}

// checkIdentity verifies that e leads to the broker that has reported it. Behind a tunnel or a
// container's port mapping, the same port can belong to another server. The request therefore has
// no password or token.
func (e *endpoint) checkIdentity(ctx context.Context, identity string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodHead,
		e.url("/v1/openapi.yaml"), http.NoBody)
	if err != nil {
		return err
	}
	response, err := e.client.Do(request)
	if err != nil {
		return cmp.Or(e.credentials.classify(e.addr, cause(err)),
			fmt.Errorf("the broker's HTTP API is unreachable: %w", cause(err)))
	}
	_ = response.Body.Close() // Only a header is needed.
	if response.Header.Get(httpapi.IdentityHeader) != identity {
		return fmt.Errorf("the broker reports the HTTP address %s, but another server responds "+
			"there; the broker may be behind a tunnel or a port mapping", e.addr)
	}
	return nil
}
