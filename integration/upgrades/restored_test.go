package upgrades

import (
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func (d site) restoreBroker(backups string, c *harness.Cluster, i int, byRelease bool) {
	d.Helper()
	words := fmt.Sprintf("restore %s --data-dir %s --node-id %d --peers %s",
		backups, c.Brokers[i].DataDir(), i+1, c.Peers())
	if byRelease {
		d.ask(words)
	} else {
		d.Chronos(0, words)
	}
}

// The brokers of a standby are upgraded one at a time, and must be able to take over meanwhile.
func TestAStandbyOfTwoVersionsTakesOver(t *testing.T) {
	harness.Parallel(t)
	d, backups := startReleased(t, commit070, harness.PrepareSingle(t)), t.TempDir()
	d.ask("topic create orders --partitions 3")
	d.send(record("orders", 0, "first"), record("orders", 1, "second"), record("orders", 2, "third"))
	d.ask("backup create " + backups)

	c := harness.PrepareCluster(t, make([]string, 3))
	for i := range c.Brokers {
		d.restoreBroker(backups, c, i, i == 0)
	}
	c.Broker(1).UseBinary(d.released)
	c.UpAll()
	standby := d.on(c.Broker(1))
	standby.Do("restore finish --overdue deliver")
	standby.wantValues("orders", "first", "second", "third")
	d.on(c.Broker(2)).wantLevel(metadata.LowestLevel)
}

// A restored cluster needs only a quorum, so it cannot wait for every broker to raise its level.
func TestAClusterFromAnOldBackupServesWithoutABroker(t *testing.T) {
	harness.Parallel(t)
	for name, c := range map[string]struct {
		writer, restorer  string // commits
		restoredByRelease int    // the number of brokers
	}{
		"restored by this version": {commit040, commit040, 0},
		"by it and 0.6.0":          {commit060, commit060, 1},
		"by it and 0.7.0":          {commit060, commit070, 1},
		"by 0.6.0":                 {commit060, commit060, 2},
		"by 0.7.0":                 {commit060, commit070, 2},
	} {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			d, backups := startReleased(t, c.writer, harness.PrepareSingle(t)), t.TempDir()
			d.ask("topic create orders --partitions 1")
			d.send(record("orders", 0, "first"))
			d.ask("backup create " + backups)

			d.released = harness.BuildReleased(t, c.restorer)
			standby := harness.PrepareCluster(t, make([]string, 3))
			for i := range 2 {
				d.restoreBroker(backups, standby, i, i < c.restoredByRelease)
				standby.Brokers[i].Spawn()
			}
			for _, s := range standby.Brokers[:2] {
				s.AwaitUp()
				d.on(s).wantLevel(metadata.LowestLevel)
			}
			d.on(standby.Broker(1)).wantValues("orders", "first")
		})
	}
}

func TestAClusterFromAnOldBackupHasTheLevelOfANewOne(t *testing.T) {
	harness.Parallel(t)
	d, backups := startReleased(t, commit060, harness.PrepareSingle(t)), t.TempDir()
	d.ask("topic create orders --partitions 1")
	d.ask("backup create " + backups)
	c := harness.PrepareCluster(t, make([]string, 3))
	for i := range c.Brokers {
		d.restoreBroker(backups, c, i, i == 0)
	}
	c.UpAll()
	d.on(c.Broker(1)).Do("cluster wait")
	d.on(c.Broker(1)).wantLevel(metadata.FeatureLevel)
}

func (d site) wantLevel(level int) {
	d.Helper()
	d.Do("cluster status", fmt.Sprint("at feature level ", level))
}

func TestWhatLevel6AddsOpens(t *testing.T) {
	harness.Parallel(t)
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
	d.Server.Stop()
	image, err := metadata.Inspect(vfs.OS(), filepath.Join(d.Server.DataDir(), "metadata"))
	d.Must(err)
	if g := image.Group("billing"); g == nil || g.Configs["consumer.assignment.interval.ms"] != "4321" {
		t.Errorf("the group is %+v", g)
	}
	if !image.ShareConfig("jobs").Queue.HasNoWorkerWarning {
		t.Error("the queue has lost its setting")
	}
}

// The old version learns the level from the metadata log. Until then it may only touch its lock, the derived files of
// that log, and a journal file whose creation a crash has interrupted.
func Test060RefusesANodeAndLeavesItsData(t *testing.T) {
	harness.Parallel(t)
	d := startReleased(t, commit060, harness.PrepareSingle(t))
	d.ask("topic create orders --partitions 1")
	d.restartAs(d.current)
	mayChange := regexp.MustCompile(`^(LOCK|metadata/log/(recovery-point|.*index)|journal/0001.journal)$`)
	contents := func() map[string]string {
		all, dir := map[string]string{}, os.DirFS(d.Server.DataDir())
		d.Must(fs.WalkDir(dir, ".", func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() || mayChange.MatchString(path) {
				return err
			}
			data, err := fs.ReadFile(dir, path)
			all[path] = fmt.Sprint(len(data), crc32.ChecksumIEEE(data))
			return err
		}))
		return all
	}
	for _, end := range []func(){d.Server.Kill, d.Server.Stop} {
		d.send(record("orders", 0, "new"))
		end()
		before := contents()
		d.wantRefused(fmt.Sprint("feature level ", metadata.FeatureLevel))
		if after := contents(); !maps.Equal(before, after) {
			t.Errorf("the files %v have become %v", before, after)
		}
		d.startAs(d.current)
	}
	d.wantValues("orders", "new", "new")
}

// A node's way back is a backup from before its upgrade.
func TestANodeReturnsTo070ThroughItsBackup(t *testing.T) {
	harness.Parallel(t)
	d, backups := startReleased(t, commit070, harness.PrepareSingle(t)), t.TempDir()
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
