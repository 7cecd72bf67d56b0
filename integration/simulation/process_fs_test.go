package simulation

import (
	"io"
	"io/fs"
	"sync"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// processFS is the file system of one simulated process. After the process ends, every modification
// fails. That includes writes from the goroutines of a crashed index, which cannot be closed and
// keep running in the test. Reads are harmless, and remain allowed.
type processFS struct {
	vfs.FS
	raw   vfs.FS       // the same files without faults
	mu    sync.RWMutex // held for reading while an operation runs
	ended bool
}

// end ends the process. It returns when no operation runs.
func (l *processFS) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
}

func (l *processFS) do(op func() error) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.ended {
		return errKilled
	}
	return op()
}

func (l *processFS) open(op func() (pebblevfs.File, error)) (pebblevfs.File, error) {
	var f pebblevfs.File
	err := l.do(func() (err error) {
		f, err = op()
		return err
	})
	if err != nil {
		return nil, err
	}
	return processFile{f, l}, nil
}

func (l *processFS) Create(name string, c pebblevfs.DiskWriteCategory) (pebblevfs.File, error) {
	return l.open(func() (pebblevfs.File, error) { return l.FS.Create(name, c) })
}

func (l *processFS) OpenReadWrite(
	name string, c pebblevfs.DiskWriteCategory, o ...pebblevfs.OpenOption,
) (pebblevfs.File, error) {
	return l.open(func() (pebblevfs.File, error) { return l.FS.OpenReadWrite(name, c, o...) })
}

func (l *processFS) ReuseForWrite(from, to string, c pebblevfs.DiskWriteCategory) (pebblevfs.File, error) {
	return l.open(func() (pebblevfs.File, error) { return l.FS.ReuseForWrite(from, to, c) })
}

func (l *processFS) OpenDir(name string) (pebblevfs.File, error) {
	return l.open(func() (pebblevfs.File, error) { return l.FS.OpenDir(name) })
}

func (l *processFS) OpenLog(name string) (vfs.LogFile, error) {
	var f vfs.LogFile
	err := l.do(func() (err error) {
		f, err = l.FS.OpenLog(name)
		return err
	})
	if err != nil {
		return nil, err
	}
	countIfShared(name)
	return processLog{f, l, name}, nil
}

func (l *processFS) Lock(name string) (c io.Closer, err error) {
	err = l.do(func() (err error) {
		c, err = l.FS.Lock(name)
		return err
	})
	return c, err
}

func (l *processFS) Link(from, to string) error {
	return l.do(func() error { return l.FS.Link(from, to) })
}

func (l *processFS) Rename(from, to string) error {
	countIfSorted(&sortedFiles.writes, to)
	return l.do(func() error { return l.FS.Rename(from, to) })
}

func (l *processFS) Remove(name string) error {
	return l.do(func() error { return l.FS.Remove(name) })
}

func (l *processFS) RemoveAll(name string) error {
	return l.do(func() error { return l.FS.RemoveAll(name) })
}

func (l *processFS) MkdirAll(name string, perm fs.FileMode) error {
	return l.do(func() error { return l.FS.MkdirAll(name, perm) })
}

func (l *processFS) SyncDir(name string) error {
	return l.do(func() error { return l.FS.SyncDir(name) })
}

func (l *processFS) WriteFileAtomic(name string, data []byte) error {
	return l.do(func() error { return l.FS.WriteFileAtomic(name, data) })
}

// processFile is a file that the index has open.
type processFile struct {
	pebblevfs.File
	proc *processFS
}

func (f processFile) Write(p []byte) (n int, err error) {
	err = f.proc.do(func() (err error) {
		n, err = f.File.Write(p)
		return err
	})
	return n, err
}

func (f processFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.proc.do(func() (err error) {
		n, err = f.File.WriteAt(p, off)
		return err
	})
	return n, err
}

func (f processFile) Sync() error     { return f.proc.do(f.File.Sync) }
func (f processFile) SyncData() error { return f.proc.do(f.File.SyncData) }

func (f processFile) SyncTo(length int64) (full bool, err error) {
	err = f.proc.do(func() (err error) {
		full, err = f.File.SyncTo(length)
		return err
	})
	return full, err
}

// processLog is a file that a log has open.
type processLog struct {
	vfs.LogFile
	proc *processFS
	name string
}

func (f processLog) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.proc.do(func() (err error) {
		n, err = f.LogFile.WriteAt(p, off)
		return err
	})
	return n, err
}

func (f processLog) Truncate(size int64) error {
	f.proc.countIfSharedTail(f.name, size)
	return f.proc.do(func() error { return f.LogFile.Truncate(size) })
}

func (f processLog) Sync() error     { return f.proc.do(f.LogFile.Sync) }
func (f processLog) SyncData() error { return f.proc.do(f.LogFile.SyncData) }
