package vfs

import (
	"container/list"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

const (
	// poolShare limits log files to a third of the process's file descriptors. Client connections may
	// use half. The remainder is for HTTP, the index and briefly opened files.
	poolShare = 3
	// poolFDsMax caps the pool when the process limit is very high. More descriptors would only use
	// kernel memory.
	poolFDsMax = 8192
	// poolBatch is the number of descriptors evicted at a time, so that not every open has to evict.
	poolBatch = 16
)

// Pool is a file system whose log files share a bounded number of file descriptors. It closes the
// descriptors of files that were not used recently (the CLOCK algorithm), and reopens them on their
// next use. This is transparent to callers, even if a file is renamed, removed or replaced through
// the pool.
//
// A file with unsynced writes keeps its descriptor, because the kernel may report a write-back
// error only through that descriptor. If no other file can be evicted, the pool syncs such a file
// and then closes it.
type Pool struct {
	FS  // the wrapped file system
	max int

	mu struct { // not held while a file is opened, closed or synced
		lockorder.Mutex[lockorder.Leaf]
		fds   int                    // descriptors of log files; a file with direct writes has two
		ring  list.List              // evictable *pooledFile values, next candidate first
		named map[string]*pooledFile // by cleaned path; pooledFile.next chains files with the same path
	}
}

var _ FS = (*Pool)(nil)

// NewPool wraps a file system and limits its log files to fdsMax descriptors.
func NewPool(inner FS, fdsMax int) *Pool {
	p := &Pool{FS: inner, max: max(fdsMax, 1)}
	p.mu.named = map[string]*pooledFile{}
	return p
}

// ShareOfFDs returns this process's descriptor limit divided by divisor, but at most fdsMax. The Go
// runtime has already raised the soft limit to its maximum.
func ShareOfFDs(divisor, fdsMax uint64) int {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return int(fdsMax) // If this is too high, failed opens trigger eviction.
	}
	return int(min(limit.Cur/divisor, fdsMax))
}

// FDs returns the number of descriptors that log files hold, and their limit.
func (p *Pool) FDs() (open, limit int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.fds, p.max
}

// withEviction runs an operation that needs a file descriptor. While the process is out of
// descriptors, it evicts log files and retries, until no file can be evicted.
func withEviction[T any](p *Pool, open func() (T, error)) (T, error) {
	for {
		f, err := open()
		if !IsOutOfFDs(err) || p.evict(poolBatch) == 0 {
			return f, err
		}
	}
}

// reserve counts n descriptors that are about to be opened, and evicts others if that exceeds the
// limit.
func (p *Pool) reserve(n int) {
	p.mu.Lock()
	p.mu.fds += n
	over := p.mu.fds - p.max
	p.mu.Unlock()
	if over > 0 {
		p.evict(max(over, min(poolBatch, p.max/poolBatch)))
	}
}

// unreserve undoes reserve.
func (p *Pool) unreserve(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.fds -= n
}

// evict tries to close want idle descriptors, and returns the number closed. It evicts files with
// unsynced writes only if no other file can be evicted.
func (p *Pool) evict(want int) int {
	closed := 0
	for _, dirty := range []bool{false, true} {
		for range p.candidates() {
			if closed >= want {
				return closed
			}
			if f := p.candidate(); f != nil {
				closed += f.evict(dirty)
			}
		}
		if closed > 0 {
			break
		}
	}
	return closed
}

// candidates returns the maximum number of steps in an eviction pass. That is two rounds of the
// ring, because a recently used file is skipped once.
func (p *Pool) candidates() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return 2 * p.mu.ring.Len()
}

// candidate advances the ring and returns the next file, or nil if that file was used since its
// last turn.
func (p *Pool) candidate() *pooledFile {
	p.mu.Lock()
	defer p.mu.Unlock()
	e := p.mu.ring.Front()
	if e == nil {
		return nil
	}
	p.mu.ring.MoveToBack(e)
	f := e.Value.(*pooledFile)
	if f.used.Swap(false) {
		return nil
	}
	return f
}

// OpenLog opens a file for positional access, and creates it when it does not exist.
func (p *Pool) OpenLog(name string) (LogFile, error) {
	f := &pooledFile{pool: p}
	f.state.path = name
	f.state.Lock()
	defer f.state.Unlock()
	if err := f.openOwned(); err != nil {
		return nil, err
	}
	f.busy.Store(0)
	p.register(f)
	return f, nil
}

// register indexes f by its path, so that renames and removals can find it.
func (p *Pool) register(f *pooledFile) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := cleanPath(f.state.path)
	f.next = p.mu.named[key]
	p.mu.named[key] = f
}

