package scrub

import (
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// The scrub reads the active segment with direct I/O while the segment grows. That must not raise
// the alarm for a failing disk.
func TestGrowingFileIsNoReadFailure(t *testing.T) {
	const appends = 100_000
	w, path := WatchReads(vfs.OS()), filepath.Join(t.TempDir(), "segment")
	segment, err := w.OpenLog(path)
	if err != nil {
		t.Fatal(err)
	}
	defer segment.Close()
	reader, err := vfs.OpenUncached(w, path)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	var size atomic.Int64
	written := make(chan error, 1)
	// The goroutine ends after its appends, and the loop below waits for it.
	go func() {
		var err error
		for ; err == nil && size.Load() < appends; size.Add(1) {
			_, err = segment.WriteAt([]byte{1}, size.Load())
		}
		written <- err
	}()
	for len(written) == 0 {
		if end := size.Load(); end > 0 {
			if _, err := reader.Read(end-1, 1); err != nil {
				t.Error(err)
			}
		}
	}
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	if w.Count() > 0 {
		t.Errorf("%d reads have failed: %+v", w.Count(), w.Failures())
	}
}
