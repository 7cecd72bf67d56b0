package vfs

import (
	"container/list"
	"fmt"
	"io/fs"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/lockorder"
)

// noHandle is what pooledFile.busy is while the file has no handle.
const noHandle = -1 << 30

// pooledFile is a log file of a Pool.
type pooledFile struct {
	pool *Pool

	// busy is how many operations are under way, or below zero without a handle. Who counts it up
	// from zero or more has state.file until he counts it down.
	busy atomic.Int32
	used atomic.Bool // since the pool has looked the last time
	// written counts the writes that have returned, synced how many of them were at the last sync.
	written, synced atomic.Int64
	direct          atomic.Bool // whether there may be a second handle, for direct writes

	next *pooledFile   // another one of the same name; owned by Pool.mu
	ring *list.Element // while it has a handle that may be closed; owned by Pool.mu

	state struct { // held while the file is opened, synced to be closed, or renamed
		lockorder.Mutex[lockorder.PooledFile]
		path   string
		file   LogFile
		kept   bool  // its name is gone: the handle stays
		gone   bool  // likewise, and there was no handle to be had
		closed bool  // by its user
		failed error // of a sync that nobody was told of yet: all later ones return it
	}
}

var _ LogFile = (*pooledFile)(nil)

// begin returns the open file, which stays open until end.
func (f *pooledFile) begin() (LogFile, error) {
	for {
		if n := f.busy.Load(); n >= 0 {
			if f.busy.CompareAndSwap(n, n+1) {
				if !f.used.Load() {
					f.used.Store(true)
				}
				return f.state.file, nil
			}
			continue
		}
		opened, err := f.open()
		if opened != nil || err != nil {
			return opened, err
		}
	}
}

func (f *pooledFile) end() { f.busy.Add(-1) }

// open gets a handle for begin. It returns nil if another one was faster.
func (f *pooledFile) open() (LogFile, error) {
	f.state.Lock()
	defer f.state.Unlock()
	if f.busy.Load() >= 0 {
		return nil, nil
	}
	if err := f.reopenOwned(); err != nil {
		return nil, err
	}
	f.busy.Store(1)
	return f.state.file, nil
}

// reopenOwned gives the file a handle again.
func (f *pooledFile) reopenOwned() error {
	switch {
	case f.state.closed:
		return pathError("open", f.state.path, fs.ErrClosed)
	case f.state.gone:
		return pathError("open", f.state.path, ErrGone)
	}
	// OpenLog would make a file anew that somebody else has removed.
	if _, err := f.pool.FS.Stat(f.state.path); err != nil {
		return err
	}
	return f.openOwned()
}

// openOwned opens the file. The caller owns state, and sets busy.
func (f *pooledFile) openOwned() error {
	p := f.pool
	p.reserve(1)
	file, err := opening(p, func() (LogFile, error) { return p.FS.OpenLog(f.state.path) })
	if err != nil {
		p.unreserve(1)
		return err
	}
	f.state.file = file
	f.used.Store(true)
	f.direct.Store(false)
	p.mu.Lock()
	defer p.mu.Unlock()
	f.ring = p.mu.ring.PushBack(f)
	return nil
}

// closeOwned closes the handle, which nobody uses, and returns how many that were.
func (f *pooledFile) closeOwned() (int, error) {
	file, n := f.state.file, 1
	f.state.file = nil
	if f.direct.Load() {
		n = 2
	}
	err := file.Close()
	f.leaveRing()
	f.pool.unreserve(n)
	return n, err
}

func (f *pooledFile) leaveRing() {
	f.pool.mu.Lock()
	defer f.pool.mu.Unlock()
	if f.ring != nil {
		f.pool.mu.ring.Remove(f.ring)
		f.ring = nil
	}
}

