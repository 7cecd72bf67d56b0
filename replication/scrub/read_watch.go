package scrub

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"syscall"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	// readFailuresMax bounds the files whose failed reads are remembered.
	readFailuresMax = 1024
	// retryBytesMax bounds how much of a failed read is read again.
	retryBytesMax = 4 << 20
	// permanentRetries is the number of failed retries after which a read error counts as permanent.
	permanentRetries = 60
)

// ReadFailure is a read that failed, and has not succeeded since.
type ReadFailure struct {
	Path     string
	Position int64
	Err      error
	Retries  int // calls of Retry that failed, too
	length   int
}

// IsPermanent reports whether the read has failed for so long that a bad sector is likely.
func (f ReadFailure) IsPermanent() bool { return f.Retries >= permanentRetries }

// ReadWatch is a file system that wraps the errors of reads in vfs.ErrUnreadable, and remembers
// the first failed read of each file until Retry finds that it succeeds.
type ReadWatch struct {
	vfs.FS
	failed task.Signal // a read has failed in a file that was not among Failures

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		failures map[string]ReadFailure
		count    int64
	}
}

// WatchReads returns a ReadWatch over a file system.
func WatchReads(below vfs.FS) *ReadWatch {
	w := &ReadWatch{FS: below, failed: task.NewSignal()}
	w.mu.failures = map[string]ReadFailure{}
	return w
}

// Count returns how many reads have failed, without the retries.
func (w *ReadWatch) Count() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.count
}

// Failures returns the reads that still fail, sorted by path.
func (w *ReadWatch) Failures() (all []ReadFailure) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, path := range slices.Sorted(maps.Keys(w.mu.failures)) {
		all = append(all, w.mu.failures[path])
	}
	return all
}

// Retry repeats the failed reads, and forgets those that succeed or whose files are gone. It must
// not be called concurrently.
func (w *ReadWatch) Retry() {
	for _, f := range w.Failures() {
		err := w.readAgain(f)
		w.mu.Lock()
		if isReadError(err) {
			f.Err, f.Retries = err, f.Retries+1
			w.mu.failures[f.Path] = f
		} else if !vfs.IsShortage(err) {
			delete(w.mu.failures, f.Path)
		}
		w.mu.Unlock()
	}
}

// readAgain bypasses the page cache, which may still have the bytes of a bad sector.
func (w *ReadWatch) readAgain(failure ReadFailure) error {
	f, err := vfs.OpenUncached(w.FS, failure.Path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.Read(failure.Position, int64(min(failure.length, retryBytesMax)))
	return err
}

// isReadError reports whether an error of a read is the fault of the disk.
//
// EINVAL does not indicate a disk fault. A direct read stops at the unaligned end of a file, and
// os.File continues there. The kernel refuses that position if the file has grown in the meantime.
func isReadError(err error) bool {
	return err != nil && !vfs.IsShortage(err) && !slices.ContainsFunc([]error{
		io.EOF, fs.ErrNotExist, fs.ErrClosed, fs.ErrInvalid, syscall.EINVAL, vfs.ErrCrashed,
		vfs.ErrTooLarge,
	}, func(harmless error) bool { return errors.Is(err, harmless) })
}

// record remembers a read error that the disk has caused, and returns it wrapped in
// vfs.ErrUnreadable.
func (w *ReadWatch) record(path string, position int64, length int, err error) error {
	if !isReadError(err) {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.count++
	if _, isKnown := w.mu.failures[path]; !isKnown && len(w.mu.failures) < readFailuresMax {
		w.mu.failures[path] = ReadFailure{Path: path, Position: position, Err: err, length: length}
		w.failed.Notify()
	}
	return unreadableError{err}
}

// unreadableError has the text of the error of a read, and is also vfs.ErrUnreadable.
type unreadableError struct{ error }

// Unwrap returns vfs.ErrUnreadable and the error of the read.
func (e unreadableError) Unwrap() []error { return []error{vfs.ErrUnreadable, e.error} }

// Unwrap returns the file system below.
func (w *ReadWatch) Unwrap() pebblevfs.FS { return w.FS }

// ReadFile implements vfs.FS.
func (w *ReadWatch) ReadFile(name string) ([]byte, error) {
	data, err := w.FS.ReadFile(name)
	return data, w.record(name, 0, retryBytesMax, err)
}

// Open implements vfs.FS.
func (w *ReadWatch) Open(name string, opts ...pebblevfs.OpenOption) (pebblevfs.File, error) {
	f, err := w.FS.Open(name, opts...)
	if err != nil {
		return nil, w.record(name, 0, 1, err)
	}
	return &watchedFile{f, w, name}, nil
}

// OpenLog implements vfs.FS. An error from opening the file is remembered but not wrapped in
// vfs.ErrUnreadable, because the caller may be about to write and not to read.
func (w *ReadWatch) OpenLog(name string) (vfs.LogFile, error) {
	f, err := w.FS.OpenLog(name)
	if err != nil {
		_ = w.record(name, 0, 1, err)
		return nil, err
	}
	return &watchedLog{f, w, name}, nil
}

type watchedFile struct {
	pebblevfs.File
	watch *ReadWatch
	path  string
}

// Read implements io.Reader.
func (f *watchedFile) Read(p []byte) (int, error) {
	n, err := f.File.Read(p)
	return n, f.watch.record(f.path, 0, retryBytesMax, err)
}

// ReadAt implements io.ReaderAt.
func (f *watchedFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	return n, f.watch.record(f.path, off+int64(n), len(p)-n, err)
}

type watchedLog struct {
	vfs.LogFile
	watch *ReadWatch
	path  string
}

// ReadAt implements io.ReaderAt.
func (f *watchedLog) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.LogFile.ReadAt(p, off)
	return n, f.watch.record(f.path, off+int64(n), len(p)-n, err)
}

// CheckLinked serves vfs.CheckLinked.
func (f *watchedLog) CheckLinked() error { return vfs.CheckLinked(f.LogFile) }
