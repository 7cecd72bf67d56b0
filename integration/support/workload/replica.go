package workload

import (
	"bytes"
	"cmp"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/history"
)

const fetchBytes = 8 << 20

// Replica is the contents of a partition at one broker, as a read_committed consumer sees them.
type Replica struct {
	Raw     []byte // the batches
	records []*kgo.Record
}

// ReadReplica reads a partition from one broker, as a client in that broker's rack. Corrupt data in
// a response is recorded as a violation at once. Other errors may be transient.
func (w *World) ReadReplica(node int32, topic string, partition int32) (r Replica, err error) {
	var wait time.Duration
	for next, epoch := int64(0), int32(0); ; {
		req := harness.FetchRequest(topic, next, fetchBytes, wait)
		req.Rack, req.IsolationLevel = fmt.Sprint("r", node), 1
		req.Topics[0].Partitions[0].Partition = partition
		resp, err := harness.RoundTrip[*kmsg.FetchResponse](w.Broker(node).Addr(), req, w.Timeout)
		if err != nil {
			return r, err
		}
		p := &resp.Topics[0].Partitions[0]
		if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
			return r, err
		}
		batches, splitErr := harness.SplitBatches(p.RecordBatches)
		got, after := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
			Offset: next, IsolationLevel: kgo.ReadCommitted(), Topic: topic, Partition: partition,
		}, p, kgo.DefaultDecompressor(), nil)
		if err := cmp.Or(splitErr, got.Err); err != nil {
			w.Tracker.Violation("P: broker %d serves corrupt data in partition %d of %s: %v", node,
				partition, topic, err)
			return r, err
		}
		for _, b := range batches {
			if b.PartitionLeaderEpoch < epoch {
				w.Tracker.Violation(
					"H: broker %d has the epoch %d after %d, at offset %d of partition %d of %s",
					node, b.PartitionLeaderEpoch, epoch, b.FirstOffset, partition, topic)
			}
			epoch, r.Raw = b.PartitionLeaderEpoch, b.AppendTo(r.Raw)
		}
		r.records = append(r.records, got.Records...)
		if after >= p.HighWatermark {
			return r, nil
		}
		if after == next && next < p.LastStableOffset && wait == 0 {
			wait = RequestTimeout // The broker is downloading remote records.
		} else if after == next {
			return r, fmt.Errorf(
				"no records at offset %d: the last stable offset is %d, and the high watermark %d",
				next, p.LastStableOffset, p.HighWatermark)
		}
		next = after
	}
}

// ReadAll returns the records of a topic, or an error if its replicas differ (oracle C).
func (w *World) ReadAll(topic string) (records []*kgo.Record, err error) {
	m, err := harness.Metadata(w.Broker(w.Controller()).Addr(), topic)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(m.Topics[0].ErrorCode); err != nil {
		return nil, err
	}
	for _, p := range m.Topics[0].Partitions {
		partition, nodes := p.Partition, p.Replicas
		var first Replica
		for _, node := range nodes {
			r, err := w.ReadReplica(node, topic, partition)
			if err != nil {
				return nil, violated("C", "partition %d of %s at broker %d: %w", partition, topic, node, err)
			}
			if node == nodes[0] {
				first = r
			} else if !bytes.Equal(r.Raw, first.Raw) || len(r.records) != len(first.records) {
				return nil, violated("C",
					"partition %d of %s differs: %d records in %d bytes at broker %d, %d in %d at %d",
					partition, topic, len(first.records), len(first.Raw), nodes[0], len(r.records), len(r.Raw),
					node)
			}
		}
		records = append(records, first.records...)
	}
	return records, nil
}

// AwaitWritten waits until all replicas of a topic are equal and contain all writes, and returns
// the records.
func (w *World) AwaitWritten(
	topic string, writes []history.Write,
) (records []*kgo.Record, reads []history.Read) {
	w.Helper()
	w.Await(func() (err error) {
		if records, err = w.ReadAll(topic); err != nil {
			return err
		}
		reads = readsOf(records)
		return OracleError("L", history.Lost(writes, reads))
	})
	return records, reads
}

func readsOf(records []*kgo.Record) (reads []history.Read) {
	for _, r := range records {
		reads = append(reads, readOf(r))
	}
	return reads
}
