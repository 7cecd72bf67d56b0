package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Parameters of the transaction workload. Records and partitions are per transaction.
const (
	txnProducers  = 16
	txnRecords    = 10
	txnPartitions = 3
)

// runTransactions measures the rate of committed transactions. Each producer has one open
// transaction, and waits for its records to be acknowledged before it commits.
func (b *bench) runTransactions(ctx context.Context, t *target) error {
	topic, err := t.newTopic(ctx, topicSpec{partitions: txnPartitions, schedules: true})
	if err != nil {
		return err
	}
	var committed atomic.Int64
	var stopped atomic.Bool
	var running sync.WaitGroup
	errs := make([]error, txnProducers)
	for i := range errs {
		running.Go(func() {
			errs[i] = b.transact(ctx, t, topic, fmt.Sprint("producer-", i), &stopped, &committed)
		})
	}
	s, err := b.measure(ctx, t, func() float64 { return float64(committed.Load()) })
	stopped.Store(true)
	running.Wait()
	if err := errors.Join(append(errs, err)...); err != nil {
		return err
	}
	b.recordThroughput(s)
	return t.deleteTopic(ctx, topic)
}

// transact commits transactions in a loop until stopped is set.
func (b *bench) transact(
	ctx context.Context, t *target, topic, id string, stopped *atomic.Bool, committed *atomic.Int64,
) error {
	cl, err := t.client(kgo.DefaultProduceTopic(topic), kgo.TransactionalID(id),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer cl.Close()
	value := make([]byte, scheduleBytes)
	for !stopped.Load() {
		if err := cl.BeginTransaction(); err != nil {
			return err
		}
		records := make([]*kgo.Record, txnRecords)
		for i := range records {
			records[i] = &kgo.Record{Partition: int32(i % txnPartitions), Value: value}
		}
		if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return err
		}
		if err := cl.EndTransaction(ctx, kgo.TryCommit); err != nil {
			return err
		}
		committed.Add(1)
	}
	return nil
}
