package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/history"
)

const (
	victimTopic     = "victim"
	victimPerSecond = 1000
	smallBytes      = 100
	// Every hundredth record is large. The server has separate memory pools for small and larger
	// requests, so small records alone would not detect that larger requests are blocked.
	largeBytes = 100_000
	largeEvery = 100
	// bufferedMax limits the producer's unacknowledged records.
	bufferedMax = 1_000_000
)

// wait is one latency sample with its start time.
type wait struct {
	since time.Time
	took  time.Duration
}

// victim is a well-behaved producer and consumer.
type victim struct {
	producer, consumer *kgo.Client
	read               chan struct{} // signals consumer progress; capacity 1

	mu struct {
		sync.Mutex
		waits   []wait // one for each acknowledged record
		written []history.Write
		reads   []history.Read
		refused error // the last produce error
		failed  error // the last consumer error; the consumer continues
	}
}

func newVictim(ctx context.Context, server target) (*victim, error) {
	v := &victim{read: make(chan struct{}, 1)}
	var err error
	v.producer, err = server.newClient(kgo.DefaultProduceTopic(victimTopic),
		kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MaxBufferedRecords(bufferedMax))
	if err != nil {
		return nil, fmt.Errorf("make the victim's producer: %w", err)
	}
	if _, err := kadm.NewClient(v.producer).CreateTopic(ctx, 1, 1, nil, victimTopic); err != nil {
		v.producer.Close()
		return nil, fmt.Errorf("create the victim's topic: %w", err)
	}
	v.consumer, err = server.newClient(kgo.ConsumeTopics(victimTopic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		v.producer.Close()
		return nil, fmt.Errorf("make the victim's consumer: %w", err)
	}
	return v, nil
}

func (v *victim) close() {
	v.producer.Close()
	v.consumer.Close()
}

// produce sends numbered records at victimPerSecond until ctx ends.
func (v *victim) produce(ctx context.Context) {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	small, large := make([]byte, smallBytes), make([]byte, largeBytes)
	began := time.Now()
	for n := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for due := int(time.Since(began).Seconds() * victimPerSecond); n < due; n++ {
			number := n
			r := &kgo.Record{Key: []byte(strconv.Itoa(number)), Value: small}
			if number%largeEvery == 0 {
				r.Value = large
			}
			sent := time.Now()
			v.producer.Produce(context.Background(), r, func(r *kgo.Record, err error) {
				v.acknowledged(number, sent, err)
			})
		}
	}
}

func (v *victim) acknowledged(n int, sent time.Time, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if err != nil {
		v.mu.refused = fmt.Errorf("record %d was refused: %w", n, err)
		return
	}
	v.mu.waits = append(v.mu.waits, wait{sent, time.Since(sent)})
	v.mu.written = append(v.mu.written, history.Write{Number: n})
}

// consume reads records until ctx ends.
func (v *victim) consume(ctx context.Context) {
	for ctx.Err() == nil {
		fetches := v.consumer.PollFetches(ctx)
		v.recordReads(ctx, fetches)
		select {
		case v.read <- struct{}{}:
		default:
		}
	}
}

func (v *victim) recordReads(ctx context.Context, fetches kgo.Fetches) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if err := fetches.Err(); err != nil && ctx.Err() == nil {
		v.mu.failed = err
	}
	for _, r := range fetches.Records() {
		n, err := strconv.Atoi(string(r.Key))
		if err != nil {
			v.mu.failed = fmt.Errorf("offset %d holds an unexpected record: %.40q", r.Offset, r.Key)
			continue
		}
		v.mu.reads = append(v.mu.reads, history.Read{Number: n, Offset: r.Offset})
	}
}

// drain waits until all records are acknowledged and read, or ctx ends. check reports any that are
// missing.
func (v *victim) drain(ctx context.Context) {
	_ = v.producer.Flush(ctx) // fails only when ctx ends
	for !v.allRead() {
		select {
		case <-ctx.Done():
			return
		case <-v.read:
		}
	}
}

func (v *victim) allRead() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return len(v.mu.reads) >= len(v.mu.written)
}

// check verifies that every record was acknowledged and read exactly once, in order.
func (v *victim) check() error {
	unacked := v.producer.BufferedProduceRecords()
	v.mu.Lock()
	defer v.mu.Unlock()
	errs := []error{v.mu.refused}
	if unacked > 0 {
		errs = append(errs, fmt.Errorf("%d records were never acknowledged", unacked))
	}
	lost := history.Lost(v.mu.written, v.mu.reads)
	if lost != nil && v.mu.failed != nil {
		lost = fmt.Errorf("%w; last consumer error: %w", lost, v.mu.failed)
	}
	errs = append(errs, lost, history.Duplicate(v.mu.reads), history.OutOfOrder(v.mu.reads))
	if unacked == 0 {
		errs = append(errs, history.Phantom(v.mu.written, v.mu.reads))
	}
	return errors.Join(errs...)
}

// waits returns how long the victim's records waited for their acknowledgements.
func (v *victim) waits() []wait {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.mu.waits
}
