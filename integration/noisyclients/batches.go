package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const batchTopic = "batches"

// bombs returns the scenarios with small batches that decompress to a large record of zeros.
func bombs() (all []scenario) {
	for _, b := range []struct {
		codec kgo.CompressionCodecType
		name  string
		mb    int // uncompressed size that still fits the topic's batch limit with this codec
	}{
		{kgo.CodecGzip, "gzip", 60},
		{kgo.CodecSnappy, "snappy", 16},
		{kgo.CodecLz4, "lz4", 60},
		{kgo.CodecZstd, "zstd", 60},
	} {
		all = append(all, scenario{
			name: "bomb-" + b.name, clients: 8, strict: b.mb == 60,
			about: fmt.Sprintf(
				"eight clients repeatedly write batches of %d MB of zeros, compressed with %s",
				b.mb, b.name),
			setup: func(ctx context.Context, c *noisyClients) (clientFunc, error) {
				bomb := harness.PlainBatch(time.Now().UnixMilli(), kmsg.Record{Value: make([]byte, b.mb<<20)})
				bomb.Codec = b.codec
				raw, err := bomb.Encode()
				if err != nil {
					return nil, err
				}
				s, err := c.dialKafka(ctx)
				if err != nil {
					return nil, err
				}
				return c.write(batchTopic, raw), create(s, batchTopic, 1)
			},
		})
	}
	return all
}

// write returns a client that repeatedly produces raw, which must be within the size limits.
func (c *noisyClients) write(topic string, raw []byte) clientFunc {
	return func(ctx context.Context, _ int) error {
		for ; ctx.Err() == nil; pause(ctx, reconnectBackoff) {
			s, err := c.dialKafka(ctx)
			for err == nil {
				var code int16
				if code, err = produce(s, topic, raw); err != nil {
					break
				}
				switch code {
				case 0:
					c.count("batches accepted")
				case kerr.MessageTooLarge.Code:
					return fmt.Errorf("a valid batch was refused: %w", kerr.MessageTooLarge)
				default:
					c.count("batches refused")
				}
			}
		}
		return nil
	}
}

// brokenBatches returns the scenario with malformed batches.
func brokenBatches() scenario {
	return scenario{
		name: "broken-batches", clients: 2,
		about: "two clients write batches with invalid counts, lengths, checksums, codecs and headers",
		setup: func(ctx context.Context, c *noisyClients) (clientFunc, error) {
			s, err := c.dialKafka(ctx)
			if err != nil {
				return nil, err
			}
			good, err := plain([]byte("good"))
			if err != nil {
				return nil, err
			}
			bad, err := invalidBatches(good)
			if err != nil {
				return nil, err
			}
			return func(ctx context.Context, i int) error {
				return c.writeBroken(ctx, fmt.Sprintf("%s-%d", batchTopic, i), good, bad)
			}, create(s, batchTopic, 1)
		},
	}
}

// writeBroken checks that every bad batch is rejected and uses no offset.
func (c *noisyClients) writeBroken(
	ctx context.Context, topic string, good []byte, bad map[string][]byte,
) error {
	s, err := c.dialKafka(ctx)
	if err != nil {
		return err
	}
	if err := create(s, topic, 1); err != nil {
		return err
	}
	for offset := int64(0); ctx.Err() == nil; offset++ {
		for name, raw := range bad {
			code, err := produce(s, topic, raw)
			if err != nil {
				return fmt.Errorf("a batch with %s: %w", name, err)
			}
			if code == 0 {
				return fmt.Errorf("a batch with %s was accepted", name)
			}
			c.count("batches refused")
		}
		resp, err := s.Do(produceRequest(topic, good))
		if err != nil {
			return err
		}
		p := resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		if p.ErrorCode != 0 || p.BaseOffset != offset {
			return fmt.Errorf("a good batch between bad ones got code %d and offset %d, want 0 and %d",
				p.ErrorCode, p.BaseOffset, offset)
		}
	}
	return nil
}

