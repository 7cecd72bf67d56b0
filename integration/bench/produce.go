package main

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// produceCase describes the load of one idempotent producer with acks=all.
type produceCase struct {
	size       int // bytes per value
	partitions int
	codec      codec
	schedules  bool // whether the topic has scheduling and deduplication enabled
	// headers, if set, is called once per run and returns a generator of record headers.
	headers func() func() headerList
	label   string // describes the headers in the row's name
}

// plainCase is uncompressed records without headers.
func plainCase(size, partitions int) produceCase {
	return produceCase{size: size, partitions: partitions, codec: plain, schedules: true}
}

func (c produceCase) withHeaders(label string, headers func() func() headerList) produceCase {
	c.label, c.headers = label, headers
	return c
}

func (c produceCase) String() string {
	s := bytesOf(c.size) + ", "
	if c.codec != plain {
		s += c.codec.name + ", "
	}
	if !c.schedules {
		s += "schedules off, "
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
		plain, {"lz4", kgo.Lz4Compression(), kgo.CodecLz4}, {"zstd", kgo.ZstdCompression(), kgo.CodecZstd},
	}
)

// runProduce measures a producer that writes to a new topic at full speed. For records with
// headers, the CPU time excludes the indexing that remains after the last acknowledgement.
func (b *bench) runProduce(ctx context.Context, t *target, c produceCase) error {
	if t.kind == kindNATS {
		s, err := b.natsProduce(ctx, t, c)
		b.record(metricRate, s.rate(), unitRate)
		if c.headers == nil { // Otherwise the CPU time of chronos is partial, and not comparable.
			b.recordCPU(s.used, s.records)
		}
		return err
	}
	topic, err := t.newTopic(ctx, topicSpec{partitions: c.partitions, schedules: c.schedules})
	if err != nil {
		return err
	}
	return errors.Join(b.measureProduce(ctx, t, topic, c), t.dropTopic(ctx, topic))
}

// measureProduce measures from the first record to the last acknowledgement. A fixed window would
// be inaccurate, because a slow server may respond to a large request only every few seconds.
func (b *bench) measureProduce(ctx context.Context, t *target, topic string, c produceCase) error {
	flushDisk()
	p, err := b.startProducing(ctx, t, topic, c)
	if err != nil {
		return err
	}
	defer p.cl.Close()
	begun := time.Now()
	before, err := t.usage()
	err = errors.Join(err, wait(ctx, b.warmUp()+b.length()), p.finish(ctx))
	s := sample{records: p.count(), elapsed: time.Since(begun)}
	after, afterErr := t.usage()
	s.used = after.minus(before)
	b.recordThroughput(s)
	return errors.Join(err, afterErr)
}

// startProducing makes a client and lets it produce. The caller finishes it and closes the client.
func (b *bench) startProducing(
	ctx context.Context, t *target, topic string, c produceCase,
) (*producing, error) {
	cl, err := t.client(kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(c.codec.kgo),
		// Every partition gets as much as every other.
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	if err != nil {
		return nil, err
	}
	p := &producing{cl: cl, values: b.contents(c.size)}
	if c.headers != nil {
		p.headers = c.headers()
	}
	// A partition's first record opens its files, which a run of seconds must not count a thousand
	// times.
	first := &producing{cl: cl, values: p.values, headers: p.headers, limit: c.partitions}
	first.run(ctx)
	if err := first.finish(ctx); err != nil {
		cl.Close()
		return nil, err
	}
	p.start(ctx)
	return p, nil
}
