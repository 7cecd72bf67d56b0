package vfs

import (
	"container/list"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// noFD is the value of pooledFile.busy while the file has no descriptor.
const noFD = -1 << 30

// pooledFile is a log file of a Pool.
type pooledFile struct {
	pool *Pool

	// busy is the number of operations in progress, or negative if the file has no descriptor. A
	// goroutine that increments a non-negative value may use state.file until it decrements it.
	busy atomic.Int32
	used atomic.Bool // used since the last eviction scan
	// written counts completed writes, and synced is the count that the last sync covered.
	written, synced atomic.Int64
	direct          atomic.Bool // whether a second descriptor may be open for direct writes

	next *pooledFile   // the next open file with the same path; guarded by Pool.mu
	ring *list.Element // set while the file has an evictable descriptor; guarded by Pool.mu

	state struct { // held while the file is opened, evicted or renamed
		lockorder.Mutex[lockorder.PooledFile]
		path   string
		file   LogFile
		pinned bool  // the path is no longer valid, so the descriptor must stay open
		gone   bool  // pinning failed, because the file could not be reopened
		closed bool  // Close was called
		failed error // the error of a sync during eviction; every later sync returns it
	}
}

var _ LogFile = (*pooledFile)(nil)

// acquire returns the underlying file, reopening it if necessary. It is not evicted until release.
func (f *pooledFile) acquire() (LogFile, error) {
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

func (f *pooledFile) release() { f.busy.Add(-1) }

// open is the slow path of acquire. It returns nil if another goroutine has reopened the file
// first.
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

// reopenOwned reopens an evicted file. The caller holds f.state.
func (f *pooledFile) reopenOwned() error {
	switch {
	case f.state.closed:
		return pathError("open", f.state.path, fs.ErrClosed)
	case f.state.gone:
		return pathError("open", f.state.path, ErrGone)
	}
	// OpenLog would recreate a file that was removed outside the pool.
	if _, err := f.pool.FS.Stat(f.state.path); err != nil {
		return err
	}
	return f.openOwned()
}

// openOwned opens the file. The caller holds f.state and must set busy.
func (f *pooledFile) openOwned() error {
	p := f.pool
	p.reserve(1)
	file, err := withEviction(p, func() (LogFile, error) { return p.FS.OpenLog(f.state.path) })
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

// closeOwned closes the idle underlying file, and returns the number of descriptors freed. The
// caller holds f.state.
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

// evict closes the underlying file if it is idle, and returns the number of descriptors freed. A
// file with unsynced writes is synced first if dirty is true, and is otherwise skipped.
func (f *pooledFile) evict(dirty bool) int {
	if !f.state.TryLock() {
		return 0
	}
	defer f.state.Unlock()
	if f.state.pinned || f.state.file == nil || !f.busy.CompareAndSwap(0, noFD) {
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
	n, _ := f.closeOwned() // All data is synced, so a close error is harmless.
	return n
}

// pin keeps the file's descriptor open until Close, reopening the file if necessary. If that fails,
// later operations return ErrGone.
func (f *pooledFile) pin() {
	f.state.Lock()
	defer f.state.Unlock()
	if f.state.closed || f.state.pinned {
		return
	}
	f.pool.unregister(f)
	f.state.pinned = true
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
	if !f.state.pinned {
		f.pool.unregister(f)
	}
	f.busy.Store(noFD)
	if f.state.file == nil {
		return nil
	}
	_, err := f.closeOwned()
	return err
}

// ReadAt reads at off.
func (f *pooledFile) ReadAt(p []byte, off int64) (int, error) {
	file, err := f.acquire()
	if err != nil {
		return 0, err
	}
	defer f.release()
	return file.ReadAt(p, off)
}

// modify runs an operation that leaves the file with unsynced changes.
func (f *pooledFile) modify(do func(file LogFile) error) error {
	file, err := f.acquire()
	if err != nil {
		return err
	}
	defer f.release()
	defer f.written.Add(1)
	return do(file)
}

// WriteAt writes at off.
func (f *pooledFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.modify(func(file LogFile) (err error) {
		n, err = file.WriteAt(p, off)
		return err
	})
	return n, err
}

// reserveDirectFD counts the second descriptor that the first direct read or write opens.
func (f *pooledFile) reserveDirectFD() {
	if !f.direct.Load() && f.direct.CompareAndSwap(false, true) {
		f.pool.reserve(1)
	}
}

// ReadDirect reads at off, bypassing the page cache.
func (f *pooledFile) ReadDirect(p []byte, off int64) (int, error) {
	file, err := f.acquire()
	if err != nil {
		return 0, err
	}
	defer f.release()
	f.reserveDirectFD()
	return file.ReadDirect(p, off)
}

// WriteDirect bypasses the page cache.
func (f *pooledFile) WriteDirect(p []byte, off int64) error {
	return f.modify(func(file LogFile) error {
		f.reserveDirectFD()
		return file.WriteDirect(p, off)
	})
}

// WriteDirectAll writes consecutive buffers, bypassing the page cache.
func (f *pooledFile) WriteDirectAll(bufs [][]byte, off int64) error {
	return f.modify(func(file LogFile) error {
		f.reserveDirectFD()
		return file.WriteDirectAll(bufs, off)
	})
}

// Allocate reserves disk space. It does not count as an unsynced write.
func (f *pooledFile) Allocate(off, n int64) error {
	file, err := f.acquire()
	if err != nil {
		return err
	}
	defer f.release()
	return file.Allocate(off, n)
}

// Truncate sets the length.
func (f *pooledFile) Truncate(size int64) error {
	return f.modify(func(file LogFile) error { return file.Truncate(size) })
}

// SyncData makes the written bytes and the length durable.
func (f *pooledFile) SyncData() error { return f.sync(LogFile.SyncData) }

// Sync makes the written bytes and all of the file's metadata durable.
func (f *pooledFile) Sync() error { return f.sync(LogFile.Sync) }

func (f *pooledFile) sync(do func(file LogFile) error) error {
	file, err := f.acquire()
	if err != nil {
		return err
	}
	defer f.release()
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

// CheckLinked implements linkChecker.
func (f *pooledFile) CheckLinked() error {
	file, err := f.acquire()
	if errors.Is(err, fs.ErrNotExist) { // It was evicted after its sync.
		return err
	} else if err != nil {
		return nil // A shortage proves nothing.
	}
	defer f.release()
	if err = CheckLinked(file); err == nil {
		return nil
	}
	f.state.Lock()
	defer f.state.Unlock()
	if f.state.pinned { // The pool pins a file before it removes it.
		return nil
	}
	return err
}

// Size returns the length in bytes.
func (f *pooledFile) Size() (int64, error) {
	file, err := f.acquire()
	if err != nil {
		return 0, err
	}
	defer f.release()
	return file.Size()
}
