package replication

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// watchingCanceller passes the name of each call to a function.
type watchingCanceller func(call string, c partition.Cancellations)

func (w watchingCanceller) BeforeAppend(c partition.Cancellations) func() {
	w("before", c)
	return func() { w("done", c) }
}

func (w watchingCanceller) AfterAppend(c partition.Cancellations) *progress.Ack {
	w("after", c)
	return c.Append
}

// A job in the same batch can be delivered as soon as the batch is appended.
func TestACancellationIsAnnouncedBeforeItsAppend(t *testing.T) {
	n, calls := startWide(t, 1), ""
	n.SetJobCanceller(watchingCanceller(func(call string, c partition.Cancellations) {
		calls += fmt.Sprintf("%s %v appended=%v; ", call, c.IDs, !n.at(0).IsStagingEmpty())
	}))
	n.sendHeaders(0, batch.HeaderScheduleCancel, "a")
	if want := "before [a] appended=false; after [a] appended=true; done [a] appended=true; "; calls != want {
		t.Errorf("got %s\nwant %s", calls, want)
	}
}

// With a later time, the retry would cancel the job that the producer sent after the original.
func TestARetriedCancellationKeepsItsTime(t *testing.T) {
	for name, between := range map[string]func(*node){
		"running": func(*node) {}, "restart": (*node).restart, "power cut": (*node).powerCut,
	} {
		t.Run(name, func(t *testing.T) {
			n := startWide(t, 1)
			want := clock.ToMs(n.clock.Now())
			builder := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: want - 5, ProducerID: 7})
			header := batch.Header{Key: batch.HeaderScheduleCancel, Value: []byte("a")}
			err := builder.Append(batch.RecordFields{TimestampMs: want - 5, Headers: []batch.Header{header}})
			if err != nil {
				t.Fatal(err)
			}
			cancellation, err := builder.Build(nil)
			if err != nil {
				t.Fatal(err)
			}
			n.appendAcked(cancellation)
			n.advance(time.Second)
			between(n)
			var got clock.UnixMs
			n.SetJobCanceller(watchingCanceller(func(call string, c partition.Cancellations) {
				if call == "after" {
					got = c.Before
				}
			}))
			n.appendAcked(cancellation)
			if got != want {
				t.Errorf("the retry cancels the jobs before %d, want %d", got, want)
			}
		})
	}
}
