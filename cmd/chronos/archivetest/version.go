package archivetest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Version says which releases can open a data directory.
type Version struct {
	Format int // the number in the file FORMAT
	Level  int // the feature level; 0 if a single node states none
}

// VersionOf reads the version of a data directory, and changes nothing in it.
func VersionOf(t *testing.T, dir string) (v Version) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "FORMAT"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := fmt.Sscanf(string(text), "chronosdb %d", &v.Format); err != nil {
		t.Fatalf("the format of %s is %q: %v", dir, text, err)
	}
	image, err := metadata.Inspect(vfs.OS(), filepath.Join(dir, datadir.Metadata))
	if err != nil {
		t.Fatal(err)
	}
	v.Level = image.Level()
	return v
}

// Expect ends the test unless a data directory has this version.
func (v Version) Expect(t *testing.T, dir string) {
	t.Helper()
	if got := VersionOf(t, dir); got != v {
		t.Fatalf("%s has %+v, and the test lists %+v for its archive", dir, got, v)
	}
}

// ExpectRaised fails the test unless a server of this version has raised a data directory's format
// and feature level.
func ExpectRaised(t *testing.T, dir string) {
	t.Helper()
	got := VersionOf(t, dir)
	if fmt.Sprint("chronosdb ", got.Format) != log.Format || got.Level < metadata.LowestLevel {
		t.Errorf("%s has %+v after a start", dir, got)
	}
}

// HasCutoffs reports whether the release that wrote a directory stored its cancellations of jobs.
func (v Version) HasCutoffs() bool { return v.Level >= 5 }
