package ids

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/idoracle"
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

func (r *run) jobOf(partition int32, b *kmsg.RecordBatch, record *kmsg.Record) idoracle.Job {
	headers, isExtra := map[string]string{}, false
	for _, h := range record.Headers {
		headers[h.Key] = string(h.Value)
		isExtra = isExtra || h.Key == "chronos-message-id" && strings.HasPrefix(string(h.Value), extraRunPrefix)
	}
	due, err := strconv.ParseInt(headers["chronos-scheduled-for"], 10, 64)
	if err != nil {
		r.t.Errorf("a record of partition %d has no due time: %q", partition, headers)
	}
	return idoracle.Job{
		Run: runOf(partition, string(record.Value), headers), Offset: b.FirstOffset + int64(record.OffsetDelta),
		ID: headers["chronos-job-name"], Key: string(record.Key),
		Due: r.timeOf(due), Appended: r.timeOf(b.FirstTimestamp + record.TimestampDelta64),
		IsExtra: isExtra, RedrivenFor: headers["__dlq.errors.redrive.group"],
	}
}

// jobsIn decodes the batches of a fetch, and returns the offset after them.
func (r *run) jobsIn(partition int32, raw []byte) (jobs []idoracle.Job, end int64, _ error) {
	batches, err := harness.SplitBatches(raw)
	for _, b := range batches {
		if end = b.FirstOffset + int64(b.LastOffsetDelta) + 1; b.Attributes&controlBit != 0 {
			continue
		}
		records, err := harness.Records(b)
		if err != nil {
			return nil, 0, err
		}
		for _, record := range records {
			jobs = append(jobs, r.jobOf(partition, &b, &record))
		}
	}
	return jobs, end, err
}

// readJobs reads the whole topic as a plain consumer.
func (r *run) readJobs(rng *rand.Rand) error {
	r.history.Jobs = nil
	for partition := range int32(partitions) {
		node, err := r.leader(rng, partition)
		if err != nil {
			return err
		}
		for next, end := int64(0), int64(1); next < end; {
			from := kmsg.NewFetchRequestTopicPartition()
			from.Partition, from.FetchOffset, from.PartitionMaxBytes = partition, next, 8<<20
			request := kmsg.NewPtrFetchRequest()
			request.MaxWaitMillis, request.MinBytes = 1000, 1
			request.Topics = []kmsg.FetchRequestTopic{{
				Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{from},
			}}
			var response kmsg.FetchResponse
			if err := r.ask(node, requestMax, request, &response); err != nil {
				return err
			}
			p := response.Topics[0].Partitions[0]
			jobs, after, err := r.jobsIn(partition, p.RecordBatches)
			if err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode)); err != nil || after <= next {
				return errors.Join(err, fmt.Errorf("partition %d has returned nothing at offset %d", partition, next))
			}
			r.history.Jobs, next, end = append(r.history.Jobs, jobs...), after, p.HighWatermark
		}
	}
	return nil
}
