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

// death is how a broker ends, and whether it is the one that leads the metadata.
type death struct {
	signal   syscall.Signal
	metadata bool
}

// victim is the metadata's leader, or of the others the one that leads most.
func (l leaders) victim(metadata bool) (victim int32, err error) {
	for node := int32(1); node <= clusterSize; node++ {
		if (node == l.metadata) == metadata && len(l.of[node]) > len(l.of[victim]) {
			victim = node
		}
	}
	if victim == 0 || len(l.of) < 2 {
		return 0, errors.New("too few brokers lead a partition: use more -partitions")
	}
	return victim, nil
}

// quickClient are options with which a client adds little to the time that a new leader takes.
func quickClient(more ...kgo.Opt) []kgo.Opt {
	const backoff, metadataEvery = 10 * time.Millisecond, 25 * time.Millisecond
	return append(more, kgo.MetadataMinAge(metadataEvery),
		kgo.RetryBackoffFn(func(int) time.Duration { return backoff }))
}

// shunning lets a client fail at once where it would wait for a silent broker until a timeout.
func shunning(addr string) kgo.Opt {
	return kgo.Dialer(func(ctx context.Context, network, to string) (net.Conn, error) {
		if to == addr {
			return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
		}
		return (&net.Dialer{}).DialContext(ctx, network, to)
	})
}

// deathRun times from a signal to an acknowledgement by each partition that the broker led.
func (b *bench) deathRun(ctx context.Context, t *target, d death) error {
	topic, err := b.usedTopic(ctx, t, b.cluster.partitions)
	if err != nil {
		return err
	}
	flushDisk()
	l, err := t.awaitSettled(ctx, topic)
	if err != nil {
		return err
	}
	node, err := l.victim(d.metadata)
	if err != nil {
		return err
	}
	victim := t.brokers[node-1]
	cl, err := evenClient(t, topic,
		quickClient(shunning(victim.addr), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	// The client has its producer id and its connections before the clock runs.
	for other, partitions := range l.of {
		if other == node {
			continue
		}
		if _, err := b.acknowledged(ctx, cl, partitions[:1], time.Now()); err != nil {
			return err
		}
	}
	begun := time.Now()
	if err := syscall.Kill(victim.Pid(), d.signal); err != nil {
		return fmt.Errorf("send signal %d: %w", d.signal, err)
	}
	took, err := b.acknowledged(ctx, cl, l.of[node], begun)
	if err != nil {
		return err
	}
	b.recordTime("until the first acknowledges", slices.Min(took))
	b.recordTime(metricAcked, slices.Max(took))
	return nil
}

// acknowledged sends a record to each partition, and returns how long after a moment it answered.
func (b *bench) acknowledged(
	ctx context.Context, cl *kgo.Client, partitions []int32, since time.Time,
) ([]time.Duration, error) {
	var a answers
	for _, p := range partitions {
		cl.Produce(ctx, &kgo.Record{Partition: p, Value: b.contents(hotBytes)[0]}, a.since(since))
	}
	if err := cl.Flush(ctx); err != nil {
		return nil, fmt.Errorf("%d records are not acknowledged: %w", cl.BufferedProduceRecords(), err)
	}
	return a.took, a.failure
}

// answers collects what becomes of records. It is read after a flush.
type answers struct {
	mu      sync.Mutex
	took    []time.Duration
	failed  int
	failure error // the last
}

// since returns the promise of a record whose wait counts from a moment.
func (a *answers) since(at time.Time) func(*kgo.Record, error) {
	return func(_ *kgo.Record, err error) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.took = append(a.took, time.Since(at))
		if err != nil {
			a.failed, a.failure = a.failed+1, err
		}
	}
}
