package upgrades

import (
	"errors"
	"maps"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/operator"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const knowsUpTo4 = "feature level 5, and this program knows up to 4"

// mark gives a running node the mark of level 5.
func (d downgrade) mark() {
	d.Server.Stop()
	image, err := metadata.Inspect(vfs.OS(), filepath.Join(d.Server.DataDir(), "metadata"))
	d.Must(err)
	m, err := replication.Open(replication.Options{DataDir: d.Server.DataDir(), NodeID: image.Node()})
	d.Must(err)
	_, err = m.Enable(metadata.FeatureCutoffs)
	d.Must(errors.Join(err, m.Close()))
	d.startAs(d.current)
}

// doReleased runs a command of the released version.
func (d downgrade) doReleased(words string) {
	d.Helper()
	args := append(strings.Fields(words), "--bootstrap", d.Server.Addr())
	if out, err := exec.CommandContext(d.T.Context(), d.released, args...).CombinedOutput(); err != nil {
		d.T.Fatalf("the released chronos %s: %v: %s", words, err, out)
	}
}

// on returns the same test for another server, which is running.
func (d downgrade) on(s *harness.Server) downgrade {
	d.Server = s
	return d
}

func (d downgrade) newNode(dataDir string) downgrade {
	return d.on(harness.Prepare(d.T, harness.Options{DataDir: dataDir}))
}

func TestVersion040RefusesTheConfigUntilItIsRemoved(t *testing.T) {
	t.Parallel()
	d := newDowngrade(t, commit040)
	d.Do("queue create reminders --partitions 1 --replace-jobs")
	d.Server.Kill()
	d.wantRefused(metadata.ConfigScheduleReplaceJobs)
	d.startAs(d.current)
	d.Do("topic alter reminders --default " + metadata.ConfigScheduleReplaceJobs)
	d.wantKept(d.Server.Stop)
}

func TestVersion040RefusesTheMarkWhereverItTravels(t *testing.T) {
	t.Parallel()
	d, backups, standby := newDowngrade(t, commit040), t.TempDir(), filepath.Join(t.TempDir(), "data")
	d.Do("backup create " + backups)
	d.ask("restore " + backups + " --data-dir " + standby)
	d.mark()
	// The backup jobs of 0.4.0 must go on, and pass the mark on.
	d.doReleased("backup create " + backups)
	d.doReleased("topic restore orders " + backups + " --as copy")
	d.awaitNote("upgrade the chronos of that backup job", true)
	stated := t.TempDir()
	d.Do("backup create " + stated)
	d.awaitNote("upgrade the chronos of that backup job", false)
	follow := exec.CommandContext(t.Context(), d.released, "restore", stated, "--data-dir", t.TempDir())
	const advice = "use the release of chronos that took it"
	if out, err := follow.CombinedOutput(); err == nil || !strings.Contains(string(out), advice) {
		t.Errorf("version 0.4.0 does not refuse a backup of level 5: %v: %s", err, out)
	}
	d.doReleased("topic restore orders " + stated + " --as second-copy") // The server reads its logs.

	d.Chronos(0, "restore "+backups+" --data-dir "+standby)
	restored := d.newNode(standby)
	restored.wantRefused(knowsUpTo4)
	restored.startAs(d.current)
	restored.Do("restore finish --overdue deliver")
	restored.Server.Stop()
	restored.wantRefused(knowsUpTo4)

	other, restoreTopic := d.newNode(""), "topic restore orders "+backups
	other.startAs(d.released)
	d.Chronos(1, restoreTopic+" --bootstrap "+other.Server.Addr(), "needs feature level 5; upgrade the server")
	d.Chronos(1, "queue create q --replace-jobs --bootstrap "+other.Server.Addr(), "needs version 0.5.0")
	other.Server.Stop()
	other.startAs(d.current)
	other.Do(restoreTopic)
	other.Server.Kill()
	other.wantRefused(knowsUpTo4)

	want := d.state()
	d.Server.Kill()
	d.wantRefused(knowsUpTo4)
	d.Chronos(0, "log unshare --data-dir "+d.Server.DataDir(), "version 0.4.0 refuses it too")
	d.wantRefused(knowsUpTo4)
	d.startAs(d.current)
	if !maps.Equal(d.state(), want) {
		t.Errorf("after the refusals, the node has\n%q, want\n%q", d.state(), want)
	}
	d.Server.Stop()
	harness.Grow(t, d.Server)
	d.Do("cluster status", "at feature level 6")
}

func TestAClusterOf040GetsLevel5OnlyByItsUpgrade(t *testing.T) {
	t.Parallel()
	source, backups := newDowngrade(t, commit040), t.TempDir()
	source.mark()
	source.Do("backup create " + backups)
	source.Server.Stop()

	c := harness.PrepareCluster(t, make([]string, 3))
	for _, s := range c.Brokers {
		s.UseBinary(source.released)
	}
	d := downgrade{operator.Cold{Busy: operator.NewBusy(t, c), Server: c.Broker(1)}, source.current, source.released}
	restart := func(node int32, binary string) {
		c.Broker(node).Stop()
		d.on(c.Broker(node)).startAs(binary)
		c.AwaitInSync()
		d.Do("cluster wait")
	}
	at, newer := " --bootstrap "+d.Server.Addr(), []string{"queue create q --replace-jobs", "topic restore orders " + backups}
	restart(1, d.current)
	restart(2, d.current)
	d.Chronos(1, "cluster upgrade"+at, "broker 3 runs a version of chronos that supports feature level 4")
	restart(3, d.current)
	for _, words := range newer {
		d.Chronos(1, words+at, "needs feature level 5, and the cluster is at level 4", "chronos cluster upgrade")
	}
	restart(3, d.released)
	restart(3, d.current)
	d.Do("cluster upgrade", "from 4 to 6")
	d.doReleased("backup create " + t.TempDir())
	for _, words := range newer {
		d.Do(words)
	}
	c.Broker(3).Stop()
	d.on(c.Broker(3)).wantRefused("feature level 6")
}
