package shared

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	// pieceBytesMax is the largest single read, and readsMax the most that all large reads of a node
	// have in flight. A cloud volume needs four to reach its operations per second.
	pieceBytesMax, readsMax = 128 << 10, 6
	// ancestorsMax is how far above its log the data directory may be.
	ancestorsMax = 3
)

// Access says how a read treats the shared files.
type Access uint8

const (
	// Cached reads through the page cache, where the readers of neighboring logs meet. Bytes that a
	// shared file has lost are zeros.
	Cached Access = iota
	// Uncached is like Cached, but reads what is really on the disk.
	Uncached
	// Complete is like Cached, but fails if a shared file has lost any of the bytes.
	Complete
)

// piece is one read of a file.
type piece struct {
	file  io.ReaderAt
	dst   []byte
	at    int64
	id    FileID // 0 for the segment's own file
	begin int    // position of dst in the caller's buffer
	n     int
	err   error
}

// ReadAt works like io.ReaderAt on the segment, whose own file supplies the bytes outside the
// extents. m may be nil.
func (m *Map) ReadAt(own io.ReaderAt, p []byte, pos int64, access Access) (n int, err error) {
	if m == nil {
		return own.ReadAt(p, pos)
	}
	err = m.consistently(func() error {
		n, err = m.read(own, p, pos, access)
		return err
	})
	return n, err
}

func (m *Map) read(own io.ReaderAt, p []byte, pos int64, access Access) (int, error) {
	extents, err := m.find(pos, pos+int64(len(p)))
	if err != nil {
		return 0, err
	}
	if len(extents) == 0 {
		return own.ReadAt(p, pos)
	}
	// One file is open at a time, because a sparse log has an extent in each of many files.
	done := 0
	for len(extents) > 0 {
		n := 1
		for n < len(extents) && extents[n].File == extents[0].File {
			n++
		}
		to := len(p)
		if n < len(extents) {
			to = int(extents[n].Pos - pos)
		}
		got, err := m.readFromFile(own, p[done:to], pos+int64(done), extents[:n], access)
		done += got
		if err != nil {
			return done, err
		}
		extents = extents[n:]
	}
	return done, nil
}

// readFromFile is like read for a range whose extents are all in one file.
func (m *Map) readFromFile(
	own io.ReaderAt, p []byte, pos int64, extents []Extent, access Access,
) (int, error) {
	path := m.PathOf(extents[0].File)
	file, err := openReader(m.fs, path, access)
	if err != nil {
		return 0, fmt.Errorf("open shared file %s: %w", path, err)
	}
	defer file.Close()
	pieces := divide(own, file, p, pos, extents)
	m.readAll(pieces, access)
	for _, k := range pieces {
		switch {
		case k.n == len(k.dst):
		case k.id == 0:
			return k.begin + k.n, k.err
		case !errors.Is(k.err, io.EOF):
			return k.begin, fmt.Errorf("read shared file %s at byte %d: %w", path, k.at, k.err)
		case access == Complete:
			m.store.markStale(Span{k.id, k.id}) // The next plan must know what the file has lost.
			return k.begin, fmt.Errorf("shared file %s is missing, or ends before byte %d", path,
				k.at+int64(len(k.dst)))
		default:
			clear(k.dst[k.n:])
		}
	}
	return len(p), nil
}

// divide returns the reads that fill p.
func divide(own, file io.ReaderAt, p []byte, pos int64, extents []Extent) (pieces []piece) {
	done := 0
	add := func(file io.ReaderAt, id FileID, at int64, length int) {
		for end := done + length; done < end; {
			n := min(end-done, pieceBytesMax)
			pieces = append(pieces, piece{file: file, dst: p[done : done+n], at: at, id: id, begin: done})
			done, at = done+n, at+int64(n)
		}
	}
	for _, e := range extents {
		e = e.within(pos+int64(done), pos+int64(len(p)))
		if e.Length > 0 {
			add(own, 0, pos+int64(done), int(e.Pos-pos)-done)
			add(file, e.File, e.At, int(e.Length))
		}
	}
	add(own, 0, pos+int64(done), len(p)-done)
	return pieces
}

