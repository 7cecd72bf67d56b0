package replication

import (
	"context"
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// BenchmarkIDsInTopic appends records with unique message IDs or schedule IDs to topics of various
// sizes.
func BenchmarkIDsInTopic(b *testing.B) {
	for _, header := range []string{"", "chronos-message-id", "chronos-schedule-id"} {
		for _, partitions := range []int32{1, 8, 100} {
			b.Run(fmt.Sprintf("%s/%d", header, partitions), func(b *testing.B) {
				m, err := Open(Options{DataDir: b.TempDir()})
				if err != nil {
					b.Fatal(err)
				}
				defer m.Close()
				topic, err := m.CreateTopic(TopicSpec{Name: "t", Partitions: partitions, ReplicationFactor: -1}, false)
				if err != nil {
					b.Fatal(err)
				}
				const records = 200
				next := 0
				var acks []*progress.Ack
				b.ResetTimer()
				for i := 0; b.Loop(); i++ {
					builder := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: clock.ToMs(m.o.Clock.Now())}.NoProducer())
					for range records {
						next++
						f := batch.RecordFields{TimestampMs: clock.ToMs(m.o.Clock.Now()), Value: make([]byte, 100)}
						if header != "" {
							f.Headers = []batch.Header{{Key: header, Value: fmt.Appendf(nil, "id-%d", next)}}
						}
						if header == "chronos-schedule-id" {
							f.Headers = append(f.Headers, batch.Header{Key: "chronos-schedule-delay", Value: []byte("1h")})
						}
						if err := builder.Append(f); err != nil {
							b.Fatal(err)
						}
					}
					raw, err := builder.Build(nil)
					if err != nil {
						b.Fatal(err)
					}
					p, _ := m.Partition(topic.ID, int32(i)%partitions)
					ack, err := p.Append(context.Background(), raw, partition.AppendOptions{})
					if err != nil {
						b.Fatal(err)
					}
					acks = append(acks, ack)
					if len(acks) == 64 {
						for _, a := range acks {
							<-a.Done()
						}
						acks = acks[:0]
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/records, "ns/record")
			})
		}
	}
}
