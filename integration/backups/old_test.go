package backups

import (
	"archive/zip"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

var commit = flag.String("backups.commit", "", "the commit after which TestWriteOldBackup names its archive")

// TestOldBackups verifies and restores the backups that earlier commits have written. The comment of
// an archive is the time at which it was written.
func TestOldBackups(t *testing.T) {
	harness.Parallel(t)
	archives, err := filepath.Glob("testdata/backup-*.zip")
	if err != nil || len(archives) == 0 {
		t.Fatalf("testdata has no backups: %v", err)
	}
	for _, path := range archives {
		t.Run(filepath.Base(path), func(t *testing.T) {
			archive, err := zip.OpenReader(path)
			must(t, err)
			s := store{location: t.TempDir()}
			must(t, errors.Join(os.CopyFS(s.location, archive), archive.Close()))
			written, err := time.Parse(time.RFC3339, archive.Comment)
			must(t, err)
			spawn(t, nil, "backup", "verify", s.location, "--all").output()
			c := prepare(t, 1)
			s.restore(t, c, s.newest(t))
			w := attach(t, c)
			finish(w)
			checkState(w, written)
		})
	}
}

// TestWriteOldBackup archives a first and an incremental backup of three brokers.
func TestWriteOldBackup(t *testing.T) {
	if *commit == "" {
		t.Skip("needs -backups.commit")
	}
	s, written := store{location: t.TempDir()}, time.Now()
	w := attach(t, prepare(t, 3))
	writeState(w)
	s.create(w).output()
	first := time.Now()
	w.Await(func() error { return checkTicks(w, first) })
	s.create(w).output()

	must(t, os.MkdirAll("testdata", 0o755))
	file, err := os.OpenFile(fmt.Sprintf("testdata/backup-%s.zip", *commit), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	must(t, err)
	archive := zip.NewWriter(file)
	must(t, errors.Join(archive.SetComment(written.UTC().Format(time.RFC3339)), archive.AddFS(os.DirFS(s.location)),
		archive.Close(), file.Close()))
}