// readAll performs the reads. A lookup of one header does not wait for a turn, because an append
// may need it.
func (m *Map) readAll(pieces []piece, access Access) {
	s := m.store
	read := func(k *piece) {
		if s == nil || k.id == 0 || access == Uncached { // The caller limits these.
			k.n, k.err = k.file.ReadAt(k.dst, k.at)
		} else {
			k.n, k.err = m.gate.ReadAt(s.o.Background, k.file, k.dst, k.at)
		}
	}
	if s == nil || s.o.Manual || len(pieces) <= 2 {
		for i := range pieces {
			read(&pieces[i])
		}
		return
	}
	task.Each(len(pieces), readsMax, func(i int) {
		s.reads <- struct{}{}
		read(&pieces[i])
		<-s.reads
	})
}

type reader interface {
	io.ReaderAt
	io.Closer
}

// openReader opens a shared file. A missing file is empty.
func openReader(fsys vfs.FS, path string, access Access) (f reader, err error) {
	if access == Uncached {
		f, err = vfs.OpenUncached(fsys, path)
	} else {
		f, err = fsys.Open(path)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return missing{}, nil
	}
	return f, err
}

type missing struct{}

func (missing) ReadAt([]byte, int64) (int, error) { return 0, io.EOF }
func (missing) Close() error                      { return nil }

// PathOf returns the path of a shared file. A map without a store looks for their directory above
// its own.
func (m *Map) PathOf(id FileID) string {
	if m.store != nil {
		return m.store.pathOf(id)
	}
	dir := m.fs.PathDir(m.path)
	usual := m.fs.PathJoin(dir, "..", "..", DirName, id.Name())
	for range ancestorsMax {
		dir = m.fs.PathJoin(dir, "..")
		if info, err := m.fs.Stat(m.fs.PathJoin(dir, DirName)); err == nil && info.IsDir() {
			return m.fs.PathJoin(dir, DirName, id.Name())
		}
	}
	return usual
}

// Explain adds to the description of a corrupt batch where it is stored, if that is a shared file.
// m may be nil.
func (m *Map) Explain(pos int64, corruption error) error {
	found, _ := m.Find(pos, pos+1) // The corruption is what must be reported.
	if len(found) == 0 {
		return corruption
	}
	e := found[0].within(pos, found[0].End())
	path, state := m.PathOf(e.File), ""
	if info, err := m.fs.Stat(path); errors.Is(err, fs.ErrNotExist) {
		state = ", which is missing"
	} else if err == nil && info.Size() < e.At+e.Length {
		state = fmt.Sprintf(", which ends at byte %d", info.Size())
	}
	return fmt.Errorf("%w; the batch is stored at byte %d of shared file %s%s", corruption, e.At,
		path, state)
}

// Repair durably overwrites those bytes of a range that are in shared files, and creates a file
// that is missing. m may be nil.
func (m *Map) Repair(p []byte, pos int64) error {
	extents, err := m.Find(pos, pos+int64(len(p)))
	for i := 0; i < len(extents) && err == nil; i++ {
		e := extents[i].within(pos, pos+int64(len(p)))
		path := m.PathOf(e.File)
		if err = overwrite(m.fs, path, p[e.Pos-pos:e.End()-pos], e.At); err != nil {
			err = fmt.Errorf("shared file %s at byte %d: %w", path, e.At, err)
		}
		m.store.markStale(Span{e.File, e.File}) // The store may not know the file or its size.
	}
	return err
}

func overwrite(fsys vfs.FS, path string, p []byte, at int64) error {
	dir := fsys.PathDir(path)
	if err := makeDir(fsys, dir); err != nil {
		return err
	}
	f, err := fsys.OpenLog(path)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(p, at); err == nil {
		err = f.SyncData()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}