// unregister undoes register.
func (p *Pool) unregister(f *pooledFile) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := cleanPath(f.state.path)
	first := p.mu.named[key]
	for at := &first; *at != nil; at = &(*at).next {
		if *at == f {
			*at, f.next = f.next, nil
			break
		}
	}
	if first == nil {
		delete(p.mu.named, key)
	} else {
		p.mu.named[key] = first
	}
}

// filesNamed returns the open log files with the given path.
func (p *Pool) filesNamed(name string) (files []*pooledFile) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for f := p.mu.named[cleanPath(name)]; f != nil; f = f.next {
		files = append(files, f)
	}
	return files
}

// pin makes the open files with the given path keep their descriptors. The path is about to be
// removed or replaced, so they could not be reopened.
func (p *Pool) pin(name string) {
	for _, f := range p.filesNamed(name) {
		f.pin()
	}
}

// pinTree pins name and all files below it.
func (p *Pool) pinTree(name string) {
	p.pin(name)
	names, err := p.List(name)
	if err != nil {
		return // name is missing or is not a directory.
	}
	for _, child := range names {
		p.pinTree(p.PathJoin(name, child))
	}
}

// Remove removes a file or an empty directory.
func (p *Pool) Remove(name string) error {
	p.pin(name)
	return p.FS.Remove(name)
}

// RemoveAll removes a file, or a directory with everything in it.
func (p *Pool) RemoveAll(name string) error {
	p.pinTree(name)
	_, err := withEviction(p, func() (struct{}, error) { return struct{}{}, p.FS.RemoveAll(name) })
	return err // RemoveAll needs descriptors to list directories.
}

// Rename renames a file or directory, replacing any existing file.
func (p *Pool) Rename(oldname, newname string) error {
	if cleanPath(oldname) == cleanPath(newname) {
		return p.FS.Rename(oldname, newname)
	}
	p.pin(newname)
	moved := p.filesNamed(oldname)
	if len(moved) == 0 {
		p.pinTree(oldname) // oldname may be a directory with open files.
	}
	for _, f := range moved {
		f.state.Lock() // Prevent a reopen during the rename.
		defer f.state.Unlock()
	}
	if err := p.FS.Rename(oldname, newname); err != nil {
		return err
	}
	for _, f := range moved {
		if !f.state.pinned && !f.state.closed {
			p.unregister(f)
			f.state.path = newname
			p.register(f)
		}
	}
	return nil
}

// ReuseForWrite renames a file and opens it for writing without truncating it.
func (p *Pool) ReuseForWrite(
	oldname, newname string, category pebblevfs.DiskWriteCategory,
) (pebblevfs.File, error) {
	p.pin(oldname)
	p.pin(newname)
	return withEviction(p, func() (pebblevfs.File, error) {
		return p.FS.ReuseForWrite(oldname, newname, category)
	})
}

// Create creates a file, replacing any existing file of that name.
func (p *Pool) Create(name string, category pebblevfs.DiskWriteCategory) (pebblevfs.File, error) {
	p.pin(name)
	return withEviction(p, func() (pebblevfs.File, error) { return p.FS.Create(name, category) })
}

// Open opens a file for reading.
func (p *Pool) Open(name string, opts ...pebblevfs.OpenOption) (pebblevfs.File, error) {
	return withEviction(p, func() (pebblevfs.File, error) { return p.FS.Open(name, opts...) })
}

// OpenReadWrite opens a file for reading and writing, and creates it when it does not exist.
func (p *Pool) OpenReadWrite(
	name string, category pebblevfs.DiskWriteCategory, opts ...pebblevfs.OpenOption,
) (pebblevfs.File, error) {
	return withEviction(p, func() (pebblevfs.File, error) {
		return p.FS.OpenReadWrite(name, category, opts...)
	})
}

// OpenDir opens a directory for syncing.
func (p *Pool) OpenDir(name string) (pebblevfs.File, error) {
	return withEviction(p, func() (pebblevfs.File, error) { return p.FS.OpenDir(name) })
}

// List returns the names in a directory.
func (p *Pool) List(dir string) ([]string, error) {
	return withEviction(p, func() ([]string, error) { return p.FS.List(dir) })
}

// SyncDir makes the names in the directory durable.
func (p *Pool) SyncDir(dir string) error { return syncDir(p, dir) }

// ReadFile returns the content of a small file.
func (p *Pool) ReadFile(name string) ([]byte, error) {
	return withEviction(p, func() ([]byte, error) { return p.FS.ReadFile(name) })
}

// WriteFileAtomic replaces a small file.
func (p *Pool) WriteFileAtomic(name string, data []byte) error {
	return WriteFileAtomic(p, name, data)
}

// Unwrap returns the file system below.
func (p *Pool) Unwrap() pebblevfs.FS { return p.FS }
