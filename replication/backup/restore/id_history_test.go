package restore

import (
	"reflect"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
)

func TestHistoryOfAnIDIsRestored(t *testing.T) {
	h, disk := newHistory(t, 1), vfs.NewCrash(1)
	h.create("t", 1)
	for round := range 2 {
		h.send("t", 0, "k=v", "chronos-schedule-id=a", "chronos-schedule-delay=1s")
		h.advance(time.Second)
		if round == 0 { // Only an archive then shows the first delivery.
			must(partitionOf(h.Manager, "t", 0).DeleteRecords(t.Context(), partition.BeforeHighWatermark))
		}
	}
	query := pending.HistoryQuery{ID: "a", Topic: "t"}
	want := must(h.HistoryOf(t.Context(), query))[0].Events
	h.grow(0)
	must(h.restore(disk, ""))
	n := must(tryNode(t, disk, began.Add(time.Hour)))
	defer n.Close()
	if got := must(n.HistoryOf(t.Context(), query))[0].Events; len(want) != 4 || !reflect.DeepEqual(got, want) {
		t.Errorf("the restored history is %+v, want %+v", got, want)
	}
}
