package shareclients

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// newProducer returns a client that retries through broker failures, because the tests must know
// the outcome of every record.
func newProducer(t *testing.T, addrs []string, more ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(addrs...), kgo.DefaultProduceTopic(queueName),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchMaxBytes(1024),
		kgo.MetadataMinAge(100 * time.Millisecond), kgo.Dialer(dialRetriable),
	}, more...)...)
	must(t, err)
	t.Cleanup(client.Close)
	return client
}

// dialRetriable reports a refused or reset connection as a closed one, which kgo retries. kgo
// tolerates only one refused connection in a coordinator lookup, but may dial a dead broker twice
// in a row, as it does with Kafka: by its node ID and as a seed. The error remains a dial error,
// because only that makes kgo forget a dead coordinator.
func dialRetriable(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := harness.DialClient(ctx, network, addr)
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET) {
		return nil, &net.OpError{Op: "dial", Net: network, Err: fmt.Errorf("%s is down: %w", addr, net.ErrClosed)}
	}
	return conn, err
}

// TestProducerOutlastsABroker sends requests to cached and uncached coordinators after a broker
// kill. With kgo's default dialer, one lookup in fifteen fails.
func TestProducerOutlastsABroker(t *testing.T) {
	const known, all, retries, backoff = 20, 120, 1000, 10 * time.Millisecond
	c := startThree(t)
	client := newProducer(t, c.Addrs(), kgo.RequestRetries(retries),
		kgo.RetryBackoffFn(func(int) time.Duration { return backoff }))
	ask := func(ids int) {
		for i := range ids {
			req := kmsg.NewPtrInitProducerIDRequest()
			req.TransactionalID, req.TransactionTimeoutMillis = new(fmt.Sprint("id-", i)), 60_000
			resp, err := req.RequestWith(t.Context(), client)
			must(t, err)
			must(t, kerr.ErrorForCode(resp.ErrorCode))
		}
	}
	ask(known)
	c.Broker(c.Coordinator(harness.TxnCoordinator, "id-0")).Kill()
	ask(all)
}
