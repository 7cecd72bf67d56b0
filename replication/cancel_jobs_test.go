package replication

import (
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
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
