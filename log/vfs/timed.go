package vfs

import (
	"io"
	"os"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
)

// Timed is a file system whose operations, and those of its files, are timed by a StallTimer.
type Timed struct {
	FS    // the file system below
	timer *StallTimer
}

// WithStallTimer returns a file system that times the operations of another one. Its owner
// must tick the timer.
func WithStallTimer(fs FS) *Timed { return &Timed{FS: fs, timer: NewStallTimer()} }

// TimerOf returns the timer of a file system, or nil if its outermost layer is not a Timed.
func TimerOf(fs FS) *StallTimer {
	if timed, ok := fs.(*Timed); ok {
		return timed.timer
	}
	return nil
}

// Unwrap implements FS.
func (t *Timed) Unwrap() pebblevfs.FS { return t.FS }

func (t *Timed) file(f pebblevfs.File, err error) (pebblevfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &timedFile{f, t.timer}, nil
}

// OpenLog implements FS.
func (t *Timed) OpenLog(name string) (LogFile, error) {
	defer t.timer.Begin().End()
	f, err := t.FS.OpenLog(name)
	if err != nil {
		return nil, err
	}
	return &timedLogFile{f, t.timer}, nil
}

// Create implements FS.
func (t *Timed) Create(name string, category pebblevfs.DiskWriteCategory) (pebblevfs.File, error) {
	defer t.timer.Begin().End()
	return t.file(t.FS.Create(name, category))
}

// Open implements FS.
func (t *Timed) Open(name string, opts ...pebblevfs.OpenOption) (pebblevfs.File, error) {
	defer t.timer.Begin().End()
	return t.file(t.FS.Open(name, opts...))
}

// OpenReadWrite implements FS.
func (t *Timed) OpenReadWrite(
	name string, category pebblevfs.DiskWriteCategory, opts ...pebblevfs.OpenOption,
) (pebblevfs.File, error) {
	defer t.timer.Begin().End()
	return t.file(t.FS.OpenReadWrite(name, category, opts...))
}

// OpenDir implements FS.
func (t *Timed) OpenDir(name string) (pebblevfs.File, error) {
	defer t.timer.Begin().End()
	return t.file(t.FS.OpenDir(name))
}

// ReuseForWrite implements FS.
func (t *Timed) ReuseForWrite(
	oldname, newname string, category pebblevfs.DiskWriteCategory,
) (pebblevfs.File, error) {
	defer t.timer.Begin().End()
	return t.file(t.FS.ReuseForWrite(oldname, newname, category))
}

// Link implements FS.
func (t *Timed) Link(oldname, newname string) error {
	defer t.timer.Begin().End()
	return t.FS.Link(oldname, newname)
}

// Remove implements FS.
func (t *Timed) Remove(name string) error {
	defer t.timer.Begin().End()
	return t.FS.Remove(name)
}

// RemoveAll implements FS.
func (t *Timed) RemoveAll(name string) error {
	defer t.timer.beginBulk().End()
	return t.FS.RemoveAll(name)
}

// Rename implements FS.
func (t *Timed) Rename(oldname, newname string) error {
	defer t.timer.Begin().End()
	return t.FS.Rename(oldname, newname)
}

// MkdirAll implements FS.
func (t *Timed) MkdirAll(dir string, perm os.FileMode) error {
	defer t.timer.Begin().End()
	return t.FS.MkdirAll(dir, perm)
}

// Lock implements FS.
func (t *Timed) Lock(name string) (io.Closer, error) {
	defer t.timer.Begin().End()
	return t.FS.Lock(name)
}

// List implements FS.
func (t *Timed) List(dir string) ([]string, error) {
	defer t.timer.Begin().End()
	return t.FS.List(dir)
}

// Stat implements FS.
func (t *Timed) Stat(name string) (pebblevfs.FileInfo, error) {
	defer t.timer.Begin().End()
	return t.FS.Stat(name)
}

// GetDiskUsage implements FS.
func (t *Timed) GetDiskUsage(path string) (pebblevfs.DiskUsage, error) {
	defer t.timer.Begin().End()
	return t.FS.GetDiskUsage(path)
}

// SyncDir implements FS.
func (t *Timed) SyncDir(dir string) error {
	defer t.timer.endSync(t.timer.Begin())
	return t.FS.SyncDir(dir)
}

// ReadFile implements FS.
func (t *Timed) ReadFile(name string) ([]byte, error) {
	defer t.timer.Begin().End()
	return t.FS.ReadFile(name)
}

// WriteFileAtomic implements FS.
func (t *Timed) WriteFileAtomic(name string, data []byte) error {
	defer t.timer.endSync(t.timer.Begin())
	return t.FS.WriteFileAtomic(name, data)
}

