package index

import (
	"runtime"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// IsBehind turns true as sublevels accumulate with compactions disabled, and false once they run.
func TestIsBehindReportsCompactionBacklog(t *testing.T) {
	ix, err := Open(vfs.NewCrash(1), "/index", nil)
	if err != nil {
		t.Fatal(err)
	}
	merging := ix.database.compactions
	merging.mu.Lock()
	merging.mu.open = false
	merging.mu.Unlock()
	for i := range sublevelsBusy {
		ix.backlog.wrote(pollBytes)
		if ix.IsBehind() {
			t.Fatalf("the index is behind with %d sublevels", i)
		}
		addSublevel(t, ix, UnixMs(i))
	}
	if ix.IsBehind() {
		t.Fatal("the backlog was polled after a small change")
	}
	ix.backlog.wrote(pollBytes)
	if !ix.IsBehind() {
		t.Fatalf("the index is not behind with %d sublevels", sublevelsBusy)
	}
	merging.enable()
	for ix.IsBehind() {
		runtime.Gosched()
	}
	if err := ix.Close(); err != nil {
		t.Fatal(err)
	}
}
