package ids

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/idoracle"
)

// This file turns the records of the topic into the jobs of the history.

const (
	positionHeader = "chronos-position"
	// extraRunPrefix begins the idempotency key of a trigger. Nothing else tells an extra run from a regular one.
	extraRunPrefix = "extra-"
)

func runOf(partition int32, payload string, headers map[string]string) idoracle.Run {
	value, _, _ := strings.Cut(payload, " ")
	value = cmp.Or(headers[traceHeader], value)
	return idoracle.Run{Value: value, Partition: partition, Position: headers[positionHeader]}
}

// timeOf converts Unix milliseconds to the time of the history.
func (r *run) timeOf(ms int64) idoracle.Time { return time.UnixMilli(ms).Sub(r.began) }

func digestOf(key, value []byte) uint32 {
	return crc32.Update(crc32.ChecksumIEEE(key), crc32.IEEETable, value)
}

func headersOf(record *kmsg.Record) map[string]string {
	all := map[string]string{}
	for _, h := range record.Headers {
		all[h.Key] = string(h.Value)
	}
	return all
}

func (r *run) jobOf(partition int32, b *kmsg.RecordBatch, record *kmsg.Record) idoracle.Job {
	headers := headersOf(record)
	j := idoracle.Job{
		Run: runOf(partition, string(record.Value), headers), Offset: b.FirstOffset + int64(record.OffsetDelta),
		ID: headers["chronos-job-name"], Key: string(record.Key), Digest: digestOf(record.Key, record.Value),
		Epoch: b.PartitionLeaderEpoch, RedrivenFor: headers["__dlq.errors.redrive.group"],
		IsExtra: slices.ContainsFunc(record.Headers, func(h kmsg.Header) bool {
			return h.Key == "chronos-message-id" && strings.HasPrefix(string(h.Value), extraRunPrefix)
		}),
	}
	if j.ID == "" { // A plain record has its producer's time.
		return j
	}
	due, err := strconv.ParseInt(headers["chronos-scheduled-for"], 10, 64)
	if err != nil {
		r.t.Errorf("a record of partition %d has no due time: %q", partition, headers)
	}
	j.Due, j.Appended = r.timeOf(due), r.timeOf(b.FirstTimestamp+record.TimestampDelta64)
	return j
}

// visitRecords omits the markers of transactions.
func visitRecords(batches []kmsg.RecordBatch, visit func(*kmsg.RecordBatch, *kmsg.Record)) error {
	for _, b := range batches {
		if b.Attributes&controlBit != 0 {
			continue
		}
		records, err := harness.Records(b)
		if err != nil {
			return err
		}
		for _, record := range records {
			visit(&b, &record)
		}
	}
	return nil
}

// committed omits the batches of aborted and open transactions.
func committed(batches []kmsg.RecordBatch) (kept []kmsg.RecordBatch) {
	const commitKey = "\x00\x00\x00\x01"
	commits := map[int64]bool{} // what the next marker of each producer does
	for _, b := range slices.Backward(batches) {
		if b.Attributes&controlBit != 0 {
			marker, _ := harness.Records(b) // One that cannot be read commits nothing, and the oracle reports the loss.
			commits[b.ProducerID] = len(marker) == 1 && string(marker[0].Key) == commitKey
		} else if b.Attributes&transactionalBit == 0 || commits[b.ProducerID] {
			kept = append(kept, b)
		}
	}
	slices.Reverse(kept)
	return kept
}

// readPartition returns the committed batches from an offset on, as a plain consumer reads them.
func (r *run) readPartition(
	rng *rand.Rand, name string, partition int32, next int64,
) (all []kmsg.RecordBatch, _ error) {
	node, err := r.leaderIn(rng, name, partition)
	if err != nil {
		return nil, err
	}
	for {
		from := kmsg.NewFetchRequestTopicPartition()
		from.Partition, from.FetchOffset, from.PartitionMaxBytes = partition, next, 8<<20
		request := kmsg.NewPtrFetchRequest()
		request.MaxWaitMillis, request.MinBytes = 1000, 1
		request.Topics = []kmsg.FetchRequestTopic{{Topic: name, Partitions: []kmsg.FetchRequestTopicPartition{from}}}
		var response kmsg.FetchResponse
		if err := r.ask(node, requestMax, request, &response); err != nil {
			return nil, err
		}
		p := response.Topics[0].Partitions[0]
		batches, err := harness.SplitBatches(p.RecordBatches)
		if err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode)); err != nil {
			return nil, err
		}
		for _, b := range batches {
			all, next = append(all, b), b.FirstOffset+int64(b.LastOffsetDelta)+1
		}
		if next >= p.HighWatermark {
			return committed(all), nil
		}
		if len(batches) == 0 {
			return nil, fmt.Errorf("partition %d of %s has returned nothing at offset %d", partition, name, next)
		}
	}
}

func (r *run) readJobs(rng *rand.Rand) error {
	wasNotDeleted := func(j idoracle.Job) bool { return j.Offset >= r.logStarts[j.Partition] }
	r.history.Jobs = slices.DeleteFunc(r.history.Jobs, wasNotDeleted)
	for partition := range r.partitionCount.Load() {
		batches, err := r.readPartition(rng, topic, partition, r.logStarts[partition])
		if err = errors.Join(err, visitRecords(batches, func(b *kmsg.RecordBatch, record *kmsg.Record) {
			r.history.Jobs = append(r.history.Jobs, r.jobOf(partition, b, record))
		})); err != nil {
			return err
		}
	}
	return nil
}

// readDeadLetters reads all dead-letter topics.
func (r *run) readDeadLetters(rng *rand.Rand) error {
	var m kmsg.MetadataResponse
	errs := []error{r.ask(r.anyNode(rng), requestMax, &kmsg.MetadataRequest{}, &m)}
	r.history.DeadLetters = nil
	add := func(_ *kmsg.RecordBatch, record *kmsg.Record) {
		l, headers := idoracle.DeadLetter{Digest: digestOf(record.Key, record.Value)}, headersOf(record)
		_, err := fmt.Sscan(headers["__dlq.errors.partition"]+" "+headers["__dlq.errors.offset"], &l.Partition, &l.Offset)
		errs, r.history.DeadLetters = append(errs, err), append(r.history.DeadLetters, l)
	}
	for _, t := range m.Topics {
		for i := 0; i < len(t.Partitions) && strings.HasPrefix(*t.Topic, "dlq."); i++ {
			batches, err := r.readPartition(rng, *t.Topic, int32(i), 0)
			err = errors.Join(err, visitRecords(batches, add))
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
