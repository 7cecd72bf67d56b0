package upgrades

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// Version 0.4.0 stores the effect of a cancellation in the share state, and pins no dead job. The
// jobs that its cancellations have missed must stay alive, and a new cancellation must reach all.
func TestTheJobsOf040KeepTheirFate(t *testing.T) {
	harness.Parallel(t)
	for name, prepare := range map[string]func(*testing.T) *harness.Cluster{
		"node":    func(t *testing.T) *harness.Cluster { return harness.PrepareSingle(t) },
		"cluster": func(t *testing.T) *harness.Cluster { return harness.PrepareCluster(t, make([]string, 3)) },
	} {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			c := prepare(t)
			d := startReleased(t, commit040, c)
			enqueue := func(ids ...string) {
				for _, id := range ids {
					d.send(record("jobs", 0, id, dueNow, withID+id))
				}
			}
			d.ask("queue create jobs --partitions 1")
			enqueue("dead-redriven")
			d.work("jobs", 1, "dead-redriven")
			d.ask("consume dlq.jobs -n 1")
			d.ask("queue create mail --partitions 1")
			for _, id := range []string{"dead-kept", "dead-missed", "dead-later"} {
				d.send(record("mail", 0, id, dueNow, withID+id))
			}
			d.work("mail", 1, "dead-kept", "dead-missed", "dead-later")
			d.ask("consume dlq.mail -n 3")
			d.send(record("mail", 0, "", cancelID+"dead-missed"))

			d.ask("queue redrive jobs")
			enqueue("cancelled", "wanted", "prefix-1", "committed", "later")
			d.send(record("jobs", 0, "", cancelID+"cancelled"))
			d.ask("schedule cancel --yes --topic jobs --id-prefix prefix-")
			d.transact(kgo.TryCommit, record("jobs", 0, "", cancelID+"committed"))

			restartAllAs(c, d.current)
			d.send(record("jobs", 0, "", cancelID+"later"), record("jobs", 0, "", cancelID+"dead-redriven"),
				record("mail", 0, "", cancelID+"dead-later"))
			restartAllAs(c, d.current)
			d.work("jobs", 1, "wanted", "prefix-1", "committed")
			d.Do("queue redrive mail")
			d.work("mail", 1, "dead-kept", "dead-missed")
		})
	}
}
