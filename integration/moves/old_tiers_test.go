package moves

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/archivetest"
	"github.com/chronosdb/chronosdb/integration/harness"
)

var oldTiersCommit = flag.String("oldtiers.commit", "", "the commit whose server TestWriteOldTiers runs")

const tieredTopic = "tiered"

// startTiered starts a node whose data and store are in dir.
func startTiered(t *testing.T, dir string, flags ...string) (*busyWorld, *harness.Server) {
	c := harness.PrepareSingle(t)
	c.Brokers[0] = harness.Prepare(t, harness.Options{DataDir: filepath.Join(dir, "data"), Args: append([]string{
		"--remote-storage", filepath.Join(dir, "store"), "--journal-size", "64MiB", "--max-downtime", "0",
		"--topic-defaults", "retention.ms=-1",
	}, flags...)})
	return newBusyWorld(t, c), c.Broker(1)
}

func (w *busyWorld) putTiered(cl *kgo.Client, value string) {
	w.ProduceAll(cl, []*kgo.Record{{Topic: tieredTopic, Value: []byte(value)}})
}

// offload leaves the records of the tiered topic, which ends at an offset, only in the store.
func (w *busyWorld) offload(end int64) {
	alter := "topic alter " + tieredTopic + " --bootstrap " + w.Addrs()[0]
	w.chronos(0, alter+" --config local.retention.ms=1")
	w.awaitLocalStart(end)
	w.chronos(0, alter+" --default local.retention.ms")
}

func (w *busyWorld) awaitLocalStart(want int64) {
	w.Await(func() error {
		starts, err := w.Admin.ListLocalLogStartOffsets(w.Ctx, tieredTopic)
		if got := starts[tieredTopic][0]; err == nil && got.Offset != want {
			err = fmt.Errorf("the local log starts at %+v, want offset %d", got, want)
		}
		return err
	})
}

// wantTiered reads the committed records, each as OFFSET:VALUE.
func (w *busyWorld) wantTiered(want string) {
	w.Helper()
	cl := w.Client(kgo.ConsumeTopics(tieredTopic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer cl.Close()
	ctx, cancel := context.WithTimeout(w.Ctx, *timeout)
	defer cancel()
	var got []string
	for len(got) < len(strings.Fields(want)) && ctx.Err() == nil {
		for _, r := range cl.PollFetches(ctx).Records() {
			got = append(got, fmt.Sprintf("%d:%s", r.Offset, r.Value))
		}
	}
	if strings.Join(got, " ") != want {
		w.Fatalf("the tiered topic has %q, want %s", got, want)
	}
}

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
	w, s := startTiered(t, dir)
	w.chronos(0, "topic create "+tieredTopic+" --partitions 1 --config remote.storage.enable=true --bootstrap "+s.Addr())
	w.putTiered(w.Client(), "deleted")
	w.putTiered(w.Client(), "plain")
	w.offload(2)
	s.Restart()
	cl := w.Client(kgo.TransactionalID("old"))
	for _, value := range []string{"aborted", "committed"} {
		w.Must(cl.BeginTransaction())
		w.putTiered(cl, value)
		w.Must(cl.EndTransaction(w.Ctx, value == "committed"))
	}
	w.offload(6)
	w.putTiered(w.Client(), "local")
	var start kadm.Offsets
	start.AddOffset(tieredTopic, 0, 1, -1)
	deleted, err := w.Admin.DeleteRecords(w.Ctx, start)
	w.Must(errors.Join(err, deleted.Error()))
	w.during(func() {
		w.awaitMetric(s, `chronos_commit_way_bytes_total{way="shared"}`, sharedWanted)
		s.Kill()
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	acked, err := json.Marshal(w.acked)
	w.Must(errors.Join(err, os.WriteFile(filepath.Join(dir, "acked.json"), acked, 0o600)))
	archivetest.Pack(t, "testdata/tiers-"+*oldTiersCommit+".tar.zst", dir)
}

// TestOldTiers reads the shared files and both tiers of earlier servers, and continues their uploads.
func TestOldTiers(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/tiers-*.tar.zst")
	if err != nil || len(files) == 0 {
		t.Fatal("there is no old data directory: ", err)
	}
	for _, file := range files {
		dir := archivetest.Unpack(t, file)
		w, s := startTiered(t, dir)
		if len(w.files(s, "shared/*")) == 0 {
			t.Errorf("%s has no shared files", file)
		}
		acked, err := os.ReadFile(filepath.Join(dir, "acked.json"))
		w.Must(errors.Join(err, json.Unmarshal(acked, &w.acked)))
		w.wantAcked(s.Addr())
		const old = "1:plain 4:committed 6:local"
		w.awaitLocalStart(6)
		w.wantTiered(old)
		w.putTiered(w.Client(), "new")
		w.offload(8)
		s.Restart()
		w.wantTiered(old + " 7:new")
		s.Stop()
		w.chronos(0, "log verify --data-dir "+s.DataDir())
	}
}
