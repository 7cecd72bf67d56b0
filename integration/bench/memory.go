package main

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The bounds of resident memory, and the load under which it is measured.
const (
	loadedClients    = 100
	loadedPartitions = 100
	// loadedClientBytes is what each client holds: several full requests, so that none of them ever
	// waits for records to send.
	loadedClientBytes = 4 << 20
)

// raceFootprint measures what a new server takes: time to start, memory, and disk.
func (b *bench) runFootprint(ctx context.Context, t *target) error {
	const records = 200_000
	b.recordTime("start", t.ReadyAfter())
	if err := b.recordPeak(t, ""); err != nil {
		return err
	}
	if _, err := b.fillNew(ctx, t, filling{records: records, size: 100}); err != nil {
		return err
	}
	// An orderly stop writes what is in memory, and gives back what is reserved.
	if err := errors.Join(b.recordPeak(t, " after "+count(records)+" of 100 B"),
		t.Stop()); err != nil {
		return err
	}
	all, allErr := t.diskBytes()
	b.recordSize("all on disk then", all)
	folder := "topics"
	if t.kind == kindNATS {
		folder = "jetstream"
	} else if t.kind == kindKafka {
		folder = filepath.Join("logs", t.topicName(1)+"-0")
	}
	bytes, err := folderBytes(filepath.Join(t.dir, folder))
	b.record("log size per record", float64(bytes)/records, unitBytes)
	return errors.Join(allErr, err)
}

// runAtRest measures the memory of an empty server.
func (b *bench) runAtRest(ctx context.Context, t *target) error {
	return errors.Join(wait(ctx, b.settle()), b.recordMemory(t, ""))
}

// runManyProducers measures the memory of a server while many producers write at full speed.
func (b *bench) runManyProducers(ctx context.Context, t *target, size int) error {
	topic, err := t.newTopic(ctx, topicSpec{partitions: loadedPartitions, schedules: true})
	if err != nil {
		return err
	}
	producers := make([]*producing, loadedClients)
	for i := range producers {
		cl, err := t.client(kgo.DefaultProduceTopic(topic),
			kgo.MaxBufferedBytes(loadedClientBytes),
			kgo.ProducerBatchCompression(kgo.NoCompression()))
		if err != nil {
			return err
		}
		defer cl.Close()
		producers[i] = &producing{cl: cl, values: b.contents(size)}
		producers[i].start(ctx)
	}
	counter := func() (sum float64) {
		for _, p := range producers {
			sum += p.count()
		}
		return sum
	}
	length := max(2*time.Second, 2*b.length())
	s, err := measureNow(ctx, t.usage, length, counter)
	if err != nil {
		return err
	}
	for _, p := range producers {
		p.stop.Store(true)
	}
	for _, p := range producers {
		if err := p.finish(ctx); err != nil {
			return err
		}
	}
	b.recordThroughput(s)
	return b.recordPeak(t, "")
}
