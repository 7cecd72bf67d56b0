package recordid

import (
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// BenchmarkRecordsWithIDs measures the passes of an append over its records, without the lookups.
func BenchmarkRecordsWithIDs(b *testing.B) {
	const records, now = 500, 1_767_225_600_000
	for name, headers := range map[string][]batch.Header{
		"message": {{Key: batch.HeaderMessageID}},
		"delay":   {{Key: batch.HeaderScheduleID}, {Key: batch.HeaderScheduleDelay, Value: []byte("1h")}},
		"cron":    {{Key: batch.HeaderScheduleID}, {Key: batch.HeaderScheduleCron, Value: []byte("0 9 * * *")}},
	} {
		b.Run(name, func(b *testing.B) {
			check := func(err error) {
				if err != nil {
					b.Fatal(err)
				}
			}
			builder := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
			for i := range records {
				headers[0].Value = fmt.Appendf(nil, "reminder-%016d", i)
				check(builder.Append(batch.RecordFields{TimestampMs: now, Value: make([]byte, 200), Headers: headers}))
			}
			raw, err := builder.Build(nil)
			check(err)
			cfg, buffer := &metadata.TopicConfig{ScheduleEnable: true, DedupEnable: true}, make([]byte, 0, 1<<20)
			b.ReportAllocs()
			for b.Loop() {
				var r batch.Reader
				check(r.Reset(raw, 0))
				sum, err := r.WalkIDs(batch.ControlNames{}, 0)
				check(err)
				if sum.MessageIDs > 0 {
					_, err = validator.MessageIDs(&r, sum.MessageIDs)
					check(err)
					_, _, err = batch.AcceptMessageIDs(raw, batch.AcceptOptions{Buffer: buffer})
				} else {
					_, err = OfRecords(&r, cfg, &sum)
					check(err)
					_, _, err = staging.Stage(buffer, raw, staging.Plan{Now: now})
				}
				check(err)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/records, "ns/record")
		})
	}
}
