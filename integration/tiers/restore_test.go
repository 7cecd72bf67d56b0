package tiers

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/seaweed"
)

// TestRestoreIntoTheBucket loses the server and its objects, and has only the backup.
func TestRestoreIntoTheBucket(t *testing.T) {
	harness.Parallel(t)
	store, backups := startStore(t), t.TempDir()
	w := start(t, useBucket(harness.PrepareSingle(t), store))
	w.Must(w.chronos("topic create orders --partitions 1 --config local.retention.ms=1" + tiered))
	harness.Kcat(t, w.Addrs()[0], "old\n", "-P", "-t", "orders")
	w.awaitRemote("orders")
	w.Must(w.chronos("backup create " + backups))

	server := w.Broker(1)
	server.Stop()
	server.Wipe()
	client, err := store.Client()
	w.Must(err)
	for _, key := range w.objects(store) {
		w.Must(client.RemoveObject(t.Context(), seaweed.Bucket, key, minio.RemoveObjectOptions{}))
	}

	binary, err := harness.Binary()
	w.Must(err)
	restore := exec.CommandContext(t.Context(), binary, "restore", backups, "--data-dir", server.DataDir(),
		"--remote-storage", "s3://"+seaweed.Bucket+"/tiers", "--s3-endpoint", store.Endpoint)
	restore.Env = append(os.Environ(), store.Env(store.Admin)...)
	if out, err := restore.CombinedOutput(); err != nil || !strings.Contains(string(out), "in remote storage") {
		t.Fatalf("restore: %v: %s", err, out)
	}
	server.Up()
	harness.Kcat(t, server.Addr(), "new\n", "-P", "-t", "orders")
	if got := harness.Kcat(t, server.Addr(), "", "-C", "-e", "-t", "orders"); got.Stdout != "old\nnew\n" {
		t.Errorf("the restored topic has %+v", got)
	}
}
