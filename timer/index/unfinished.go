package index

import (
	"errors"
	"fmt"
	"io"
	"runtime"

	"github.com/cockroachdb/pebble/v2"
	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
)

// ErrUnfinished means that a file was still being written, when the server crashed or right now.
var ErrUnfinished = errors.New("the file is unfinished")

// filesInUse returns the names of the current manifest and of the tables that it lists. It returns
// nil if it cannot tell. It changes nothing, and ignores the lock of a running server.
func filesInUse(fsys pebblevfs.FS, dir string) (names map[string]bool) {
	found, err := pebble.Peek(dir, fsys)
	if err != nil {
		return nil
	}
	if !found.Exists {
		return map[string]bool{}
	}
	done := make(chan struct{})
	// The goroutine ends when the database is closed, or at a fatal error of Pebble.
	go func() {
		defer close(done)
		db, err := pebble.Open(dir,
			&pebble.Options{FS: unlockedFS{fsys}, ReadOnly: true, DisableWAL: true, Logger: muteLogger{}})
		if err != nil {
			return
		}
		defer db.Close()
		levels, err := db.SSTables()
		if err != nil {
			return
		}
		names = map[string]bool{fsys.PathBase(found.ManifestFilename): true}
		for _, tables := range levels {
			for _, t := range tables {
				names[fmt.Sprintf("%06d.sst", uint64(t.BackingSSTNum))] = true
			}
		}
	}()
	<-done
	return names
}

type unlockedFS struct{ pebblevfs.FS }

// Lock locks nothing.
func (unlockedFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

type muteLogger struct{}

// Infof implements pebble.Logger.
func (muteLogger) Infof(string, ...any) {}

// Errorf implements pebble.Logger.
func (muteLogger) Errorf(string, ...any) {}

// Fatalf ends the goroutine: Pebble expects that it does not return.
func (muteLogger) Fatalf(string, ...any) { runtime.Goexit() }
