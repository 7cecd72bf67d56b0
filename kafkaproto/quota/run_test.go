package quota

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// However many recurring records a user has, their runs are spread at the rate of the quota.
func TestRunsQueueBeyondTheCapOfRequests(t *testing.T) {
	limits, b := Limits{{User: named("a")}: {metadata.QuotaProduced: 1000}}, NewRegistry()
	for i := range time.Duration(100) {
		if got, want := b.RecordRun(limits, Client{User: "a"}, 600_000, 0), (i+1)*10*time.Minute-burst; got != want {
			t.Fatalf("run %d waits %v, want %v", i, got, want)
		}
	}
	if got := b.Record(limits, metadata.QuotaProduced, Client{User: "a"}, 1, 0); got != waitMax {
		t.Errorf("the user's request waits %v", got)
	}
	if got := b.RecordRun(limits, Client{User: "b"}, 600_000, 0); got != 0 {
		t.Errorf("another user's run waits %v", got)
	}
}