// Byte positions in a batch.
const (
	lengthAt     = 8
	magicAt      = 16
	checksumAt   = 17
	attributesAt = 21
	lastDeltaAt  = 23
	countAt      = 57
	recordsAt    = 61
)

// invalidBatches returns batches that the server must reject, keyed by their defect.
func invalidBatches(good []byte) (map[string][]byte, error) {
	bad := map[string][]byte{}
	mutate := func(what string, change func(raw []byte)) {
		raw := append([]byte(nil), good...)
		change(raw)
		harness.Seal(raw)
		bad[what] = raw
	}
	put := binary.BigEndian.PutUint32
	mutate("a length beyond its end", func(b []byte) { put(b[lengthAt:], 1<<30) })
	mutate("a negative length", func(b []byte) { put(b[lengthAt:], 1<<31) })
	mutate("magic 9", func(b []byte) { b[magicAt] = 9 })
	mutate("codec 7", func(b []byte) { b[attributesAt+1] |= 7 })
	mutate("2^31-1 records", func(b []byte) { put(b[countAt:], 1<<31-1) })
	mutate("no records", func(b []byte) { put(b[countAt:], 0) })
	mutate("headers that are not there", func(b []byte) { b[len(b)-1] = 0x7e })
	mutate("a wrong last offset", func(b []byte) { put(b[lastDeltaAt:], 1<<31-1) })
	mutate("a wrong record length", func(b []byte) { b[recordsAt] = 0x7f })
	mutate("invalid gzip data", func(b []byte) { b[attributesAt+1] |= byte(kgo.CodecGzip) })
	mutate("invalid zstd data", func(b []byte) { b[attributesAt+1] |= byte(kgo.CodecZstd) })
	sum := append([]byte(nil), good...)
	sum[checksumAt]++
	bad["a wrong checksum"] = sum
	bad["a second batch appended"] = append(append([]byte(nil), good...), good...)
	cron := strings.Repeat("1,", 30_000) + "1 * * * *"
	for what, headers := range map[string][]string{
		"a cron expression of 60 kB": {"chronos-schedule-cron", cron},
		"an invalid delay":           {"chronos-schedule-delay", "\x1b[2J\x00"},
	} {
		b := harness.PlainBatch(time.Now().UnixMilli(), harness.Record("odd", headers...))
		raw, err := b.Encode()
		if err != nil {
			return nil, err
		}
		bad[what] = raw
	}
	return bad, nil
}

// plain returns a batch of one record.
func plain(value []byte) ([]byte, error) {
	return harness.PlainBatch(time.Now().UnixMilli(), kmsg.Record{Value: value}).Encode()
}

func produceRequest(topic string, raw []byte) *kmsg.ProduceRequest {
	r := harness.ProduceRequest(topic, raw, 10*time.Second)
	r.Version = 8
	return r
}

// produce writes a batch to partition 0 and returns the error code of the response.
func produce(s *harness.Conn, topic string, raw []byte) (int16, error) {
	resp, err := s.Do(produceRequest(topic, raw))
	if err != nil {
		return 0, err
	}
	return resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode, nil
}

// createRequest returns a request that creates topics with the given partition count.
func createRequest(partitions int32, topics ...string) *kmsg.CreateTopicsRequest {
	r := kmsg.NewPtrCreateTopicsRequest()
	r.Version, r.TimeoutMillis = 2, 60_000
	for _, name := range topics {
		t := kmsg.NewCreateTopicsRequestTopic()
		t.Topic, t.NumPartitions, t.ReplicationFactor = name, partitions, 1
		r.Topics = append(r.Topics, t)
	}
	return r
}

// create creates one topic.
func create(s *harness.Conn, topic string, partitions int32) error {
	resp, err := s.Do(createRequest(partitions, topic))
	if err != nil {
		return err
	}
	err = kerr.ErrorForCode(resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode)
	if err != nil {
		return fmt.Errorf("create topic %s: %w", topic, err)
	}
	return nil
}
