package drivers

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Franz is franz-go, whose clients run in the test's process.
type Franz struct{}

// Name implements Library.
func (Franz) Name() string { return "franz-go" }

// IsIdempotent implements Library.
func (Franz) IsIdempotent() bool { return true }

// Producer implements Library.
func (Franz) Producer(s Settings, mode Mode) (Producer, error) {
	options := []kgo.Opt{kgo.RecordPartitioner(kgo.ManualPartitioner())}
	if mode == Transactional {
		options = append(options, kgo.TransactionalID(s.ID))
	}
	if s.DeliveryTimeout > 0 {
		options = append(options, kgo.RecordDeliveryTimeout(s.DeliveryTimeout))
	}
	return newFranzClient(s, options)
}

// Consumer implements Library.
func (Franz) Consumer(
	s Settings, topic string, partition int32, read func(Record),
) (stop func(), err error) {
	options := []kgo.Opt{kgo.FetchIsolationLevel(kgo.ReadCommitted())}
	if partition == AllPartitions {
		options = append(options, kgo.ConsumerGroup(s.ID), kgo.ConsumeTopics(topic))
	} else {
		options = append(options, kgo.ConsumePartitions(
			map[string]map[int32]kgo.Offset{topic: {partition: kgo.NewOffset().AtEnd()}}))
	}
	c, err := newFranzClient(s, options)
	if err != nil {
		return nil, err
	}
	// Close ends this goroutine and waits for it.
	c.running.Go(func() {
		for c.ctx.Err() == nil {
			c.client.PollFetches(c.ctx).EachRecord(func(r *kgo.Record) {
				read(Record{r.Partition, r.Offset, string(r.Value)})
			})
		}
	})
	return c.Close, nil
}

type franzClient struct {
	client  *kgo.Client
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func newFranzClient(s Settings, options []kgo.Opt) (*franzClient, error) {
	if s.CAFile != "" {
		pem, err := os.ReadFile(s.CAFile)
		if err != nil {
			return nil, err
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(pem)
		options = append(options, kgo.DialTLSConfig(&tls.Config{RootCAs: roots}))
	}
	ctx, cancel := context.WithCancel(context.Background())
	client, err := kgo.NewClient(append(options,
		kgo.SeedBrokers(s.Addrs...), kgo.ClientID(s.ID), kgo.WithContext(ctx))...)
	if err != nil {
		cancel()
		return nil, err
	}
	return &franzClient{client: client, ctx: ctx, cancel: cancel}, nil
}

// Send implements Producer.
func (c *franzClient) Send(r *kgo.Record, report Report) {
	c.client.Produce(c.ctx, r, func(r *kgo.Record, err error) { report(r.Offset, err) })
}

// Transact implements Producer.
func (c *franzClient) Transact(step Step, report Report) {
	// Close ends this goroutine and waits for it.
	c.running.Go(func() {
		var err error
		switch step {
		case Init:
			_, _, err = c.client.ProducerID(c.ctx)
		case Begin:
			err = c.client.BeginTransaction()
		case Commit:
			err = c.client.EndTransaction(c.ctx, kgo.TryCommit)
		case Abort:
			err = errors.Join(c.client.AbortBufferedRecords(c.ctx),
				c.client.EndTransaction(c.ctx, kgo.TryAbort))
		}
		report(-1, err)
	})
}

// Close implements Producer.
func (c *franzClient) Close() {
	c.cancel()
	c.client.Close()
	c.running.Wait()
}
