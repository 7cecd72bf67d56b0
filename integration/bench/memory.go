package main

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
)

// Parameters of runManyProducers.
const (
	loadedClients    = 100
	loadedPartitions = 100
	// loadedClientBytes is the buffer size of each client. It holds several full requests, so that the
	// client always has records to send.
	loadedClientBytes = 4 << 20
)

// runFootprint measures the start-up time, memory and disk usage of a new server.
func (b *bench) runFootprint(ctx context.Context, t *target) error {
	const records = 200_000
	b.recordTime("start", t.ReadyAfter())
	if err := b.recordPeak(t, ""); err != nil {
		return err
	}
	if _, err := b.fillNew(ctx, t, fillSpec{records: records, size: 100}); err != nil {
		return err
	}
	// A clean shutdown flushes buffered data and releases preallocated space.
	if err := errors.Join(b.recordPeak(t, " after "+formatCount(records)+" of 100 B"),
		t.Stop()); err != nil {
		return err
	}
	all, allErr := t.diskBytes()
	b.recordSize(metricDisk, all)
	dir := "topics"
	if t.kind == kindKafka {
		dir = filepath.Join("logs", t.topicName(1)+"-0")
	}
	bytes, err := dirBytes(filepath.Join(t.dir, dir))
	b.record("log size per record", float64(bytes)/records, unitBytes)
	return errors.Join(allErr, err)
}

// runAtRest measures the memory of an empty server.
func (b *bench) runAtRest(ctx context.Context, t *target) error {
	return errors.Join(wait(ctx, b.settleTime()), b.recordMemory(t, ""))
}

// runManyProducers measures the memory of a server while many producers write at full speed.
func (b *bench) runManyProducers(ctx context.Context, t *target, size int) error {
	topic, err := t.newTopic(ctx, topicSpec{partitions: loadedPartitions, schedules: true})
	if err != nil {
		return err
	}
	before, err := t.usage()
	if err != nil {
		return err
	}
	producers := make([]*load.Producer, loadedClients)
	for i := range producers {
		cl, err := t.client(kgo.DefaultProduceTopic(topic),
			kgo.MaxBufferedBytes(loadedClientBytes),
			kgo.ProducerBatchCompression(kgo.NoCompression()))
		if err != nil {
			return err
		}
		defer cl.Close()
		producers[i] = &load.Producer{Client: cl, Values: b.contents(size)}
		producers[i].Start(ctx)
	}
	if err := wait(ctx, max(2*time.Second, 2*b.length())); err != nil {
		return err
	}
	for _, p := range producers {
		p.Stop()
	}
	// Count up to the last acknowledgement. With so many clients, the first can take seconds.
	var records float64
	for _, p := range producers {
		if err := p.Finish(ctx); err != nil {
			return err
		}
		records += float64(p.Acked())
	}
	after, err := t.usage()
	used := after.minus(before)
	b.recordThroughput(sample{records: records, elapsed: used.wall, used: used})
	return errors.Join(err, b.recordPeak(t, ""))
}
