package remote

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
)

// firstMechanism is the SASL mechanism that a connection proposes first. After a refusal, kgo
// proposes another on the same connection, but Kafka has closed it. A closed login therefore makes
// all later connections with these credentials begin with a mechanism that the broker offers.
type firstMechanism struct {
	credentials *credentials
	all         []sasl.Mechanism
	index       *atomic.Int32
}

func (c *credentials) saslOptions() []kgo.Opt {
	all := c.mechanisms()
	if len(all) == 1 || c.offered == nil {
		return []kgo.Opt{kgo.SASL(all...)}
	}
	first := firstMechanism{c, all, c.offered}
	return []kgo.Opt{kgo.SASL(append([]sasl.Mechanism{first}, all...)...), kgo.WithHooks(first)}
}

// Name implements sasl.Mechanism.
func (m firstMechanism) Name() string { return m.all[m.index.Load()].Name() }

// Authenticate implements sasl.Mechanism.
func (m firstMechanism) Authenticate(
	ctx context.Context, addr string,
) (sasl.Session, []byte, error) {
	return m.all[m.index.Load()].Authenticate(ctx, addr)
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (m firstMechanism) OnBrokerConnect(
	broker kgo.BrokerMetadata, _ time.Duration, conn net.Conn, err error,
) {
	if conn == nil || !isHangUp(err) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), ExtraTimeout)
	defer cancel()
	addr := joinAddr(broker.Host, broker.Port)
	offered, _ := Broker{Addr: addr, credentials: m.credentials}.probe(ctx, m.credentials.UsesTLS())
	isOffered := func(one sasl.Mechanism) bool { return slices.Contains(offered, one.Name()) }
	if i := slices.IndexFunc(m.all, isOffered); i >= 0 {
		m.index.Store(int32(i))
	}
}

func isHangUp(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) ||
		errors.Is(err, syscall.EPIPE)
}

// Ping is like the client's method, but outlasts the refusal of the first SASL mechanism.
func Ping(ctx context.Context, client *kgo.Client) error {
	if err := client.Ping(ctx); !isHangUp(err) {
		return err
	}
	return client.Ping(ctx)
}
