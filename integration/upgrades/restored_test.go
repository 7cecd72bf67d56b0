package upgrades

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// The brokers of a standby are upgraded one at a time, and must be able to take over meanwhile.
func TestAStandbyOfTwoVersionsTakesOver(t *testing.T) {
	t.Parallel()
	d, backups := startReleased(t, commit060, harness.PrepareSingle(t)), t.TempDir()
	d.ask("topic create orders --partitions 3")
	d.send(record("orders", 0, "first"), record("orders", 1, "second"), record("orders", 2, "third"))
	d.ask("backup create " + backups)

	c := harness.PrepareCluster(t, make([]string, 3))
	for i, s := range c.Brokers {
		words := fmt.Sprintf("restore %s --data-dir %s --node-id %d --peers %s", backups, s.DataDir(), i+1, c.Peers())
		if i == 0 {
			d.ask(words)
			s.UseBinary(d.released)
		} else {
			d.Chronos(0, words)
		}
	}
	c.UpAll()
	standby := d.on(c.Broker(1))
	standby.Do("restore finish --overdue deliver")
	standby.wantValues("orders", "first", "second", "third")
}

// A restored cluster needs only a quorum, so it cannot wait for the raise of its level.
func TestAClusterFromAnOldBackupServesWithoutABroker(t *testing.T) {
	t.Parallel()
	d, backups := startReleased(t, commit040, harness.PrepareSingle(t)), t.TempDir()
	d.ask("topic create orders --partitions 1")
	d.send(record("orders", 0, "first"))
	d.ask("backup create " + backups)

	c := harness.PrepareCluster(t, make([]string, 3))
	for i, s := range c.Brokers[:2] {
		d.Chronos(0, fmt.Sprintf("restore %s --data-dir %s --node-id %d --peers %s", backups, s.DataDir(), i+1, c.Peers()))
		s.Spawn()
	}
	c.Broker(1).AwaitUp()
	c.Broker(2).AwaitUp()
	restored := d.on(c.Broker(1))
	restored.Do("cluster upgrade --dry-run", fmt.Sprint("the cluster is at feature level ", metadata.LowestLevel))
	restored.wantValues("orders", "first")
}

func TestWhatLevel6AddsOpens(t *testing.T) {
	t.Parallel()
	const rule = "--every 100ms --count 2"
	d := startReleased(t, commit060, harness.PrepareSingle(t))
	d.ask("topic create payments --partitions 1")
	d.ask("topic create relayed --config " + metadata.ConfigInputMargin + "=2345")
	d.ask("queue create jobs --no-worker-warning")
	d.ask("share config billing --config consumer.assignment.interval.ms=4321")
	d.declare("plan", rule)
	d.wantPayments(2)
	d.wantEnded("plan", rule, true)
	d.Server.Kill()

	d.startAs(d.current)
	d.wantEnded("plan", rule, true)
	d.wantPayments(2)
	d.Do("topic describe relayed", metadata.ConfigInputMargin, "2345")
	d.Do("share config jobs", metadata.ConfigShareWorkerWarning)
	d.Do("share config billing", "4321")
}

// A node's way back is a backup from before its upgrade.
func TestANodeReturnsTo060ThroughItsBackup(t *testing.T) {
	t.Parallel()
	d, backups := startReleased(t, commit060, harness.PrepareSingle(t)), t.TempDir()
	d.ask("topic create orders --partitions 1")
	d.send(record("orders", 0, "before"))
	d.ask("backup create " + backups)
	d.restartAs(d.current)
	d.send(record("orders", 0, "after"))
	d.wantValues("orders", "before", "after")

	dataDir := filepath.Join(t.TempDir(), "data")
	d.ask("restore " + backups + " --data-dir " + dataDir)
	node := d.newNode(dataDir)
	node.startAs(d.released)
	node.wantValues("orders", "before")
}
