package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	plainTopics    = 4
	partitions     = 3
	valueBytes     = 700
	retainedBytes  = "2097152" // per partition, not counting the active segment
	segmentBytes   = "1048576"
	memberLifetime = 15 * time.Second // how long a group's second member stays
	drainMax       = time.Minute      // timeout for reading the remaining records
)

// load is the complete client workload.
type load struct {
	addr   string
	rate   int
	admin  *kadm.Client
	topics []*topicLoad
	keyed  *keyed
	read   chan struct{} // signals consumer progress; capacity 1

	failed struct {
		sync.Mutex
		err error
	}
}

// newLoad creates the topics.
func newLoad(ctx context.Context, addr string, rate int) (*load, error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr))
	if err != nil {
		return nil, err
	}
	l := &load{
		addr: addr, rate: rate, admin: kadm.NewClient(cl), read: make(chan struct{}, 1),
	}
	for i := range plainTopics {
		name := fmt.Sprintf("soak-%d", i)
		if err := l.create(ctx, name, partitions, map[string]string{
			"retention.bytes": retainedBytes, "segment.bytes": segmentBytes,
		}); err != nil {
			return nil, err
		}
		// Every other topic gets scheduled records among the plain ones.
		l.topics = append(l.topics, newTopicLoad(l, i, name, i%2 == 1))
	}
	l.keyed = newKeyed(l, "soak-keyed")
	return l, l.create(ctx, l.keyed.topic, 1, map[string]string{
		"cleanup.policy": "compact", "segment.bytes": segmentBytes, "segment.ms": "5000",
		"min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": "1000",
		"max.compaction.lag.ms": "10000",
	})
}

func (l *load) create(
	ctx context.Context, topic string, partitions int32, configs map[string]string,
) error {
	set := map[string]*string{}
	for name, value := range configs {
		set[name] = &value
	}
	if _, err := l.admin.CreateTopic(ctx, partitions, 1, set, topic); err != nil {
		return fmt.Errorf("create topic %s: %w", topic, err)
	}
	return nil
}

// client returns a client that the caller closes.
func (l *load) client(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(l.addr)}, opts...)...)
}

func (l *load) close() { l.admin.Close() }

// fail keeps the first error of any client.
func (l *load) fail(err error) {
	if err == nil || errors.Is(err, context.Canceled) {
		return
	}
	l.failed.Lock()
	defer l.failed.Unlock()
	if l.failed.err == nil {
		l.failed.err = err
	}
}

func (l *load) failure() error {
	l.failed.Lock()
	defer l.failed.Unlock()
	return l.failed.err
}

// run generates load for the given duration and calls poll periodically. Then the producers stop,
// and the consumers get up to drainMax to read the remaining records.
func (l *load) run(ctx context.Context, duration time.Duration, poll func() error) error {
	producing, stopProducing := context.WithTimeout(ctx, duration)
	defer stopProducing()
	consuming, stopConsuming := context.WithCancel(ctx)
	defer stopConsuming()
	var producers, consumers sync.WaitGroup
	perTopic := max(1, l.rate/(len(l.topics)+1))
	// These goroutines exit when their contexts end; the wait groups wait for them.
	for _, t := range l.topics {
		producers.Go(func() { l.fail(t.produce(producing, perTopic)) })
		consumers.Go(func() { l.fail(t.consume(consuming)) })
		consumers.Go(func() { l.fail(t.churnMember(consuming)) })
	}
	producers.Go(func() { l.fail(l.keyed.produce(producing, perTopic)) })
	producers.Go(func() { l.fail(l.churn(producing)) })
	err := l.pollUntil(producing, poll)
	stopProducing()
	producers.Wait()
	if err == nil {
		l.drain(ctx)
	}
	stopConsuming()
	consumers.Wait()
	return errors.Join(err, l.failure())
}

// drain waits up to drainMax until the consumers have read all records. check reports any that are
// missing.
func (l *load) drain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, drainMax)
	defer cancel()
	for !l.allRead() {
		select {
		case <-ctx.Done():
			return
		case <-l.read:
		}
	}
}

// pollUntil calls poll periodically until ctx ends, poll fails or a client fails.
func (l *load) pollUntil(ctx context.Context, poll func() error) error {
	tick := time.NewTicker(sampleEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if err := errors.Join(poll(), l.failure()); err != nil {
			return err
		}
	}
}

func (l *load) allRead() bool {
	for _, t := range l.topics {
		if !t.allRead() {
			return false
		}
	}
	return true
}

// churn creates, uses and deletes topics.
func (l *load) churn(ctx context.Context) error {
	for n := 0; ctx.Err() == nil; n++ {
		topic := fmt.Sprintf("soak-passing-%d", n)
		if err := l.create(ctx, topic, partitions, nil); err != nil {
			return ignoreEnd(ctx, err)
		}
		cl, err := l.client(kgo.DefaultProduceTopic(topic))
		if err != nil {
			return err
		}
		err = cl.ProduceSync(ctx, &kgo.Record{Value: make([]byte, valueBytes)},
			&kgo.Record{Value: []byte("later"), Headers: []kgo.RecordHeader{delayHeader("1h")}}).FirstErr()
		cl.Close()
		if err == nil {
			_, err = l.admin.DeleteTopic(ctx, topic)
		}
		if err != nil {
			return ignoreEnd(ctx, fmt.Errorf("temporary topic: %w", err))
		}
		select {
		case <-ctx.Done():
		case <-time.After(500 * time.Millisecond):
		}
	}
	return nil
}

// ignoreEnd returns nil if ctx has ended, and err otherwise.
func ignoreEnd(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// check verifies the records of all topics.
func (l *load) check(ctx context.Context) error {
	var errs []error
	for _, t := range l.topics {
		errs = append(errs, t.check())
	}
	errs = append(errs, l.checkRetention(ctx))
	return errors.Join(append(errs, l.keyed.check(ctx))...)
}

// checkRetention verifies that segments were deleted, so that the run has exercised retention.
func (l *load) checkRetention(ctx context.Context) error {
	for _, t := range l.topics {
		starts, err := l.admin.ListStartOffsets(ctx, t.topic)
		if err == nil {
			err = starts.Error()
		}
		if err != nil {
			return fmt.Errorf("start offsets of %s: %w", t.topic, err)
		}
		deleted := int64(0)
		starts.Each(func(o kadm.ListedOffset) { deleted += o.Offset })
		if deleted == 0 {
			return fmt.Errorf("%s: nothing was deleted; the soak is too short or too slow", t.topic)
		}
	}
	return nil
}
