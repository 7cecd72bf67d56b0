package shareclients

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// The first worker sends nothing but heartbeats while it holds the job. That outlasts both its lock and the server's
// patience with an idle connection. The second worker gets the job only at the time limit.
func TestAMemberHoldsItsJobUntilTheTimeLimit(t *testing.T) {
	needAll(t)
	t.Parallel()
	const limit = 6 * time.Second
	s := harness.Start(t, harness.Options{Args: append([]string{"--connections-max-idle", "2s"}, serverFlags...)})
	q := newKeyedQueue(t, s, "exports", "--lock", "2s", "--backoff", "0", "--timeout", limit.String())
	q.fill(1, func(int) string { return "" })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	take := func(attempt int32) {
		cl := q.client(kgo.ShareGroup(q.name), kgo.ConsumeTopics(q.name), kgo.ShareMaxRecords(1),
			kgo.ShareMaxRecordsStrict(), kgo.FetchMaxWait(100*time.Millisecond))
		t.Cleanup(cl.Close)
		if jobs := cl.PollFetches(ctx).Records(); len(jobs) != 1 || jobs[0].DeliveryCount() != attempt {
			t.Fatalf("the worker for attempt %d gets %+v", attempt, jobs)
		}
	}
	began := time.Now()
	take(1)
	take(2)
	if held := time.Since(began); held < limit {
		t.Errorf("the first worker has lost the job after %v", held)
	}
}
