package vfs

import (
	"container/list"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/lockorder"
)

const (
	// poolShare is the part of the process's file handles that its log files may have: a third.
	// Clients may have a half; the rest is for the HTTP side, and for files that are open for a
	// moment.
	poolShare = 3
	// poolHandlesMax bounds it where the process may have very many: more would only be memory of the
	// kernel.
	poolHandlesMax = 8192
	// poolBatch is how many handles are given back at a time, so that not every opening looks for one.
	poolBatch = 16
)

// Pool is a file system whose log files share a bounded number of handles. Each stays open for its
// user; those that nobody has used for longest have no handle, and get one again at the next use.
// Nothing else can be told from it, also of a file that was renamed, removed or replaced meanwhile.
//
// What was written and is not synced keeps its handle, because the kernel may tell a failed write
// through that one only. If there is nothing else to close, it is synced first.
type Pool struct {
	FS  // the file system below
	max int

	mu struct { // short: not held while a file is opened, closed or synced
		lockorder.Mutex[lockorder.Leaf]
		handles int                    // of log files; one with direct writes has two
		ring    list.List              // of *pooledFile that have one; the next to be looked at is first
		named   map[string]*pooledFile // by cleaned path; more of the same path by their field next
	}
}

var _ FS = (*Pool)(nil)

// NewPool returns a file system over another one whose log files have at most so many handles.
func NewPool(below FS, handlesMax int) *Pool {
	p := &Pool{FS: below, max: max(handlesMax, 1)}
	p.mu.named = map[string]*pooledFile{}
	return p
}

// handlesForLogs returns how many handles the log files of this process may have. The runtime has
// raised the limit as far as it may be raised.
func handlesForLogs() int {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return poolHandlesMax // An opening that fails has some closed as well.
	}
	return int(min(limit.Cur/poolShare, poolHandlesMax))
}

// Handles returns how many handles the log files have, and how many they may have.
func (p *Pool) Handles() (open, most int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.handles, p.max
}

// opening runs an operation that needs a handle of the process. If there is none, log files give
// some back, for as long as they have any that they can do without.
func opening[T any](p *Pool, open func() (T, error)) (T, error) {
	for {
		f, err := open()
		if !IsNoHandle(err) || p.giveBack(poolBatch) == 0 {
			return f, err
		}
	}
}

// reserve counts handles that are about to be opened, and makes room for them.
func (p *Pool) reserve(n int) {
	p.mu.Lock()
	p.mu.handles += n
	over := p.mu.handles - p.max
	p.mu.Unlock()
	if over > 0 {
		p.giveBack(max(over, min(poolBatch, p.max/poolBatch)))
	}
}

// unreserve takes back what reserve has counted.
func (p *Pool) unreserve(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.handles -= n
}

// giveBack closes so many handles, if there are as many that are not in use, and returns how many
// it has closed.
func (p *Pool) giveBack(want int) int {
	closed := 0
	for _, dirty := range []bool{false, true} {
		for range p.candidates() {
			if closed >= want {
				return closed
			}
			if f := p.candidate(); f != nil {
				closed += f.giveBack(dirty)
			}
		}
		if closed > 0 {
			break
		}
	}
	return closed
}

// candidates is how many files are worth a look: each is spared once if it was used since the
// last one.
func (p *Pool) candidates() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return 2 * p.mu.ring.Len()
}

// candidate returns the next file of the ring, unless it was used since it was looked at last.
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

// register notes under which name a file can be opened again.
func (p *Pool) register(f *pooledFile) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := cleanPath(f.state.path)
	f.next = p.mu.named[key]
	p.mu.named[key] = f
}

// unregister forgets the name of a file.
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

// under returns the files that are open under a name.
func (p *Pool) under(name string) (files []*pooledFile) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for f := p.mu.named[cleanPath(name)]; f != nil; f = f.next {
		files = append(files, f)
	}
	return files
}

