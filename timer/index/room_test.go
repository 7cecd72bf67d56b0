package index

import (
	"strings"
	"testing"
	"testing/synctest"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// heldFlushes blocks the creation of tables until release is closed.
type heldFlushes struct {
	vfs.FS
	release chan struct{}
}

func (f heldFlushes) Create(name string, c pebblevfs.DiskWriteCategory) (pebblevfs.File, error) {
	if strings.HasSuffix(name, ".sst") {
		<-f.release
	}
	return f.FS.Create(name, c)
}

// A writer that calls AwaitRoom stops while a small change still fits.
func TestAwaitRoomPreventsAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := heldFlushes{vfs.NewCrash(1), make(chan struct{})}
		ix, err := Open(fs, "index", nil)
		if err != nil {
			t.Fatal(err)
		}
		defer ix.Close()
		defer synctest.Wait()
		defer close(fs.release)
		c := &AuxChange{Set: []AuxPair{{[]byte("key"), make([]byte, 100_000)}}}
		blocks := func(f func()) bool {
			done := make(chan struct{}, 1)
			go func() { f(); done <- struct{}{} }()
			synctest.Wait()
			return len(done) == 0
		}
		for waits := false; !waits; {
			waits = blocks(func() { ix.AwaitRoom(nil) })
			if blocks(func() { _ = ix.Aux(1).Apply(c) }) {
				t.Fatal("a change has stalled")
			}
		}
	})
}
