package remote

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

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
	if errors.As(err, new(unreachableError)) {
		err = fmt.Errorf("%w; %w A broker opens its Kafka port only after it has "+
			"recovered its data and found a quorum", err, ErrUnreachable)
	}
	return fmt.Errorf("cannot find the HTTP API: %w; give the HTTP address with --http", err)
}

// discover asks the broker at a Kafka address for the address of its HTTP API.
func discover(ctx context.Context, broker string) (string, error) {
	var recorder routeRecorder
	client, err := NewKafkaClient(broker, "chronos-bootstrap", kgo.WithHooks(&recorder))
	if err != nil {
		return "", err
	}
	defer client.Close()
	listener, identity, err := describeListener(ctx, client.SeedBrokers()[0])
	if err != nil {
		return "", err
	}
	addr, err := recorder.Load().httpAddr(listener)
	if err != nil {
		return "", err
	}
	return addr, checkIdentity(ctx, addr, identity)
}

// describeListener returns the address on which a broker's HTTP API listens, and the identity that
// the API reports.
func describeListener(ctx context.Context, broker *kgo.Broker) (netip.AddrPort, string, error) {
	cluster, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}).
		RequestWith(ctx, broker)
	if err != nil {
		return netip.AddrPort{}, "", unreachableError{err}
	}
	// Metadata does not say which broker has responded, but a broker describes only its own configs.
	request := kmsg.NewPtrDescribeConfigsRequest()
	for _, one := range cluster.Brokers {
		request.Resources = append(request.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: strconv.Itoa(int(one.NodeID)),
			ConfigNames: []string{httpapi.ListenerConfig},
		})
	}
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return netip.AddrPort{}, "", fmt.Errorf("describe the broker's configs: %w", err)
	}
	for _, resource := range response.Resources {
		for _, c := range resource.Configs {
			if c.Name != httpapi.ListenerConfig || c.Value == nil || cluster.ClusterID == nil {
				continue
			}
			listener, err := netip.ParseAddrPort(*c.Value)
			if err != nil {
				return listener, "", fmt.Errorf("broker config %s: %w", c.Name, err)
			}
			return listener, httpapi.Identity(*cluster.ClusterID, resource.ResourceName), nil
		}
	}
	return netip.AddrPort{}, "", errors.New(
		"the broker does not report an HTTP address, so it may run an older version")
}

// checkIdentity verifies that addr leads to the broker that has reported it. Behind a tunnel or a
// container's port mapping, the same port can belong to another server.
func checkIdentity(ctx context.Context, addr, identity string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodHead,
		"http://"+addr+"/v1/openapi.yaml", http.NoBody)
	if err != nil {
		return err
	}
	response, err := directClient.Do(request)
	if err != nil {
		return fmt.Errorf("the broker's HTTP API is unreachable: %w", cause(err))
	}
	_ = response.Body.Close() // Only a header is needed.
	if response.Header.Get(httpapi.IdentityHeader) != identity {
		return fmt.Errorf("the broker reports the HTTP address %s, but another server responds "+
			"there; the broker may be behind a tunnel or a port mapping", addr)
	}
	return nil
}
