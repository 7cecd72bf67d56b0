package txnindex

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// blockEntries is how many entries are read or written at once: 32 KiB.
const blockEntries = 910

// file is the index file, open for reading.
type file struct {
	pebblevfs.File
	path    string
	entries int64 // number of entries according to the file size
}

func openFile(fsys vfs.FS, path string) (*file, error) {
	in, err := fsys.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if err != nil {
		return nil, fmt.Errorf("open transaction index: %w", err)
	}
	f := &file{File: in, path: path}
	info, err := in.Stat()
	if err == nil {
		f.entries = info.Size()/entryBytes - 1
		var header []byte
		if header, err = f.read(-1, 1); err == nil {
			err = checkHeader(header)
		}
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("transaction index %s: %w", path, err), in.Close())
	}
	return f, nil
}

// read returns the bytes of n entries from index at. The header has index -1.
func (f *file) read(at int64, n int) ([]byte, error) {
	p := make([]byte, n*entryBytes)
	got, err := f.ReadAt(p, (at+1)*entryBytes)
	if got == len(p) {
		return p, nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%w: %s ends within entry %d", ErrCorrupt, f.path,
			at+int64(got/entryBytes))
	}
	return nil, fmt.Errorf("read transaction index %s: %w", f.path, err)
}

func (f *file) entry(at int64) (Txn, error) {
	p, err := f.read(at, 1)
	if err != nil {
		return Txn{}, err
	}
	return decode(p)
}

// search returns the index of the first of n entries whose marker is at or after from, or n.
func (f *file) search(n int64, from batch.Offset) (int64, error) {
	low, high := int64(0), n
	for low < high {
		middle := low + (high-low)/2
		t, err := f.entry(middle)
		if err != nil {
			return 0, err
		}
		if t.Marker < from {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low, nil
}

// each calls fn with the entries in [at, end), a block at a time, until fn returns false.
func (f *file) each(at, end int64, fn func(txns []Txn) bool) error {
	txns := make([]Txn, 0, min(end-at, blockEntries))
	for at < end {
		p, err := f.read(at, int(min(end-at, blockEntries)))
		if err != nil {
			return err
		}
		txns = txns[:0]
		for ; len(p) > 0; p = p[entryBytes:] {
			t, err := decode(p)
			if err != nil {
				return err
			}
			txns = append(txns, t)
		}
		if !fn(txns) {
			return nil
		}
		at += int64(len(txns))
	}
	return nil
}

// write writes txns after the first keep entries of the file, truncates the remainder and syncs.
func (x *Index) write(keep int64, txns []Txn) error {
	w, err := newWriter(x.fs, x.path, keep)
	if err != nil {
		return err
	}
	for _, t := range txns {
		if err = w.add(t); err != nil {
			break
		}
	}
	if err := w.finish(err); err != nil || keep > 0 {
		return err
	}
	return x.fs.SyncDir(x.fs.PathDir(x.path)) // The file may be new.
}

// replace atomically replaces the file with the entries that fill passes to add.
func (x *Index) replace(fill func(add func(Txn) error) error) error {
	tmp := x.path + ".tmp"
	w, err := newWriter(x.fs, tmp, 0)
	if err != nil {
		return err
	}
	if err := w.finish(fill(w.add)); err != nil {
		return errors.Join(err, x.fs.Remove(tmp))
	}
	if err := x.swap(tmp, w.entries); err != nil {
		return err
	}
	// Make the rename durable before any append. Otherwise a power failure could restore the old file
	// and lose the appended entries.
	return x.fs.SyncDir(x.fs.PathDir(x.path))
}

func (x *Index) swap(tmp string, entries int64) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	// Increment before the rename, so that a reader that uses the old entry count with the new file
	// retries.
	x.removals.Add(1)
	if err := x.fs.Rename(tmp, x.path); err != nil {
		return fmt.Errorf("replace transaction index: %w", err)
	}
	x.mu.saved, x.mu.corrupt = entries, false
	return nil
}

// writer buffers entries and writes them in blocks.
type writer struct {
	out     vfs.LogFile
	path    string
	entries int64 // number of entries in the file, excluding buf
	buf     []byte
}

// newWriter opens a file to write after its first keep entries. If keep is 0, it writes the header.
func newWriter(fsys vfs.FS, path string, keep int64) (*writer, error) {
	out, err := fsys.OpenLog(path)
	if err != nil {
		return nil, fmt.Errorf("open transaction index: %w", err)
	}
	w := &writer{out: out, path: path, entries: keep}
	if keep == 0 {
		if _, err := out.WriteAt(appendHeader(nil), 0); err != nil {
			return nil, w.finish(err)
		}
	}
	return w, nil
}

func (w *writer) add(t Txn) error {
	w.buf = t.append(w.buf)
	if len(w.buf) < blockEntries*entryBytes {
		return nil
	}
	return w.flush()
}

func (w *writer) flush() error {
	_, err := w.out.WriteAt(w.buf, (w.entries+1)*entryBytes)
	w.entries += int64(len(w.buf) / entryBytes)
	w.buf = w.buf[:0]
	return err
}

// finish flushes, truncates and syncs the file unless err is set. It always closes the file.
func (w *writer) finish(err error) error {
	if err == nil && len(w.buf) > 0 {
		err = w.flush()
	}
	if err == nil {
		err = w.out.Truncate((w.entries + 1) * entryBytes)
	}
	if err == nil {
		err = w.out.SyncData()
	}
	if err = errors.Join(err, w.out.Close()); err != nil {
		return fmt.Errorf("write transaction index %s: %w", w.path, err)
	}
	return nil
}
