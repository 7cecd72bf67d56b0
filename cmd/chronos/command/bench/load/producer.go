package load

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Client limits. The client buffers enough for several full requests.
const (
	bufferedBytes = 64 << 20
	BatchBytes    = 1_000_000
	// RequestBytes limits the size of a request, so that several are in flight even with many
	// partitions.
	RequestBytes = 16 << 20
)

// ClientOptions returns the options of a client that is not the bottleneck of a measurement.
func ClientOptions() []kgo.Opt {
	return []kgo.Opt{
		kgo.ProducerBatchMaxBytes(BatchBytes),
		kgo.ProducerLinger(0),
		kgo.MaxBufferedBytes(bufferedBytes),
		kgo.BrokerMaxWriteBytes(RequestBytes),
		kgo.MaxBufferedRecords(1 << 20), // high enough that the byte limit applies
		kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.FetchMaxBytes(64 << 20),
		kgo.FetchMaxPartitionBytes(8 << 20),
	}
}

// RoundRobin returns the options of a client that produces uncompressed records to all partitions
// of a topic in turn.
func RoundRobin(topic string) []kgo.Opt {
	return []kgo.Opt{
		kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
	}
}

// Producer sends records from one goroutine, as fast as the client accepts them.
type Producer struct {
	Client  *kgo.Client
	Values  [][]byte                  // used in turn
	Headers func() []kgo.RecordHeader // optional; called once for each record
	Limit   int                       // total records; 0 means until stopped
	// Prepare, if set, is called before record i is sent. It may block to limit the rate.
	Prepare func(i int, r *kgo.Record)
	// Observe, if set, receives each record when it is acknowledged or has failed. The calls do not
	// overlap.
	Observe func(r *kgo.Record, err error)

	stop   atomic.Bool
	done   sync.WaitGroup
	acked  atomic.Int64
	failed atomic.Pointer[error]
}

// Start calls Run in a goroutine, which Finish stops and waits for.
func (p *Producer) Start(ctx context.Context) { p.done.Go(func() { p.Run(ctx) }) }

// Stop makes Run return before its next record.
func (p *Producer) Stop() { p.stop.Store(true) }

// Acked returns the number of acknowledged records.
func (p *Producer) Acked() int64 { return p.acked.Load() }

// Finish stops producing and waits for the last acknowledgement. It returns the error of the first
// record that failed.
func (p *Producer) Finish(ctx context.Context) error {
	p.Stop()
	p.done.Wait()
	if err := p.Client.Flush(ctx); err != nil {
		return err
	}
	if failed := p.failed.Load(); failed != nil {
		return *failed
	}
	return nil
}

// Run produces until it reaches the limit, Stop is called or ctx ends. It does not wait for
// acknowledgements.
func (p *Producer) Run(ctx context.Context) {
	promise := func(r *kgo.Record, err error) {
		if p.Observe != nil {
			p.Observe(r, err)
		}
		if err != nil {
			p.failed.CompareAndSwap(nil, &err)
			return
		}
		p.acked.Add(1)
	}
	// Allocate records in slabs to keep the client's overhead low.
	const slabRecords = 512
	var slab []kgo.Record
	for i := 0; (p.Limit == 0 || i < p.Limit) && !p.stop.Load() && ctx.Err() == nil; i++ {
		if len(slab) == 0 {
			slab = make([]kgo.Record, slabRecords)
		}
		r := &slab[0]
		slab = slab[1:]
		r.Value = p.Values[i%len(p.Values)]
		if p.Headers != nil {
			r.Headers = p.Headers()
		}
		if p.Prepare != nil {
			p.Prepare(i, r)
		}
		p.Client.Produce(ctx, r, promise)
	}
}
