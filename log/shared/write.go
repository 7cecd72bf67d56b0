package shared

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// hugeWriteBytesMin is the size from which a write is assembled in a huge page.
const hugeWriteBytesMin = 128 << 10

// openFile is a shared file that is still being written.
type openFile struct {
	id       FileID
	path     string
	file     vfs.LogFile
	size     int64
	used     int64        // guarded by Store.writing
	refs     atomic.Int32 // 1 while it is the current file, and 1 for each write
	isListed atomic.Bool  // its directory entry is durable
}

// Write is space for one write to a shared file. Several writes may be in flight. Their extents
// must be added to the maps in the order of the calls of Begin.
type Write struct {
	store *Store
	file  *openFile
	// File and At are where the bytes go. Padding zeros follow them.
	File        FileID
	At, Padding int64
	bytes       int64
}

// Begin allocates the space for n bytes. A new file gets an ID of at least floor, with which the
// caller prevents the reuse of a lost file's ID. On success, the caller must call End.
func (s *Store) Begin(n int64, floor FileID) (*Write, error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	padded := alignUp(n)
	if f := s.writing.current; f == nil || f.used+padded > f.size {
		s.sealLocked()
		if err := s.createLocked(max(padded, alignUp(s.FileBytes())), floor); err != nil {
			return nil, err
		}
	}
	f := s.writing.current
	w := &Write{store: s, file: f, File: f.id, At: f.used, Padding: padded - n, bytes: n}
	f.used += padded
	f.refs.Add(1)
	return w, nil
}

func alignUp(n int64) int64 { return (n + vfs.DirectAlign - 1) &^ (vfs.DirectAlign - 1) }

// createLocked creates the next file. It gets its length at once, because ext4 serializes the
// direct writes that extend a file.
func (s *Store) createLocked(size int64, floor FileID) (err error) {
	if !s.writing.hasDir {
		if err := makeDir(s.o.FS, s.dir); err != nil {
			return fmt.Errorf("prepare the directory %s: %w", s.dir, err)
		}
		s.writing.hasDir = true
	}
	id := max(s.writing.next, floor)
	if v := s.o.Inventory; int64(id) >= v.Number(DirName) {
		v.Set(DirName, int64(id)+idsReserved)
		v.Save()
	}
	f := &openFile{id: id, path: s.pathOf(id), size: size}
	s.writing.next = id + 1
	s.mu.Lock()
	s.mu.open, s.mu.nextID = append(s.mu.open, id), id+1
	s.mu.Unlock()
	f.refs.Store(1)
	f.file, err = s.o.FS.OpenLog(f.path)
	if err == nil {
		if _, err = s.o.Reserve.Preallocate(f.file, f.path, 0, size, size); err == nil {
			err = f.file.Truncate(size)
		}
	}
	if err != nil {
		s.release(f)
		return fmt.Errorf("create shared file %s: %w", f.path, err)
	}
	s.writing.current = f
	return nil
}

// Seal ends the writes to the current file, so that it can be collected.
func (s *Store) Seal() {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.sealLocked()
}

func (s *Store) sealLocked() {
	if f := s.writing.current; f != nil {
		s.writing.current = nil
		s.release(f)
	}
}

// release drops a reference. The last one frees the unused end of the file, and hands the file to
// Collect.
func (s *Store) release(f *openFile) {
	if f.refs.Add(-1) > 0 {
		return
	}
	var err error
	if f.file != nil {
		// After a failure, the unused end merely counts as dead bytes.
		err = errors.Join(f.file.Truncate(f.used), f.file.Close())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.open = slices.DeleteFunc(s.mu.open, func(id FileID) bool { return id == f.id })
	s.mu.finished = append(s.mu.finished, Usage{ID: f.id, Size: f.used, Live: f.used})
	if err != nil || f.used == 0 {
		s.mu.stale = s.mu.stale.With(Span{f.id, f.id})
	}
}

// Store durably writes the bytes for which Begin has allocated the space. A shortage of space or
// descriptors leaves the other writes intact. Any other error is fatal.
func (w *Write) Store(pieces [][]byte) error {
	f := w.file
	if err := w.write(pieces); err != nil {
		return fmt.Errorf("write shared file %s at byte %d: %w", f.path, w.At, err)
	}
	if err := f.file.SyncData(); err != nil {
		return syncError(f.path, err)
	}
	if err := vfs.CheckLinked(f.file); err != nil {
		return syncError(f.path, err)
	}
	if !f.isListed.Load() {
		if err := w.store.o.FS.SyncDir(w.store.dir); err != nil {
			return syncError(w.store.dir, err)
		}
		f.isListed.Store(true)
	}
	return nil
}

// write copies the pieces into aligned memory, and writes that whenever it is full.
func (w *Write) write(pieces [][]byte) error {
	var buf []byte
	if w.bytes < hugeWriteBytesMin {
		buf = vfs.AlignedBuffer(int(w.bytes + w.Padding))
	} else {
		huge, ok := w.store.buffers.Get().(*vfs.HugeBuffer)
		if !ok {
			huge = vfs.NewHugeBuffer()
		}
		defer w.store.buffers.Put(huge)
		buf = huge.Bytes()
	}
	at, filled := w.At, 0
	for _, p := range pieces {
		for len(p) > 0 {
			if filled == len(buf) {
				if err := w.file.file.WriteDirect(buf, at); err != nil {
					return err
				}
				at, filled = at+int64(filled), 0
			}
			n := copy(buf[filled:], p)
			filled, p = filled+n, p[n:]
		}
	}
	buf = buf[:filled+int(w.Padding)]
	clear(buf[filled:])
	return w.file.file.WriteDirect(buf, at)
}

// End is called when the write's extents are in their maps. isComplete is false if any of its bytes
// got no extent.
func (w *Write) End(isComplete bool) {
	if !isComplete {
		w.store.markStale(Span{w.File, w.File})
	}
	w.store.release(w.file)
}
