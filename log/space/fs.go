package space

import (
	"io"
	"os"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// FS returns the Reserve's file system with one change: an operation that finds the disk full draws
// on the reserve, and is repeated. That excludes syncs, which must never be repeated, and
// LogFile.Allocate, for which there is Preallocate.
func (r *Reserve) FS() vfs.FS { return &drawingFS{r.o.FS, r} }

type drawingFS struct {
	vfs.FS
	r *Reserve
}

// Unwrap implements vfs.FS.
func (d *drawingFS) Unwrap() pebblevfs.FS { return d.FS }

// retry is Reserve.retry for an operation on the name of a file.
func (d *drawingFS) retry(name string, op func() error) error {
	return d.r.retry(d.r.shareOf(name), 0, op)
}

func (d *drawingFS) file(s Share, open func() (pebblevfs.File, error)) (pebblevfs.File, error) {
	f := &drawingFile{r: d.r, share: s}
	err := d.r.retry(s, 0, func() (err error) {
		f.File, err = open()
		return err
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Create implements vfs.FS.
func (d *drawingFS) Create(name string, c pebblevfs.DiskWriteCategory) (pebblevfs.File, error) {
	return d.file(d.r.o.ShareOf(name, c),
		func() (pebblevfs.File, error) { return d.FS.Create(name, c) })
}

// OpenReadWrite implements vfs.FS.
func (d *drawingFS) OpenReadWrite(
	name string, c pebblevfs.DiskWriteCategory, opts ...pebblevfs.OpenOption,
) (pebblevfs.File, error) {
	return d.file(d.r.o.ShareOf(name, c),
		func() (pebblevfs.File, error) { return d.FS.OpenReadWrite(name, c, opts...) })
}

// OpenLog implements vfs.FS.
func (d *drawingFS) OpenLog(name string) (vfs.LogFile, error) {
	f := &drawingLogFile{r: d.r, share: d.r.shareOf(name)}
	err := d.r.retry(f.share, 0, func() (err error) {
		f.LogFile, err = d.FS.OpenLog(name)
		return err
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Rename implements vfs.FS. It may need a new block for the directory.
func (d *drawingFS) Rename(from, to string) error {
	return d.retry(to, func() error { return d.FS.Rename(from, to) })
}

// Remove implements vfs.FS. It needs space on a file system that copies on write.
func (d *drawingFS) Remove(name string) error {
	return d.r.retry(ShareAll, 0, func() error { return d.FS.Remove(name) })
}

// RemoveAll implements vfs.FS.
func (d *drawingFS) RemoveAll(name string) error {
	return d.r.retry(ShareAll, 0, func() error { return d.FS.RemoveAll(name) })
}

// MkdirAll implements vfs.FS.
func (d *drawingFS) MkdirAll(dir string, perm os.FileMode) error {
	return d.retry(dir, func() error { return d.FS.MkdirAll(dir, perm) })
}

// Lock implements vfs.FS.
func (d *drawingFS) Lock(name string) (lock io.Closer, err error) {
	err = d.retry(name, func() (err error) {
		lock, err = d.FS.Lock(name)
		return err
	})
	return lock, err
}

// WriteFileAtomic implements vfs.FS. Each of its steps draws on the reserve by itself.
func (d *drawingFS) WriteFileAtomic(name string, data []byte) error {
	return vfs.WriteFileAtomic(d, name, data)
}

type drawingLogFile struct {
	vfs.LogFile
	r     *Reserve
	share Share
}

// CheckLinked serves vfs.CheckLinked.
func (f *drawingLogFile) CheckLinked() error { return vfs.CheckLinked(f.LogFile) }

// WriteAt implements vfs.LogFile.
func (f *drawingLogFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.r.retry(f.share, int64(len(p)), func() (err error) {
		n, err = f.LogFile.WriteAt(p, off)
		return err
	})
	return n, err
}

// WriteDirect implements vfs.LogFile.
func (f *drawingLogFile) WriteDirect(p []byte, off int64) error {
	return f.r.retry(f.share, int64(len(p)), func() error { return f.LogFile.WriteDirect(p, off) })
}

// WriteDirectAll implements vfs.LogFile.
func (f *drawingLogFile) WriteDirectAll(bufs [][]byte, off int64) error {
	var n int64
	for _, p := range bufs {
		n += int64(len(p))
	}
	return f.r.retry(f.share, n, func() error { return f.LogFile.WriteDirectAll(bufs, off) })
}

// Truncate implements vfs.LogFile.
func (f *drawingLogFile) Truncate(size int64) error {
	return f.r.retry(f.share, 0, func() error { return f.LogFile.Truncate(size) })
}

type drawingFile struct {
	pebblevfs.File
	r     *Reserve
	share Share
}

// Write implements Pebble's File. It continues after a partial write.
func (f *drawingFile) Write(p []byte) (n int, err error) {
	err = f.r.retry(f.share, int64(len(p)), func() error {
		more, err := f.File.Write(p[n:])
		n += more
		return err
	})
	return n, err
}

// WriteAt implements Pebble's File.
func (f *drawingFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.r.retry(f.share, int64(len(p)), func() (err error) {
		n, err = f.File.WriteAt(p, off)
		return err
	})
	return n, err
}