// Reserves implements FS.
func (t *Timed) Reserves(dir string) (bool, error) {
	defer t.timer.Begin().End()
	return t.FS.Reserves(dir)
}

// timedLogFile is a LogFile of a Timed.
type timedLogFile struct {
	inner LogFile
	timer *StallTimer
}

// ReadAt implements LogFile.
func (f *timedLogFile) ReadAt(p []byte, off int64) (int, error) {
	defer f.timer.Begin().End()
	return f.inner.ReadAt(p, off)
}

// WriteAt implements LogFile.
func (f *timedLogFile) WriteAt(p []byte, off int64) (int, error) {
	defer f.timer.Begin().End()
	return f.inner.WriteAt(p, off)
}

// SyncData implements LogFile.
func (f *timedLogFile) SyncData() error {
	defer f.timer.endSync(f.timer.Begin())
	return f.inner.SyncData()
}

// Sync implements LogFile.
func (f *timedLogFile) Sync() error {
	defer f.timer.endSync(f.timer.Begin())
	return f.inner.Sync()
}

// Close implements LogFile.
func (f *timedLogFile) Close() error {
	defer f.timer.Begin().End()
	return f.inner.Close()
}

// ReadDirect implements LogFile.
func (f *timedLogFile) ReadDirect(p []byte, off int64) (int, error) {
	defer f.timer.Begin().End()
	return f.inner.ReadDirect(p, off)
}

// WriteDirect implements LogFile.
func (f *timedLogFile) WriteDirect(p []byte, off int64) error {
	defer f.timer.Begin().End()
	return f.inner.WriteDirect(p, off)
}

// WriteDirectAll implements LogFile.
func (f *timedLogFile) WriteDirectAll(bufs [][]byte, off int64) error {
	defer f.timer.Begin().End()
	return f.inner.WriteDirectAll(bufs, off)
}

// Allocate implements LogFile.
func (f *timedLogFile) Allocate(off, n int64) error {
	defer f.timer.Begin().End()
	return f.inner.Allocate(off, n)
}

// Truncate implements LogFile.
func (f *timedLogFile) Truncate(size int64) error {
	defer f.timer.Begin().End()
	return f.inner.Truncate(size)
}

// Size implements LogFile.
func (f *timedLogFile) Size() (int64, error) {
	defer f.timer.Begin().End()
	return f.inner.Size()
}

// CheckLinked implements linkChecker. It does not wait for the disk.
func (f *timedLogFile) CheckLinked() error { return CheckLinked(f.inner) }

// timedFile is any other file of a Timed.
type timedFile struct {
	pebblevfs.File
	timer *StallTimer
}

// ReadAt implements Pebble's File.
func (f *timedFile) ReadAt(p []byte, off int64) (int, error) {
	defer f.timer.Begin().End()
	return f.File.ReadAt(p, off)
}

// WriteAt implements Pebble's File.
func (f *timedFile) WriteAt(p []byte, off int64) (int, error) {
	defer f.timer.Begin().End()
	return f.File.WriteAt(p, off)
}

// SyncData implements Pebble's File.
func (f *timedFile) SyncData() error {
	defer f.timer.endSync(f.timer.Begin())
	return f.File.SyncData()
}

// Sync implements Pebble's File.
func (f *timedFile) Sync() error {
	defer f.timer.endSync(f.timer.Begin())
	return f.File.Sync()
}

// Close implements Pebble's File.
func (f *timedFile) Close() error {
	defer f.timer.Begin().End()
	return f.File.Close()
}

// Read implements Pebble's File.
func (f *timedFile) Read(p []byte) (int, error) {
	defer f.timer.Begin().End()
	return f.File.Read(p)
}

// Write implements Pebble's File.
func (f *timedFile) Write(p []byte) (int, error) {
	defer f.timer.Begin().End()
	return f.File.Write(p)
}

// Preallocate implements Pebble's File.
func (f *timedFile) Preallocate(off, n int64) error {
	defer f.timer.Begin().End()
	return f.File.Preallocate(off, n)
}

// Prefetch implements Pebble's File.
func (f *timedFile) Prefetch(off, n int64) error {
	defer f.timer.Begin().End()
	return f.File.Prefetch(off, n)
}

// Stat implements Pebble's File.
func (f *timedFile) Stat() (pebblevfs.FileInfo, error) {
	defer f.timer.Begin().End()
	return f.File.Stat()
}

// SyncTo implements Pebble's File.
func (f *timedFile) SyncTo(length int64) (fullSync bool, err error) {
	defer f.timer.Begin().End()
	return f.File.SyncTo(length)
}
