package replication

import (
	"context"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// appendAcked appends a batch and expects it to be acknowledged.
func (n *node) appendAcked(b batch.Batch) *progress.Ack {
	n.t.Helper()
	ack := n.append(b)
	n.idle()
	if !ack.IsDone() {
		n.t.Fatal("the batch is not acknowledged")
	}
	return ack
}

// TestPauseHoldsOnlyScheduledRecords pauses a topic for longer than its retention. The plain
// records of a mixed batch must be readable at once, stay in order, and expire normally.
func TestPauseHoldsOnlyScheduledRecords(t *testing.T) {
	for _, producer := range []batch.ProducerID{5, -1} {
		n := startNode(t)
		n.appendAcked(n.batch(producer, 0, rec{"first", new(1_000)}))
		n.clock.Advance(2 * time.Second)
		n.idle()
		pause := func(on bool) {
			t.Helper()
			if err := n.PauseTopic(context.Background(), "t", on); err != nil {
				t.Fatal(err)
			}
			n.idle()
		}
		pause(true)
		mixed := n.batch(producer, 1,
			rec{"overdue", new(-5)}, rec{value: "plain 1"}, rec{"in 30 days", new(30 * 86_400_000)}, rec{value: "plain 2"})
		n.wantAck(n.appendAcked(mixed), -1)
		n.wantAck(n.appendAcked(n.batch(producer, 5, rec{value: "plain 3"})), 3)
		n.wantValues("first", "plain 1", "plain 2", "plain 3")
		retain := func() {
			t.Helper()
			if err := n.Retain(); err != nil {
				t.Fatal(err)
			}
		}
		n.clock.Advance(6 * 24 * time.Hour)
		retain()
		n.wantValues("first", "plain 1", "plain 2", "plain 3")
		n.clock.Advance(2 * 24 * time.Hour)
		retain()
		n.wantValues() // The retention of seven days has passed.
		pause(false)
		retain()
		n.wantValues("overdue")
		n.clock.Advance(30 * 24 * time.Hour)
		n.idle()
		n.wantValues("overdue", "in 30 days")
	}
}
