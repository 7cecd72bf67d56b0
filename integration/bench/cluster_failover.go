package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// brokerFault selects the signal to send, and whether the metadata leader receives it.
type brokerFault struct {
	signal   syscall.Signal
	metadata bool
}

// victim returns the metadata leader if metadata is set. Otherwise it returns the other broker that
// leads the most partitions.
func (l leaders) victim(metadata bool) (victim int32, err error) {
	for node := int32(1); node <= clusterSize; node++ {
		if (node == l.metadata) == metadata && len(l.byNode[node]) > len(l.byNode[victim]) {
			victim = node
		}
	}
	if victim == 0 || len(l.byNode) < 2 {
		return 0, errors.New("too few brokers lead a partition: use more -partitions")
	}
	return victim, nil
}

// fastRetryOpts adds short retry intervals, so that the client adds little to the failover time.
func fastRetryOpts(more ...kgo.Opt) []kgo.Opt {
	const backoff, metadataEvery = 10 * time.Millisecond, 25 * time.Millisecond
	return append(more, kgo.MetadataMinAge(metadataEvery),
		kgo.RetryBackoffFn(func(int) time.Duration { return backoff }))
}

// refuseDials makes connections to addr fail immediately. Without it, the client would wait for a
// frozen broker until a timeout.
func refuseDials(addr string) kgo.Opt {
	return kgo.Dialer(func(ctx context.Context, network, to string) (net.Conn, error) {
		if to == addr {
			return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
		}
		return (&net.Dialer{}).DialContext(ctx, network, to)
	})
}

// runFailover measures the time from signaling a broker until every partition that it led has
// acknowledged a new record.
func (b *bench) runFailover(ctx context.Context, t *target, d brokerFault) error {
	topic, err := b.newWarmTopic(ctx, t, b.cluster.partitions)
	if err != nil {
		return err
	}
	flushDisk()
	l, err := t.awaitStable(ctx, topic)
	if err != nil {
		return err
	}
	node, err := l.victim(d.metadata)
	if err != nil {
		return err
	}
	victim := t.brokers[node-1]
	cl, err := roundRobinClient(t, topic,
		fastRetryOpts(refuseDials(victim.addr), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	// Obtain the producer ID and open the connections before the measurement starts.
	for other, partitions := range l.byNode {
		if other == node {
			continue
		}
		if _, err := b.timeAcks(ctx, cl, partitions[:1], time.Now()); err != nil {
			return err
		}
	}
	began := time.Now()
	if err := syscall.Kill(victim.Pid(), d.signal); err != nil {
		return fmt.Errorf("send signal %d: %w", d.signal, err)
	}
	took, err := b.timeAcks(ctx, cl, l.byNode[node], began)
	if err != nil {
		return err
	}
	b.recordTime("until the first acknowledges", slices.Min(took))
	b.recordTime(metricAcked, slices.Max(took))
	return nil
}

// timeAcks sends one record to each partition and returns the time of each acknowledgement,
// relative to since.
func (b *bench) timeAcks(
	ctx context.Context, cl *kgo.Client, partitions []int32, since time.Time,
) ([]time.Duration, error) {
	var a ackStats
	for _, p := range partitions {
		cl.Produce(ctx, &kgo.Record{Partition: p, Value: b.contents(hotBytes)[0]}, a.since(since))
	}
	if err := cl.Flush(ctx); err != nil {
		return nil, fmt.Errorf("%d records are not acknowledged: %w", cl.BufferedProduceRecords(), err)
	}
	return a.took, a.failure
}

// ackStats collects the outcomes of produced records. Read it only after flushing the client.
type ackStats struct {
	mu      sync.Mutex
	took    []time.Duration
	failed  int
	failure error // the most recent error
}

// since returns a produce callback that records the latency relative to at.
func (a *ackStats) since(at time.Time) func(*kgo.Record, error) {
	return func(_ *kgo.Record, err error) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.took = append(a.took, time.Since(at))
		if err != nil {
			a.failed, a.failure = a.failed+1, err
		}
	}
}