// giveBack closes the handle of a file that nobody uses, and returns how many that were. One with
// unsynced writes stays open, or is synced before if it is its turn.
func (f *pooledFile) giveBack(dirty bool) int {
	if !f.state.TryLock() {
		return 0
	}
	defer f.state.Unlock()
	if f.state.kept || f.state.file == nil || !f.busy.CompareAndSwap(0, noHandle) {
		return 0
	}
	written := f.written.Load()
	if written != f.synced.Load() {
		if dirty && f.state.failed == nil {
			f.state.failed = f.state.file.SyncData()
		}
		if !dirty || f.state.failed != nil {
			f.busy.Store(0)
			return 0
		}
		f.synced.Store(written)
	}
	n, _ := f.closeOwned() // Nothing depends on the close: all is synced.
	return n
}

// keep has the file go on without its name. If there is no handle to be had, it is as good as
// closed.
func (f *pooledFile) keep() {
	f.state.Lock()
	defer f.state.Unlock()
	if f.state.closed || f.state.kept {
		return
	}
	f.pool.unregister(f)
	f.state.kept = true
	if f.state.file == nil {
		if err := f.reopenOwned(); err != nil {
			f.state.gone = true
			return
		}
		f.busy.Store(0)
	}
	f.leaveRing()
}

// Close closes the file.
func (f *pooledFile) Close() error {
	f.state.Lock()
	defer f.state.Unlock()
	if f.state.closed {
		return pathError("close", f.state.path, fs.ErrClosed)
	}
	f.state.closed = true
	if !f.state.kept {
		f.pool.unregister(f)
	}
	f.busy.Store(noHandle)
	if f.state.file == nil {
		return nil
	}
	_, err := f.closeOwned()
	return err
}

// ReadAt reads at off.
func (f *pooledFile) ReadAt(p []byte, off int64) (int, error) {
	file, err := f.begin()
	if err != nil {
		return 0, err
	}
	defer f.end()
	return file.ReadAt(p, off)
}

// change runs an operation that must be synced.
func (f *pooledFile) change(do func(file LogFile) error) error {
	file, err := f.begin()
	if err != nil {
		return err
	}
	defer f.end()
	defer f.written.Add(1)
	return do(file)
}

// WriteAt writes at off.
func (f *pooledFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.change(func(file LogFile) (err error) {
		n, err = file.WriteAt(p, off)
		return err
	})
	return n, err
}

// secondHandle counts the handle that the first direct write opens.
func (f *pooledFile) secondHandle() {
	if !f.direct.Load() && f.direct.CompareAndSwap(false, true) {
		f.pool.reserve(1)
	}
}

// WriteDirect writes past the page cache.
func (f *pooledFile) WriteDirect(p []byte, off int64) error {
	return f.change(func(file LogFile) error {
		f.secondHandle()
		return file.WriteDirect(p, off)
	})
}

// WriteDirectAll writes pieces that follow each other in the file.
func (f *pooledFile) WriteDirectAll(pieces [][]byte, off int64) error {
	return f.change(func(file LogFile) error {
		f.secondHandle()
		return file.WriteDirectAll(pieces, off)
	})
}

// Allocate reserves disk space. Nothing of it must be synced.
func (f *pooledFile) Allocate(off, n int64) error {
	file, err := f.begin()
	if err != nil {
		return err
	}
	defer f.end()
	return file.Allocate(off, n)
}

// Truncate sets the length.
func (f *pooledFile) Truncate(size int64) error {
	return f.change(func(file LogFile) error { return file.Truncate(size) })
}

// SyncData makes the written bytes and the length durable.
func (f *pooledFile) SyncData() error { return f.sync(LogFile.SyncData) }

// Sync makes the written bytes and all of the file's metadata durable.
func (f *pooledFile) Sync() error { return f.sync(LogFile.Sync) }

func (f *pooledFile) sync(do func(file LogFile) error) error {
	file, err := f.begin()
	if err != nil {
		return err
	}
	defer f.end()
	written := f.written.Load()
	if err := do(file); err != nil {
		return err
	}
	f.state.Lock()
	defer f.state.Unlock()
	if f.state.failed != nil {
		return fmt.Errorf("an earlier sync has failed: %w", f.state.failed)
	}
	f.synced.Store(max(f.synced.Load(), written))
	return nil
}

// Size returns the length in bytes.
func (f *pooledFile) Size() (int64, error) {
	file, err := f.begin()
	if err != nil {
		return 0, err
	}
	defer f.end()
	return file.Size()
}
