package archivetest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Version says which releases can open a data directory.
type Version struct {
	Format int // the number in the file FORMAT
	Level  int // a cluster's feature level or a single node's mark; 0 if the node has none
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
	v.Level = max(image.Level(), image.DataLevel())
	return v
}

// Expect ends the test unless a data directory has this version.
func (v Version) Expect(t *testing.T, dir string) {
	t.Helper()
	if got := VersionOf(t, dir); got != v {
		t.Fatalf("%s has %+v, and the test lists %+v for its archive", dir, got, v)
	}
}

// ExpectLevel fails the test unless a data directory has this version's level. A server may migrate
// the format when it opens a directory, but a higher level would prevent a rollback.
func (v Version) ExpectLevel(t *testing.T, dir string) {
	t.Helper()
	if got := VersionOf(t, dir).Level; got != v.Level {
		t.Errorf("%s has feature level %d, and its archive has %d", dir, got, v.Level)
	}
}
