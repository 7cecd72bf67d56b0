package upgrades

import (
	"encoding/json"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/archivetest"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/operator"
)

var oldTiersCommit = flag.String("oldtiers.commit", "", "the commit whose server TestWriteOldTiers runs")

// TestWriteOldTiers writes an archive for TestOldTiers. The store has records of two leader epochs,
// and the server is killed while it writes shared files.
func TestWriteOldTiers(t *testing.T) {
	if *oldTiersCommit == "" {
		t.Skip("it is run for each format that is to be kept, with CHRONOS_BIN and -oldtiers.commit")
	}
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "store"), 0o700); err != nil {
		t.Fatal(err)
	}
	w, s := operator.StartTiered(t, dir)
	w.Chronos(0, "topic create "+operator.TieredTopic+" --partitions 1 --config remote.storage.enable=true --bootstrap "+s.Addr())
	w.PutTiered(w.Client(), "deleted")
	w.PutTiered(w.Client(), "plain")
	w.Offload(2)
	s.Restart()
	cl := w.Client(kgo.TransactionalID("old"))
	for _, value := range []string{"aborted", "committed"} {
		w.Must(cl.BeginTransaction())
		w.PutTiered(cl, value)
		w.Must(cl.EndTransaction(w.Ctx, value == "committed"))
	}
	w.Offload(6)
	w.PutTiered(w.Client(), "local")
	var start kadm.Offsets
	start.AddOffset(operator.TieredTopic, 0, 1, -1)
	deleted, err := w.Admin.DeleteRecords(w.Ctx, start)
	w.Must(errors.Join(err, deleted.Error()))
	w.During(func() {
		w.AwaitMetric(s, `chronos_commit_way_bytes_total{way="shared"}`, operator.SharedWanted)
		s.Kill()
	})
	w.Mu.Lock()
	defer w.Mu.Unlock()
	acked, err := json.Marshal(w.Acked)
	w.Must(errors.Join(err, os.WriteFile(filepath.Join(dir, "acked.json"), acked, 0o600)))
	archivetest.Pack(t, "testdata/tiers-"+*oldTiersCommit+".tar.zst", dir)
}

// TestOldTiers reads the shared files and both tiers of earlier servers, and continues their uploads.
func TestOldTiers(t *testing.T) {
	harness.Parallel(t)
	files, err := filepath.Glob("testdata/tiers-*.tar.zst")
	if err != nil || len(files) == 0 {
		t.Fatal("there is no old data directory: ", err)
	}
	for _, file := range files {
		dir := archivetest.Unpack(t, file)
		w, s := operator.StartTiered(t, dir)
		if len(w.Files(s, "shared/*")) == 0 {
			t.Errorf("%s has no shared files", file)
		}
		acked, err := os.ReadFile(filepath.Join(dir, "acked.json"))
		w.Must(errors.Join(err, json.Unmarshal(acked, &w.Acked)))
		w.WantAcked(s.Addr())
		const old = "1:plain 4:committed 6:local"
		w.AwaitLocalStart(6)
		w.WantTiered(old)
		w.PutTiered(w.Client(), "new")
		w.Offload(8)
		s.Restart()
		w.WantTiered(old + " 7:new")
		s.Stop()
		w.Chronos(0, "log verify --data-dir "+s.DataDir())
	}
}

// The earlier servers have deleted the first record, but not from their stores.
func TestOldTiersLoseDeletedRecords(t *testing.T) {
	harness.Parallel(t)
	files, _ := filepath.Glob("testdata/tiers-*.tar.zst") // TestOldTiers requires some.
	for _, file := range files {
		dir := archivetest.Unpack(t, file)
		w, _ := operator.StartTiered(t, dir, "--remote-delete-delay", "1s")
		w.AwaitErased(dir, "deleted")
		w.WantTiered("1:plain 4:committed 6:local")
		var start kadm.Offsets
		start.AddOffset(operator.TieredTopic, 0, 6, -1)
		deleted, err := w.Admin.DeleteRecords(w.Ctx, start)
		w.Must(errors.Join(err, deleted.Error()))
		w.AwaitErased(dir, "committed")
	}
}
