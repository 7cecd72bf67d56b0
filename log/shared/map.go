package shared

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sort"
	"sync/atomic"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chronosdb/chronosdb/log/background"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// rereadsMax bounds how often a read starts again because the map has changed.
const rereadsMax = 16

// Map holds the extents of one segment. The newest are pending in memory, and the commit journal
// keeps them durable. The others are in a file that is opened for each use, so a map costs the same
// memory for any size of segment.
//
// Add and the reads may be called from any goroutine. The owner serializes the other methods. Those
// that say so accept a nil Map, which has no extents.
type Map struct {
	fs    vfs.FS
	path  string
	store *Store // nil for a map that no collector needs to know

	gate background.Gate

	// changes counts the events after which a file that a reader was about to open may be gone.
	changes atomic.Int64
	// hasFile tells a file that was moved away from one that the map does not need.
	hasFile atomic.Bool

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		// pending is replaced or appended to, but never changed in place. The size of the commit journal
		// bounds it, because the journal's release flushes the log.
		pending []Extent
		added   Span // the files of all extents that Add has received
		stored  Span // contains the files of the other extents

		isRetired bool
		held      pebblevfs.File // the file of a retired map, if it had one
		heldErr   error          // why that file could not be opened
	}
}

// OpenMap returns the map whose file has the given path, which need not exist. It does no I/O. The
// store may be nil. Otherwise the map keeps its shared files from being removed until Release.
func OpenMap(fsys vfs.FS, path string, store *Store) *Map {
	m := &Map{fs: fsys, path: path, store: store}
	m.mu.stored = allFiles
	store.register(m)
	return m
}

// Add appends an extent whose bytes are durable.
func (m *Map) Add(e Extent) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.pending = append(m.mu.pending, e)
	m.mu.added = m.mu.added.With(Span{e.File, e.File})
}

// Pending returns the extents that Sync has not stored yet. m may be nil.
func (m *Map) Pending() []Extent {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clip(m.mu.pending)
}

// span returns a span that contains the files of all extents.
func (m *Map) span() Span {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.stored.With(m.mu.added)
}

// withFile calls use with the current version of the file.
func (m *Map) withFile(use func(f *mapFile)) (err error) {
	m.mu.Lock()
	isRetired, file, err := m.mu.isRetired, m.mu.held, m.mu.heldErr
	m.mu.Unlock()
	if !isRetired {
		if file, err = m.open(); file != nil {
			defer file.Close()
		}
	}
	if err != nil {
		return err
	}
	f := &mapFile{}
	if file != nil {
		f = newMapFile(file, m.path)
	}
	use(f)
	return f.err
}

// open opens the map's file. It returns nil if there is none.
func (m *Map) open() (pebblevfs.File, error) {
	hadFile := m.hasFile.Load()
	f, err := m.fs.Open(m.path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && !(hadFile && m.hasFile.Load()):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("open %s: %w", m.path, err)
	}
	return f, nil
}

// consistently repeats read until the map has not changed meanwhile.
func (m *Map) consistently(read func() error) error {
	for range rereadsMax {
		before := m.changes.Load()
		if err := read(); m.changes.Load() == before {
			return err
		}
	}
	return fmt.Errorf("%s keeps changing during a read", m.path)
}

// between is like mapFile.between, but includes the pending extents.
func (m *Map) between(begins, ends func(Extent) bool) (found []Extent, err error) {
	// Sync moves extents from memory to the file, so they are read in the same order.
	pending := m.Pending()
	if len(pending) == 0 || begins(pending[0]) {
		err = m.withFile(func(f *mapFile) {
			found = f.between(nil, begins, func(e Extent) bool {
				return ends(e) || len(pending) > 0 && e.Pos >= pending[0].Pos
			})
			last, _ := f.last()
			if f.err == nil {
				m.setStored(Span{f.first.File, last.File})
			}
		})
	}
	pending = pending[sort.Search(len(pending), func(i int) bool { return begins(pending[i]) }):]
	n := sort.Search(len(pending), func(i int) bool { return ends(pending[i]) })
	return append(found, pending[:n]...), err
}

// setStored narrows the span of the stored extents when the file is first read.
func (m *Map) setStored(s Span) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.stored == allFiles {
		m.mu.stored = s
	}
}

// find returns the extents that overlap the range [from, to) of the segment.
func (m *Map) find(from, to int64) ([]Extent, error) {
	return m.between(func(e Extent) bool { return e.End() > from },
		func(e Extent) bool { return e.Pos >= to })
}

// Find returns the extents that overlap the range [from, to) of the segment. m may be nil.
func (m *Map) Find(from, to int64) (found []Extent, err error) {
	if m == nil {
		return nil, nil
	}
	err = m.consistently(func() error {
		found, err = m.find(from, to)
		return err
	})
	return found, err
}

// StoredEnd returns the position after the last extent in the map's file, or 0. From then on, the
// loss of that file is an error. The owner serializes it with the changes. m may be nil.
func (m *Map) StoredEnd() (end int64, err error) {
	if m != nil {
		err = m.withFile(func(f *mapFile) {
			last, _ := f.last()
			end = last.End()
			m.hasFile.Store(f.file != nil)
		})
	}
	return end, err
}

// InFiles returns the extents in the given files. m may be nil.
func (m *Map) InFiles(files Span) (found []Extent, err error) {
	if m == nil || !m.span().overlaps(files) {
		return nil, nil
	}
	err = m.consistently(func() error {
		found, err = m.between(func(e Extent) bool { return e.File >= files.First },
			func(e Extent) bool { return e.File > files.Last })
		return err
	})
	return found, err
}

// Retire must be called before the map's file is removed with its segment. It keeps the file open,
// so that readers of the segment can continue. m may be nil.
func (m *Map) Retire() {
	if m == nil {
		return
	}
	file, err := m.open()
	m.mu.Lock()
	if !m.mu.isRetired {
		m.mu.isRetired, m.mu.held, m.mu.heldErr, file = true, file, err, nil
		m.changes.Add(1)
	}
	m.mu.Unlock()
	if file != nil {
		_ = file.Close() // It was only opened.
	}
	m.store.markStale(m.span())
}

func (m *Map) isRetired() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.isRetired
}

// Release ends the use of the map. Unless it is retired, its file keeps referring to the shared
// files for as long as it exists. m may be nil.
func (m *Map) Release() {
	if m == nil {
		return
	}
	m.mu.Lock()
	isRetired, held := m.mu.isRetired, m.mu.held
	m.mu.held, m.mu.heldErr = nil, nil
	m.changes.Add(1)
	m.mu.Unlock()
	if held != nil {
		_ = held.Close() // It was only read.
	}
	m.store.unregister(m, isRetired)
}

// Inspect calls fn for each entry of a map's file. isValid is false for an entry that the server
// ignores, because it is corrupt or a crash has left it.
func Inspect(fsys vfs.FS, path string, fn func(at int64, e Extent, isValid bool) error) error {
	file, err := fsys.Open(path)
	if err != nil {
		return fmt.Errorf("open %s: %w", path, err)
	}
	defer file.Close()
	f := newMapFile(file, path)
	for i := 0; i < f.entries && err == nil; i++ {
		if e, ok := f.at(i); f.err == nil {
			err = fn(int64(i)*entryBytes, e, ok)
		}
	}
	return errors.Join(err, f.err)
}
