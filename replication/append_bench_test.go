package replication

import (
	"context"
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/partition"
)

const (
	benchRecords = 100 // records per batch
	ahead        = 500 // batches built at a time, while the timer is stopped
)

// newBatches builds the next batches for BenchmarkAppend, which has already sent the given number.
func newBatches(b *testing.B, made []batch.Batch, codec compression.Codec, ids bool, sent int) []batch.Batch {
	b.Helper()
	now := clock.ToMs(clock.Real().Now())
	builder := batch.NewBuilder(batch.BuilderOptions{})
	for i := range ahead {
		builder.Reset(batch.BuilderOptions{Codec: codec, BaseTimestamp: now}.NoProducer())
		for j := range benchRecords {
			n := (sent+i)*benchRecords + j
			f := batch.RecordFields{TimestampMs: now, Value: fmt.Appendf(nil, "%0100d", n)}
			if ids {
				f.Headers = headers(batch.HeaderMessageID, fmt.Sprintf("upload-%09d", n))
			}
			if err := builder.Append(f); err != nil {
				b.Fatal(err)
			}
		}
		raw, err := builder.Build(nil)
		if err != nil {
			b.Fatal(err)
		}
		made = append(made, raw)
	}
	return made
}

// BenchmarkAppend appends batches of 100 records of 100 bytes, with unique message IDs and without
// IDs.
func BenchmarkAppend(b *testing.B) {
	for _, codec := range []compression.Codec{compression.None, compression.Lz4, compression.Zstd} {
		for _, ids := range []bool{false, true} {
			b.Run(fmt.Sprintf("%s/ids=%v", codec, ids), func(b *testing.B) {
				m, err := Open(Options{DataDir: b.TempDir(), FsyncMode: log.Periodic})
				if err != nil {
					b.Fatal(err)
				}
				defer func() {
					if err := m.Close(); err != nil {
						b.Error(err)
					}
				}()
				topic, err := m.CreateTopic(TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: -1}, false)
				if err != nil {
					b.Fatal(err)
				}
				p, err := m.Partition(topic.ID, 0)
				if err != nil {
					b.Fatal(err)
				}
				sent := 0
				var made []batch.Batch
				b.ReportAllocs()
				for b.Loop() {
					if sent%ahead == 0 {
						b.StopTimer()
						made = newBatches(b, made[:0], codec, ids, sent)
						b.StartTimer()
					}
					if _, err := p.Append(context.Background(), made[sent%ahead], partition.AppendOptions{}); err != nil {
						b.Fatal(err)
					}
					sent++
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/benchRecords, "ns/record")
			})
		}
	}
}