// unname has the files that are open under a name keep a handle from now on: the name goes, or
// becomes another file's.
func (p *Pool) unname(name string) {
	for _, f := range p.under(name) {
		f.keep()
	}
}

// unnameTree is unname for all that lies in a directory.
func (p *Pool) unnameTree(name string) {
	p.unname(name)
	names, err := p.List(name)
	if err != nil {
		return // It is no directory, or not there.
	}
	for _, child := range names {
		p.unnameTree(p.PathJoin(name, child))
	}
}

// Remove removes a file or an empty directory.
func (p *Pool) Remove(name string) error {
	p.unname(name)
	return p.FS.Remove(name)
}

// RemoveAll removes a file, or a directory with everything in it.
func (p *Pool) RemoveAll(name string) error {
	p.unnameTree(name)
	_, err := opening(p, func() (struct{}, error) { return struct{}{}, p.FS.RemoveAll(name) })
	return err // It opens each directory to look what is in there.
}

// Rename gives a file or directory another name, in place of a file that has it.
func (p *Pool) Rename(oldname, newname string) error {
	if cleanPath(oldname) == cleanPath(newname) {
		return p.FS.Rename(oldname, newname)
	}
	p.unname(newname)
	moved := p.under(oldname)
	if len(moved) == 0 {
		p.unnameTree(oldname) // of a directory, the files in it
	}
	for _, f := range moved {
		f.state.Lock() // It is not opened meanwhile.
		defer f.state.Unlock()
	}
	if err := p.FS.Rename(oldname, newname); err != nil {
		return err
	}
	for _, f := range moved {
		if !f.state.kept && !f.state.closed {
			p.unregister(f)
			f.state.path = newname
			p.register(f)
		}
	}
	return nil
}

// ReuseForWrite renames a file and opens it for writing, its content in place.
func (p *Pool) ReuseForWrite(
	oldname, newname string, category pebblevfs.DiskWriteCategory,
) (pebblevfs.File, error) {
	p.unname(oldname)
	p.unname(newname)
	return opening(p, func() (pebblevfs.File, error) {
		return p.FS.ReuseForWrite(oldname, newname, category)
	})
}

// Create makes a new file, in place of one that has the name.
func (p *Pool) Create(name string, category pebblevfs.DiskWriteCategory) (pebblevfs.File, error) {
	p.unname(name)
	return opening(p, func() (pebblevfs.File, error) { return p.FS.Create(name, category) })
}

// Open opens a file for reading.
func (p *Pool) Open(name string, opts ...pebblevfs.OpenOption) (pebblevfs.File, error) {
	return opening(p, func() (pebblevfs.File, error) { return p.FS.Open(name, opts...) })
}

// OpenReadWrite opens a file for reading and writing, and creates it when it does not exist.
func (p *Pool) OpenReadWrite(
	name string, category pebblevfs.DiskWriteCategory, opts ...pebblevfs.OpenOption,
) (pebblevfs.File, error) {
	return opening(p, func() (pebblevfs.File, error) {
		return p.FS.OpenReadWrite(name, category, opts...)
	})
}

// OpenDir opens a directory for syncing.
func (p *Pool) OpenDir(name string) (pebblevfs.File, error) {
	return opening(p, func() (pebblevfs.File, error) { return p.FS.OpenDir(name) })
}

// List returns the names in a directory.
func (p *Pool) List(dir string) ([]string, error) {
	return opening(p, func() ([]string, error) { return p.FS.List(dir) })
}

// SyncDir makes the names in the directory durable.
func (p *Pool) SyncDir(dir string) error { return syncDir(p, dir) }

// ReadFile returns the content of a small file.
func (p *Pool) ReadFile(name string) ([]byte, error) { return readFile(p, name) }

// WriteFileAtomic replaces a small file.
func (p *Pool) WriteFileAtomic(name string, data []byte) error {
	return writeFileAtomic(p, name, data)
}

// Unwrap returns the file system below.
func (p *Pool) Unwrap() pebblevfs.FS { return p.FS }
