package backups

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/runload"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// TestWorkflowQueueIsRestored takes a backup under the load of package runload. The oracle judges the runs before
// the restore, and after the load has gone on in the restored queue.
func TestWorkflowQueueIsRestored(t *testing.T) {
	harness.Parallel(t)
	for name, c := range map[string]struct {
		brokers     int
		removal, as string
	}{
		"without its topic":   {3, "topic delete orders --yes", "orders"},
		"without its group":   {1, "queue delete orders --yes", "orders"},
		"beside the original": {1, "", "copy"},
	} {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			cluster, location := prepare(t, c.brokers), t.TempDir()
			for _, s := range cluster.Brokers {
				s.AddArgs(runload.Flags...)
			}
			w := attach(t, cluster)
			q := runload.New(t, runload.At(cluster, seeds.New(t)))
			q.Start()
			defer q.Stop()
			q.AwaitCases()
			began := time.Now()
			store{location: location}.create(w).output()
			ended := time.Now()
			q.AwaitProgress()
			q.Settle()

			flags := "--as " + c.as + " --move-queues"
			if c.removal != "" {
				run(w, c.removal)
				flags = ""
			}
			w.LogStep("%s", run(w, fmt.Sprint("topic restore orders ", location, " ", flags)))
			q.Restored(began, ended)
			q.Name = c.as
			wantNoTurn(t, q, c.as) // The runs stand still until the restore is finished.
			run(w, "restore finish --overdue skip --topic "+c.as)
			if c.removal == "" { // The original's runs are at rest, and the copy's are not for its workers.
				wantNoTurn(t, q, runload.Topic)
			}
			q.Start()
			q.AwaitProgress()
			q.Settle()
		})
	}
}

func wantNoTurn(t *testing.T, q *runload.Queue, queue string) {
	t.Helper()
	for addr := range slices.Values(q.HTTPAddrs) {
		var got struct{ Jobs []runload.Job }
		poll := map[string]any{"runs": true, "wait": "300ms"}
		err := q.Call(t.Context(), addr, "POST /shares/"+queue+"/receive", poll, &got)
		if len(got.Jobs) > 0 || err != nil && !strings.Contains(err.Error(), ": 503 ") {
			t.Fatalf("a worker of %s has got %d jobs, and the error %v", queue, len(got.Jobs), err)
		}
	}
}
