package replication_test

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const propagationVerb = "end names"

// declare sends a record that runs eight times, every three seconds.
func (c *idCluster) declare(p *partition.Partition, key []byte, value string) *progress.Ack {
	now := clock.ToMs(time.Now())
	b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
	c.must(nil, b.Append(batch.RecordFields{TimestampMs: now, Key: key, Value: []byte(value), Headers: []batch.Header{
		{Key: batch.HeaderScheduleID, Value: []byte("sync")},
		{Key: batch.HeaderScheduleEvery, Value: []byte("3s")},
		{Key: batch.HeaderScheduleCount, Value: []byte("8")},
	}}))
	raw, _ := b.Build(nil)
	ack, err := p.Append(c.t.Context(), raw, partition.AppendOptions{Origin: partition.NewOrigin(), Pipeline: true})
	c.must(nil, err)
	return ack
}

// The edit is committed in its partition, but does not reach the old one for 15 seconds.
func TestAnEditInAnotherPartitionDeliversEachRunOnce(t *testing.T) {
	for i := range 4 {
		failsOver, key, want := i%2 == 1, []byte(nil), []batch.Offset{8, 0}
		if i >= 2 { // Only another key moves the series.
			key, want = []byte("other"), []batch.Offset{0, 8}
		}
		withIDs(t, func(c *idCluster) {
			from, to := c.led[0][0], c.led[1][0]
			c.offsetOf(c.declare(from, nil, "old"))
			c.intercept(func(frame []byte) []byte {
				if bytes.Contains(frame, []byte(propagationVerb)) {
					return nil
				}
				return frame
			})
			c.declare(to, key, "new")
			c.advance(time.Second)
			if failsOver {
				c.stop(c.brokers[0])
				c.brokers[0] = c.start(flags(1, 1), c.brokers[0])
			}
			c.advance(15 * time.Second)
			c.intercept(nil)
			c.advance(35 * time.Second)
			c.awaitInSync(c.brokers...)
			var runs []batch.Offset
			m := c.brokers[2].m
			for _, index := range []int32{from.Index(), to.Index()} {
				p, err := m.Partition(m.Image().Topic("t").ID, index)
				c.must(nil, err)
				runs = append(runs, p.LogEnd())
			}
			if !slices.Equal(runs, want) {
				t.Errorf("with failover %v and the key %q, the partitions have had %d runs", failsOver, key, runs)
			}
		})
	}
}
