package integration

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/archivetest"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// oldBackupFormats has the archives of brokers that include a backup, and that backup's format.
var oldBackupFormats = map[string]int{brokers050: 2, brokers070: 2}

func (k *oldCluster) backupDir() string { return filepath.Join(k.dir, "backup") }

// TestOldBrokersBackup restores the backup that released brokers took before they were killed. The
// result must have the same contents and the same feature level as their data directories.
func TestOldBrokersBackup(t *testing.T) {
	harness.Parallel(t)
	for file, format := range oldBackupFormats {
		for _, size := range []int{1, 3} {
			t.Run(fmt.Sprintf("%s/brokers=%d", filepath.Base(file), size), func(t *testing.T) {
				k, version := readOldCluster(t, archivetest.Unpack(t, file)), oldBrokerVersions[file]
				k.hasAddedData = true
				k.expectManifest(format, version.Level)
				inspectFiles(t, true, "backup", "verify", k.backupDir(), "--all")
				k.restore(size)
				k.checkContents(version)
			})
		}
	}
}

// expectManifest checks the format and the feature level that the backup states.
func (k *oldCluster) expectManifest(format, level int) {
	k.t.Helper()
	files, err := filepath.Glob(filepath.Join(k.backupDir(), "backups", "*.json.gz"))
	if err != nil || len(files) != 1 {
		k.t.Fatalf("want one manifest, got %q: %v", files, err)
	}
	file, err := os.Open(files[0])
	if err != nil {
		k.t.Fatal(err)
	}
	defer file.Close()
	text, err := gzip.NewReader(file)
	if err != nil {
		k.t.Fatal(err)
	}
	var summary struct{ Format int }
	var second struct{ Metadata []byte }
	var snapshot struct {
		Level     int
		DataLevel int `json:"data_level"` // of 0.5.0 and 0.6.0, which understate Level
	}
	lines := json.NewDecoder(text)
	if err := errors.Join(lines.Decode(&summary), lines.Decode(&second)); err != nil {
		k.t.Fatal(err)
	}
	// A line with a checksum follows the snapshot's JSON.
	if err := json.NewDecoder(bytes.NewReader(second.Metadata)).Decode(&snapshot); err != nil {
		k.t.Fatal(err)
	}
	if stated := max(snapshot.Level, snapshot.DataLevel); summary.Format != format || stated != level {
		k.t.Fatalf("the backup has format %d and level %d, want %d and %d", summary.Format, stated, format, level)
	}
}

// restore restores the backup to a single node or to a cluster, and lets it deliver.
func (k *oldCluster) restore(size int) {
	k.t.Helper()
	if size == 1 {
		k.Cluster = harness.PrepareSingle(k.t, oldArgs()...)
	} else {
		k.Cluster = harness.PrepareCluster(k.t, make([]string, size), oldArgs()...)
	}
	for _, node := range k.Nodes() {
		args := []string{"restore", k.backupDir(), "--data-dir", k.Broker(node).DataDir()}
		if size > 1 {
			args = append(args, "--node-id", fmt.Sprint(node), "--peers", k.Peers())
		}
		inspectFiles(k.t, true, args...)
	}
	k.UpAll()
	k.connect(k.Nodes()...)
	inspectFiles(k.t, true, "restore", "finish", "--overdue", "deliver", "--bootstrap", k.broker.Addr())
}
