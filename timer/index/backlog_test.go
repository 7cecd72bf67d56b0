package index

import (
	"runtime"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// TestTheIndexSaysWhenItIsBehind makes more files than are merged, and lets them be merged.
func TestTheIndexSaysWhenItIsBehind(t *testing.T) {
	ix, err := Open(vfs.NewCrash(1), "/index", nil)
	if err != nil {
		t.Fatal(err)
	}
	merging := ix.database.compactions
	merging.mu.Lock()
	merging.mu.open = false
	merging.mu.Unlock()
	for i := range layersBusy {
		ix.backlog.wrote(lookBytes)
		if ix.IsBehind() {
			t.Fatalf("the index is behind with %d layers", i)
		}
		layer(t, ix, UnixMs(i))
	}
	if ix.IsBehind() {
		t.Fatal("the index is asked after each small change")
	}
	ix.backlog.wrote(lookBytes)
	if !ix.IsBehind() {
		t.Fatalf("the index is not behind with %d layers", layersBusy)
	}
	merging.begin()
	for ix.IsBehind() {
		runtime.Gosched()
	}
	if err := ix.Close(); err != nil {
		t.Fatal(err)
	}
}
