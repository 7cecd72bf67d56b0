package tiers

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/runload"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// TestWorkflowQueueIsTiered keeps the workers away until the jobs that wait for them are only in the store.
func TestWorkflowQueueIsTiered(t *testing.T) {
	harness.Parallel(t)
	w := start(t, useBucket(harness.PrepareSingle(t, runload.Flags...), startStore(t)))
	q := runload.New(t, runload.At(w.Cluster, seeds.New(t)))
	w.Must(w.chronos("topic alter orders --config local.retention.ms=1" + tiered))
	q.Start()
	defer q.Stop()
	q.AwaitCases()
	q.WithoutWorkers(func() {
		taken, err := w.Admin.ListEndOffsets(t.Context(), runload.Topic)
		w.Must(errors.Join(err, taken.Error()))
		w.Await(func() error {
			starts, err := w.Admin.ListLocalLogStartOffsets(t.Context(), runload.Topic)
			taken.Each(func(end kadm.ListedOffset) {
				if local, _ := starts.Lookup(end.Topic, end.Partition); local.Offset <= end.Offset {
					err = errors.Join(err, fmt.Errorf("job %d of partition %d is local", end.Offset, end.Partition))
				}
			})
			return err
		})
		w.Broker(1).Restart()
	})
	q.AwaitProgress()
	q.Settle()
	repairs, err := w.Broker(1).Metrics().Sum("chronos_run_repairs_total")
	if repairs > 0 || err != nil {
		t.Errorf("the sweep has replaced %v jobs (%v), which the workers should have got from the store", repairs, err)
	}
}
