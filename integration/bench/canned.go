package main

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	// cannedPrefix starts the names of the topics that can be fetched from the drop server. The value
	// size follows the prefix.
	cannedPrefix = "canned-"
	// cannedBatchBytes is the approximate size of a canned batch. It matches the producers' batches.
	cannedBatchBytes = load.BatchBytes
	// cannedEnd is the high watermark of every canned topic. No consumer reaches it.
	cannedEnd = int64(1) << 40
	// baseOffsetBytes is the size of the base offset, the only field that differs between batches.
	baseOffsetBytes = 8
)

// cannedTopic returns the drop server's topic with values of the given size.
func cannedTopic(size int) string { return cannedPrefix + strconv.Itoa(size) }

// canned caches the batches that the drop server sends to consumers, one per value size. All
// connections share these bytes; only the base offset is encoded for each response.
type canned struct {
	mu struct {
		sync.Mutex
		batches map[int]cannedBatch
	}
}

type cannedBatch struct {
	raw     []byte
	records int64
}

// batchFor returns the batch for a topic, and builds it on first use.
func (c *canned) batchFor(topic string) (cannedBatch, error) {
	size, err := strconv.Atoi(strings.TrimPrefix(topic, cannedPrefix))
	if err != nil || size < 1 || size > cannedBatchBytes {
		return cannedBatch{}, fmt.Errorf("topic name %q does not end in a valid value size", topic)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if b, ok := c.mu.batches[size]; ok {
		return b, nil
	}
	records := make([]kmsg.Record, max(1, cannedBatchBytes/(size+10)))
	for i := range records {
		records[i] = harness.Record(strings.Repeat("x", size))
	}
	raw, err := harness.PlainBatch(0, records...).Encode()
	if err != nil {
		return cannedBatch{}, fmt.Errorf("encode a batch: %w", err)
	}
	if c.mu.batches == nil {
		c.mu.batches = map[int]cannedBatch{}
	}
	b := cannedBatch{raw: raw, records: int64(len(records))}
	c.mu.batches[size] = b
	return b, nil
}

// fetch responds to a single-partition fetch with as many batches as fit its size limits.
func (c *canned) fetch(a *dropResponse, req *kmsg.FetchRequest) (kmsg.Response, error) {
	if len(req.Topics) != 1 || len(req.Topics[0].Partitions) != 1 {
		return nil, fmt.Errorf(
			"fetch of %d topics: the drop server supports only one partition per fetch",
			len(req.Topics))
	}
	rt := &req.Topics[0]
	rp := &rt.Partitions[0]
	b, err := c.batchFor(rt.Topic)
	if err != nil {
		return nil, err
	}
	p := kmsg.NewFetchResponseTopicPartition()
	p.Partition, p.HighWatermark, p.LastStableOffset = rp.Partition, cannedEnd, cannedEnd
	p.LogStartOffset, p.PreferredReadReplica = 0, -1
	at := rp.FetchOffset
	for range max(1, int(min(rp.PartitionMaxBytes, req.MaxBytes))/len(b.raw)) {
		a.records = append(a.records, binary.BigEndian.AppendUint64(nil, uint64(at)),
			b.raw[baseOffsetBytes:])
		at += b.records
	}
	t := kmsg.NewFetchResponseTopic()
	t.Topic = rt.Topic
	t.Partitions = append(t.Partitions, p)
	resp := kmsg.NewPtrFetchResponse()
	resp.Topics = append(resp.Topics, t)
	return resp, nil
}

// listStart responds to ListOffsets with offset 0 for every partition.
func listStart(req *kmsg.ListOffsetsRequest) kmsg.Response {
	resp := kmsg.NewPtrListOffsetsResponse()
	for _, rt := range req.Topics {
		t := kmsg.NewListOffsetsResponseTopic()
		t.Topic = rt.Topic
		for _, rp := range rt.Partitions {
			p := kmsg.NewListOffsetsResponseTopicPartition()
			p.Partition, p.Offset, p.LeaderEpoch = rp.Partition, 0, -1
			t.Partitions = append(t.Partitions, p)
		}
		resp.Topics = append(resp.Topics, t)
	}
	return resp
}
