package main

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
)

// produceCase describes the load of one idempotent producer with acks=all.
type produceCase struct {
	size       int // bytes per value
	partitions int
	codec      codec
	// headers, if set, is called once per run and returns a generator of record headers.
	headers func() func() headerList
	label   string // describes the headers in the row's name
}

// plainCase is uncompressed records without headers.
func plainCase(size, partitions int) produceCase {
	return produceCase{size: size, partitions: partitions, codec: plain}
}

func (c produceCase) withHeaders(label string, headers func() func() headerList) produceCase {
	c.label, c.headers = label, headers
	return c
}

func (c produceCase) String() string {
	s := formatBytes(c.size) + ", "
	if c.codec != plain {
		s += c.codec.name + ", "
	}
	if c.label != "" {
		s += c.label + ", "
	}
	return s + partitionCount(c.partitions)
}

type codec struct {
	name string
	kgo  kgo.CompressionCodec
	id   kgo.CompressionCodecType
}

var (
	plain       = codec{"plain", kgo.NoCompression(), kgo.CodecNone}
	benchCodecs = []codec{
		plain, {
			"lz4", kgo.Lz4Compression(), kgo.CodecLz4,
		}, {"zstd", kgo.ZstdCompression(), kgo.CodecZstd},
	}
)

// runProduce measures a producer that writes to a new topic at full speed. For records with
// headers, the CPU time excludes the indexing that remains after the last acknowledgement.
func (b *bench) runProduce(ctx context.Context, t *target, c produceCase) error {
	topic, err := t.newTopic(ctx, topicSpec{partitions: c.partitions, schedules: true})
	if err != nil {
		return err
	}
	return errors.Join(b.measureProduce(ctx, t, topic, c), t.deleteTopic(ctx, topic))
}

// measureProduce measures from the first record to the last acknowledgement. A fixed window would
// be inaccurate, because a slow server may respond to a large request only every few seconds.
func (b *bench) measureProduce(ctx context.Context, t *target, topic string, c produceCase) error {
	flushDisk()
	p, err := b.startProducing(ctx, t, topic, c)
	if err != nil {
		return err
	}
	defer p.Client.Close()
	began := time.Now()
	before, err := t.usage()
	err = errors.Join(err, wait(ctx, b.length()), p.Finish(ctx))
	s := sample{records: float64(p.Acked()), elapsed: time.Since(began)}
	after, afterErr := t.usage()
	s.used = after.minus(before)
	b.recordThroughput(s)
	return errors.Join(err, afterErr)
}

// startProducing starts a producer with a new client. The caller calls Finish and closes the
// client.
func (b *bench) startProducing(
	ctx context.Context, t *target, topic string, c produceCase,
) (*load.Producer, error) {
	cl, err := t.client(kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(c.codec.kgo),
		// Spread the records evenly over the partitions.
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	if err != nil {
		return nil, err
	}
	p := &load.Producer{Client: cl, Values: b.contents(c.size)}
	if c.headers != nil {
		p.Headers = c.headers()
	}
	// Write to each partition before the measurement. The first record opens the partition's files,
	// which would dominate a short run with many partitions.
	first := &load.Producer{Client: cl, Values: p.Values, Headers: p.Headers, Limit: c.partitions}
	first.Run(ctx)
	if err := first.Finish(ctx); err != nil {
		cl.Close()
		return nil, err
	}
	p.Start(ctx)
	return p, nil
}
