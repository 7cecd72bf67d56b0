package simulation

import (
	"context"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// directed is a node with one topic and no random faults.
type directed struct {
	*node
	t     *testing.T
	clock *clock.Manual
	topic metadata.TopicID
}

func newDirected(t *testing.T, now time.Time, partitions int32) *directed {
	t.Helper()
	d := &directed{t: t, clock: clock.NewManual(now)}
	d.node = newNode(1, replication.Options{Clock: d.clock, SegmentBytes: 1 << 20})
	d.start()
	t.Cleanup(func() { d.endProcess() })
	topic, err := d.m.CreateTopic(replication.TopicSpec{
		Name: "t", Partitions: partitions, ReplicationFactor: -1,
	}, false)
	d.must(err)
	d.topic = topic.ID
	return d
}

func (d *directed) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// start starts the node and runs it until idle.
func (d *directed) start() {
	d.t.Helper()
	d.beginProcess()
	d.must(d.open())
	d.must(d.m.RunUntilIdle())
}

// stop shuts the node down cleanly.
func (d *directed) stop() {
	d.t.Helper()
	d.must(d.m.Close())
	d.exit()
}

// crash cuts the power. The fraction keep of the unsynced data survives.
func (d *directed) crash(keep float64) {
	d.cutPower(keep, nil)
	d.endProcess()
}

// append appends a batch of one record.
func (d *directed) append(index int32, f batch.RecordFields) {
	d.t.Helper()
	p, err := d.m.Partition(d.topic, index)
	d.must(err)
	b, err := buildBatch(batch.BuilderOptions{ProducerID: -1}, f)
	d.must(err)
	_, err = p.Append(context.Background(), b, partition.AppendOptions{Origin: partition.NewOrigin()})
	d.must(err)
}
