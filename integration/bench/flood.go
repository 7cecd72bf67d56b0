package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// The defaults of the Java client.
const (
	smallBatchBytes    = 16 << 10
	javaRequestBytes   = 1 << 20
	javaInFlight       = 5
	javaFetchBytes     = 50 << 20
	javaPartitionBytes = 1 << 20
)

// Positions in the header of a record batch.
const (
	batchLengthAt, batchLastDeltaAt       = 8, 23
	batchFirstTimeAt, batchMaxTimeAt      = 27, 35
	batchSequenceAt, batchHeaderBytes     = 53, 61
	batchLengthFrom, recordOverheadAtMost = 12, 10
)

// floodCase describes producers of records of liveBytes. Each client connects to every leader.
type floodCase struct{ partitions, clients, batchBytes int }

// backlogCase fills a topic for the rows that measure something else.
var backlogCase = floodCase{100, 16, smallBatchBytes}

// flood sends the requests of idempotent Java producers that always have full batches. It changes
// only the header of a prepared batch, because a client library would need a CPU of its own.
type flood struct {
	topic string
	conns []*floodConn
	acked atomic.Int64 // records, including the first one of each partition
}

// floodConn is one producer's connection to one leader.
type floodConn struct {
	*wire
	request    *kmsg.ProduceRequest // owns a batch for each of its places
	records    int32                // in each batch
	partitions []int32              // of this leader
	turn       int                  // the number of batches sent, plus a starting position
	sequences  map[int32]int32      // the next one of each partition
}

// newFlood creates a topic and its files, and connects to its leaders. The caller calls close.
func (b *bench) newFlood(
	ctx context.Context, t *target, c floodCase, configs map[string]*string,
) (*flood, error) {
	topic, err := t.newTopic(ctx,
		topicSpec{partitions: c.partitions, schedules: true, configs: configs})
	if err != nil {
		return nil, err
	}
	first := fillSpec{records: c.partitions, size: liveBytes, evenly: true}
	if err := b.fill(ctx, t, topic, first); err != nil {
		return nil, err
	}
	m, err := harness.Metadata(t.addr, topic)
	if err != nil {
		return nil, err
	}
	led := map[int32][]int32{}
	for _, p := range m.Topics[0].Partitions {
		led[p.Leader] = append(led[p.Leader], p.Partition)
	}
	records := make([]kmsg.Record, (c.batchBytes-batchHeaderBytes)/(liveBytes+recordOverheadAtMost))
	for i, values := 0, b.contents(liveBytes); i < len(records); i++ {
		records[i].Value = values[i%len(values)]
	}
	f := &flood{topic: topic}
	f.acked.Store(int64(c.partitions))
	for node, partitions := range led {
		slices.Sort(partitions)
		for i := range c.clients {
			conn := &floodConn{partitions: partitions, turn: i * len(partitions) / c.clients}
			if err := conn.open(ctx, t.nodes()[node-1].addr, topic, records); err != nil {
				f.close()
				return nil, fmt.Errorf("start a producer: %w", err)
			}
			f.conns = append(f.conns, conn)
		}
	}
	return f, nil
}

func (f *flood) close() {
	for _, c := range f.conns {
		_ = c.Close() // No request is in flight, or the run has failed already.
	}
}

// open gets a producer ID, prepares the request and connects.
func (c *floodConn) open(ctx context.Context, addr, topic string, records []kmsg.Record) error {
	batch := harness.Batch{Records: records}
	err := harness.Eventually(stableTimeout, func() error {
		id, err := harness.RoundTrip[*kmsg.InitProducerIDResponse](addr,
			kmsg.NewPtrInitProducerIDRequest(), wireTimeout)
		if err != nil {
			return err
		}
		batch.ProducerID, batch.Epoch = id.ProducerID, id.ProducerEpoch
		return kerr.ErrorForCode(id.ErrorCode)
	})
	raw, encodeErr := batch.Encode()
	if err = errors.Join(err, encodeErr); err != nil {
		return err
	}
	c.records, c.sequences = int32(len(records)), map[int32]int32{}
	c.request = harness.ProduceRequest(topic, raw, wireTimeout)
	places := make([]kmsg.ProduceRequestTopicPartition,
		min(len(c.partitions), javaRequestBytes/len(raw)))
	for i := range places {
		places[i].Records = slices.Clone(raw)
	}
	c.request.Topics[0].Partitions = places
	c.wire, err = dialWire(ctx, addr)
	return err
}

// run produces until the time is over or the values reach bytesMax. It waits for all
// acknowledgements, and returns the bytes of the values.
func (f *flood) run(ctx context.Context, length time.Duration, bytesMax int64) (int64, error) {
	var sent atomic.Int64
	before, end := f.acked.Load(), time.Now().Add(length)
	all, ctx := errgroup.WithContext(ctx)
	for _, c := range f.conns {
		// The goroutine ends with the load or with ctx, and all.Wait waits for it.
		all.Go(func() (err error) {
			records := int64(c.records) * int64(len(c.request.Topics[0].Partitions))
			for size, inFlight := records*liveBytes, 0; err == nil; err = cmp.Or(err, ctx.Err()) {
				switch {
				case inFlight < javaInFlight && time.Now().Before(end) && sent.Add(size)-size < bytesMax:
					inFlight++
					err = c.send(c.next(time.Now()))
				case inFlight == 0:
					return nil
				default:
					inFlight--
					err = c.awaitAck()
					f.acked.Add(records)
				}
			}
			return err
		})
	}
	err := all.Wait()
	return (f.acked.Load() - before) * liveBytes, err
}

// next returns a request with one batch for each of the partitions whose turn it is.
func (c *floodConn) next(now time.Time) *kmsg.ProduceRequest {
	places := c.request.Topics[0].Partitions
	for i := range places {
		p, raw := c.partitions[c.turn%len(c.partitions)], places[i].Records
		binary.BigEndian.PutUint64(raw[batchFirstTimeAt:], uint64(now.UnixMilli()))
		binary.BigEndian.PutUint64(raw[batchMaxTimeAt:], uint64(now.UnixMilli()))
		binary.BigEndian.PutUint32(raw[batchSequenceAt:], uint32(c.sequences[p]))
		harness.Seal(raw)
		places[i].Partition = p
		c.sequences[p] += c.records
		c.turn++
	}
	return c.request
}

func (c *floodConn) awaitAck() error {
	resp := kmsg.ProduceResponse{Version: c.request.Version}
	if err := c.receive(&resp); err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return fmt.Errorf("produce to partition %d: %w", p.Partition, err)
			}
		}
	}
	return nil
}

// newBacklog writes values of the given total size at full speed, and returns the closed flood.
func (b *bench) newBacklog(ctx context.Context, t *target, bytes int64) (*flood, error) {
	f, err := b.newFlood(ctx, t, backlogCase, nil)
	if err != nil {
		return nil, err
	}
	defer f.close()
	_, err = f.run(ctx, time.Hour, bytes)
	return f, err
}
