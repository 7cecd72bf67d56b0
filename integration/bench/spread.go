package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// spreadRecords is the number of records in each batch.
const spreadRecords = 1000

// spreadInFlight is the maximum number of produce requests in flight.
const spreadInFlight = 5

// runSpread measures the delivery of batches whose records have widely spread due times. Each
// millisecond needs one record from each of many batches, so a server without a cache would
// decompress every batch a thousand times.
func (b *bench) runSpread(ctx context.Context, t *target, codec kgo.CompressionCodecType) error {
	l := dueLoad{records: b.schedules.batches * spreadRecords, length: b.schedules.spread}
	l.lead = leadFor(l.records, burstAcceptMin)
	var readBefore int64
	late, err := retryOverrun(l, func(l dueLoad) (latencyStats, error) {
		return measureLateness(ctx, t, l, func(topic string, first int64) (err error) {
			if err = b.produceSpread(t.addr, topic, codec, l, first); err == nil {
				readBefore, err = harness.Read(t.Pid())
			}
			return err
		})
	})
	read, readErr := harness.Read(t.Pid())
	b.record(metricRate, late.rate(), unitRate)
	b.recordLatency(late)
	b.recordCPU(late.used, float64(late.records))
	b.recordSize("read during delivery", read-readBefore)
	return errors.Join(err, readErr)
}

// produceSpread encodes and sends the batches itself, because a client library would choose its own
// batch boundaries.
func (b *bench) produceSpread(
	addr, topic string, codec kgo.CompressionCodecType, l dueLoad, first int64,
) error {
	c, err := harness.Dial(addr)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }() // No response is outstanding unless the run failed.
	values := b.contents(scheduleBytes)
	inFlight := 0
	for i := range l.records / spreadRecords {
		records := make([]kmsg.Record, spreadRecords)
		for j := range records {
			// Interleave the due times of the batches, so that records become due at a steady rate.
			rank := int64(j*b.schedules.batches + i)
			due := first + rank*l.length.Milliseconds()/int64(l.records)
			records[j] = harness.Record(string(values[(i*spreadRecords+j)%len(values)]),
				headerTs, strconv.FormatInt(due, 10))
		}
		batch := harness.PlainBatch(time.Now().UnixMilli(), records...)
		batch.Codec = codec
		raw, err := batch.Encode()
		if err != nil {
			return err
		}
		if err := c.Send(harness.ProduceRequest(topic, raw, 30*time.Second)); err != nil {
			return err
		}
		inFlight++
		if inFlight < spreadInFlight {
			continue
		}
		if err := receiveProduced(c); err != nil {
			return err
		}
		inFlight--
	}
	for range inFlight {
		if err := receiveProduced(c); err != nil {
			return err
		}
	}
	return nil
}

func receiveProduced(c *harness.Conn) error {
	resp, err := c.Receive()
	if err != nil {
		return err
	}
	for _, t := range resp.(*kmsg.ProduceResponse).Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				return fmt.Errorf("produce a batch: error %d", p.ErrorCode)
			}
		}
	}
	return nil
}
