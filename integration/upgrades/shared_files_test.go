package upgrades

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/operator"
)

// TestSharedFilesOfANode kills a node that writes shared files, and restores a backup of it.
func TestSharedFilesOfANode(t *testing.T) {
	w := operator.NewBusy(t, harness.PrepareSingle(t))
	s := w.Broker(1)
	dir := " --data-dir " + s.DataDir()
	killWhileSharing := func() {
		w.During(func() {
			w.AwaitMetric(s, `chronos_commit_way_bytes_total{way="shared"}`, operator.SharedWanted)
			s.Kill()
		})
	}
	killWhileSharing()
	w.Chronos(0, "log verify"+dir)
	w.Chronos(0, "log dump "+filepath.Join(s.DataDir(), "journal"), "way=shared")
	first := w.Files(s, "shared/*")[0]
	w.Chronos(0, "log dump -n 3 "+first, "batch ")
	w.Must(os.Rename(first, first+".away"))
	w.Chronos(1, "log verify"+dir, first)
	w.Must(os.Rename(first+".away", first))
	s.Up()
	w.WantAcked(s.Addr())
	w.Chronos(0, "log verify"+dir)
	w.Chronos(0, "log dump "+w.Files(s, "topics/*/*.extents")[0], "shared_file=")

	location, restored := t.TempDir(), harness.PrepareSingle(t).Broker(1)
	w.Chronos(0, "backup create "+location+" --bootstrap "+s.Addr())
	w.Chronos(0, "restore "+location+" --data-dir "+restored.DataDir())
	restored.Up()
	w.WantAcked(restored.Addr())
	restored.Stop()

	killWhileSharing()
	s.Up()
	w.WantAcked(s.Addr())
}

// TestSharedFilesOfBrokers checks that brokers repair shared files from their replicas.
func TestSharedFilesOfBrokers(t *testing.T) {
	c := harness.PrepareCluster(t, make([]string, 3), "--rack", "r{n}")
	w := operator.NewBusy(t, c)
	w.Await(func() error { return w.TryCreate(operator.QuietTopic, 1) })
	s := c.Broker(3)
	w.During(func() {
		w.Await(func() error {
			if n := len(w.Files(s, "shared/*")); n < 4 {
				return fmt.Errorf("the broker has %d shared files", n)
			}
			return nil
		})
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	w.Must(w.Client().ProduceSync(ctx, &kgo.Record{Topic: operator.QuietTopic, Value: []byte("v")}).FirstErr())
	c.AwaitInSync()
	s.Stop()
	files, verify := w.Files(s, "shared/*"), "log verify --data-dir "+s.DataDir()
	w.Must(os.Remove(files[0]))
	w.Must(os.Truncate(files[1], 1<<20))
	p, err := os.ReadFile(files[2])
	w.Must(err)
	p[100]++
	w.Must(os.WriteFile(files[2], p, 0o600))
	out := w.Chronos(1, verify, files[0]+", which is missing", "cannot be read")
	for line := range strings.Lines(out) {
		if strings.Contains(line, "name=quiet-0") &&
			!strings.Contains(line, "damaged_places=0") {
			t.Errorf("a partition without shared bytes is affected: %s", line)
		}
	}
	s.Up()
	for partition := range int32(operator.BusyPartitions) {
		w.Await(func() error {
			_, err := w.ReadReplica(3, operator.BusyTopic, partition)
			return err
		})
	}
	w.WantAcked(c.Addrs()...)
	c.AwaitInSync()
	s.Stop()
	w.Chronos(0, verify)
}
