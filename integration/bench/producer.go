package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
)

type headerList = []kgo.RecordHeader

// fillSpec describes the records to write to a topic.
type fillSpec struct {
	records int
	size    int
	headers func() headerList
	evenly  bool // use round-robin partitioning
	codec   kgo.CompressionCodec
	byKey   bool // partition by the key that assign sets
	// assign, if set, chooses the partition and the key of record i.
	assign func(i int, r *kgo.Record)
}

// fill writes a number of records and waits for all acknowledgements.
func (b *bench) fill(ctx context.Context, t *target, topic string, f fillSpec) error {
	opts := []kgo.Opt{
		kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(f.codec),
	}
	if f.assign != nil && !f.byKey {
		opts = append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	} else if f.evenly {
		opts = append(opts, kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	}
	cl, err := t.client(opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	p := &load.Producer{
		Client: cl, Values: b.contents(f.size), Headers: f.headers, Limit: f.records, Prepare: f.assign,
	}
	p.Run(ctx)
	if err := p.Finish(ctx); err != nil {
		return fmt.Errorf("fill %s: %w", topic, err)
	}
	if n := int(p.Acked()); n != f.records {
		return fmt.Errorf("fill %s: %d of %d acknowledged", topic, n, f.records)
	}
	return nil
}

// contents returns the values of the given size, which it generates only once.
func (b *bench) contents(size int) [][]byte {
	if b.values[size] == nil {
		b.values[size] = load.Values(size, load.DistinctValues)
	}
	return b.values[size]
}

// fillNew creates a topic with one partition, fills it and returns its name.
func (b *bench) fillNew(ctx context.Context, t *target, f fillSpec) (string, error) {
	topic, err := t.newTopic(ctx, topicSpec{partitions: 1, schedules: true})
	if err != nil {
		return "", err
	}
	return topic, b.fill(ctx, t, topic, f)
}

// newWarmTopic creates a topic and writes one record to each partition, so that all files exist.
func (b *bench) newWarmTopic(ctx context.Context, t *target, partitions int) (string, error) {
	topic, err := t.newTopic(ctx, topicSpec{partitions: partitions, schedules: true})
	if err != nil {
		return "", err
	}
	one := &load.Producer{Values: b.contents(hotBytes), Limit: partitions}
	return topic, fillEvenly(ctx, t, topic, one)
}

// roundRobinClient returns a client that produces uncompressed records to all partitions in turn.
func roundRobinClient(t *target, topic string, opts ...kgo.Opt) (*kgo.Client, error) {
	return t.client(append(load.RoundRobin(topic), opts...)...)
}

// fillEvenly runs p, which must have a limit, with a round-robin client.
func fillEvenly(ctx context.Context, t *target, topic string, p *load.Producer) (err error) {
	p.Client, err = roundRobinClient(t, topic)
	if err != nil {
		return err
	}
	defer p.Client.Close()
	p.Run(ctx)
	if err := errors.Join(p.Finish(ctx), ctx.Err()); err != nil {
		return fmt.Errorf("fill %s: %w", topic, err)
	}
	return nil
}
