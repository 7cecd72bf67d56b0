package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"
)

// distinctValues is the number of values that a producer cycles through. It is large enough that
// compression does not benefit from immediate repeats.
const distinctValues = 1024

type headerList = []kgo.RecordHeader

// producer sends records from one goroutine, as fast as the client accepts them.
type producer struct {
	cl      *kgo.Client
	values  [][]byte
	headers func() headerList
	topic   atomic.Pointer[string] // nil means the client's default topic
	limit   int                    // total records; 0 means until stopped
	stop    atomic.Bool
	done    sync.WaitGroup
	acked   atomic.Int64
	failed  atomic.Pointer[error]
}

// start runs the producer in a goroutine, which finish stops and waits for.
func (p *producer) start(ctx context.Context) { p.done.Go(func() { p.run(ctx) }) }

// finish stops producing and waits for the last acknowledgement.
func (p *producer) finish(ctx context.Context) error {
	p.stop.Store(true)
	p.done.Wait()
	if err := p.cl.Flush(ctx); err != nil {
		return err
	}
	if failed := p.failed.Load(); failed != nil {
		return *failed
	}
	return nil
}

func (p *producer) run(ctx context.Context) {
	promise := func(_ *kgo.Record, err error) {
		if err != nil {
			p.failed.CompareAndSwap(nil, &err)
			return
		}
		p.acked.Add(1)
	}
	// Allocate records in slabs to keep the client's overhead low.
	const slabRecords = 512
	var slab []kgo.Record
	for i := 0; (p.limit == 0 || i < p.limit) && !p.stop.Load() && ctx.Err() == nil; i++ {
		if len(slab) == 0 {
			slab = make([]kgo.Record, slabRecords)
		}
		r := &slab[0]
		slab = slab[1:]
		r.Value = p.values[i%len(p.values)]
		if topic := p.topic.Load(); topic != nil {
			r.Topic = *topic
		}
		if p.headers != nil {
			r.Headers = p.headers()
		}
		p.cl.Produce(ctx, r, promise)
	}
}

// count returns the number of acknowledged records.
func (p *producer) count() float64 { return float64(p.acked.Load()) }

// fillSpec describes the records to write to a topic.
type fillSpec struct {
	records int
	size    int
	headers func() headerList
	evenly  bool // use round-robin partitioning
}

// fill writes a number of records and waits for all acknowledgements.
func (b *bench) fill(ctx context.Context, t *target, topic string, f fillSpec) error {
	opts := []kgo.Opt{
		kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression()),
	}
	if f.evenly {
		opts = append(opts, kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	}
	cl, err := t.client(opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	p := &producer{cl: cl, values: b.contents(f.size), headers: f.headers, limit: f.records}
	p.run(ctx)
	if err := p.finish(ctx); err != nil {
		return fmt.Errorf("fill %s: %w", topic, err)
	}
	if n := int(p.acked.Load()); n != f.records {
		return fmt.Errorf("fill %s: %d of %d acknowledged", topic, n, f.records)
	}
	return nil
}

// contents returns values of the given size that resemble small JSON documents. They compress to
// about a third.
func (b *bench) contents(size int) [][]byte {
	if b.values[size] == nil {
		rng := rand.New(rand.NewPCG(1, uint64(size)))
		for range distinctValues {
			b.values[size] = append(b.values[size], []byte(content(rng, size)))
		}
	}
	return b.values[size]
}

func content(rng *rand.Rand, size int) string {
	names := []string{"order", "customer", "amount", "currency", "created", "status", "region"}
	var s strings.Builder
	s.WriteByte('{')
	for s.Len() < size {
		fmt.Fprintf(&s, "%q:%d,", names[rng.IntN(len(names))], rng.IntN(100_000_000))
	}
	return s.String()[:size-1] + "}"
}

// fillNew creates a topic with one partition, fills it and returns its name. On NATS it fills a
// new stream, with scheduled messages if f has headers.
func (b *bench) fillNew(ctx context.Context, t *target, f fillSpec) (string, error) {
	if t.kind == kindNATS {
		_, err := b.callNATS(ctx, t, &natsAccepted{}, "fill", "-size", strconv.Itoa(f.size),
			"-records", strconv.Itoa(f.records), "-plain="+strconv.FormatBool(f.headers == nil))
		return "", err
	}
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
	one := &producer{values: b.contents(hotBytes), limit: partitions}
	return topic, fillEvenly(ctx, t, topic, one)
}

// roundRobinClient returns a client that produces uncompressed records to all partitions in turn.
func roundRobinClient(t *target, topic string, opts ...kgo.Opt) (*kgo.Client, error) {
	return t.client(append([]kgo.Opt{
		kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
	}, opts...)...)
}

// fillEvenly runs p, which must have a limit, with a round-robin client.
func fillEvenly(ctx context.Context, t *target, topic string, p *producer) (err error) {
	if p.cl, err = roundRobinClient(t, topic); err != nil {
		return err
	}
	defer p.cl.Close()
	p.run(ctx)
	if err := errors.Join(p.finish(ctx), ctx.Err()); err != nil {
		return fmt.Errorf("fill %s: %w", topic, err)
	}
	return nil
}
