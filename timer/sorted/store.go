package sorted

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// Range is the staging offsets [From, To).
type Range struct{ From, To entry.Offset }

// file describes the copies of one range. A file without records only notes that its range has been
// examined.
type file struct {
	Range
	records, bytes int

	contents atomic.Pointer[contents] // nil until the first read
	isBroken atomic.Bool              // a read has failed
	isSparse atomic.Bool              // it has records that the log has lost
}

const (
	nameFormat = "%d-%d-%d-%d.v1"
	// unfinished is the name of the file that is being written.
	unfinished = "unfinished"
)

func (f *file) name() string { return fmt.Sprintf(nameFormat, f.From, f.To, f.records, f.bytes) }

// Store holds the files of one partition. Only one goroutine at a time may call Put and NextChore.
// The other methods are safe for concurrent use.
type Store struct {
	fs     vfs.FS
	dir    string
	logger *zap.Logger

	hasChores atomic.Bool
	mu        struct {
		lockorder.Mutex[lockorder.Leaf]
		// files is sorted by To, and is replaced as a whole. An offset belongs to the first file that
		// ends above it.
		files []*file
	}
}

// NewStore returns an empty store in dir, which need not exist.
func NewStore(fsys vfs.FS, dir string, logger *zap.Logger) *Store {
	return &Store{fs: fsys, dir: dir, logger: logger}
}

// Load finds the files of a new store, whose staging log has the given range. It removes what it
// cannot use.
func (s *Store) Load(log Range) {
	names, err := s.fs.List(s.dir)
	s.warn(err)
	slices.Sort(names)
	for _, name := range names {
		f := &file{}
		_, err := fmt.Sscanf(name, nameFormat, &f.From, &f.To, &f.records, &f.bytes)
		if err != nil || f.name() != name || f.To <= max(f.From, log.From) || f.To > log.To {
			s.warn(s.fs.Remove(s.path(name)))
			continue
		}
		s.insert(f)
	}
}

func (s *Store) path(name string) string { return s.fs.PathJoin(s.dir, name) }

func (s *Store) warn(err error) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.logger.Warn("cannot list or remove sorted copies of scheduled records; "+
			"the next start tries again", zap.String("dir", s.dir), zap.Error(err))
	}
}

func (s *Store) list() []*file {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.files
}

func (s *Store) insert(f *file) {
	if f.records == 0 {
		f.contents.Store(&contents{})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	at, _ := slices.BinarySearchFunc(s.mu.files, f, func(a, b *file) int {
		return cmp.Compare(a.To, b.To)
	})
	s.mu.files = slices.Insert(slices.Clip(s.mu.files), at, f)
}

// remove deletes the files that are unwanted.
func (s *Store) remove(isUnwanted func(f *file) bool) {
	for _, f := range s.list() {
		if isUnwanted(f) {
			s.mu.Lock()
			s.mu.files = slices.DeleteFunc(slices.Clone(s.mu.files), func(g *file) bool { return g == f })
			s.mu.Unlock()
			s.warn(s.fs.Remove(s.path(f.name())))
		}
	}
}

// Clear deletes all files.
func (s *Store) Clear() { s.remove(func(*file) bool { return true }) }

// End returns the staging offset up to which the log has been examined.
func (s *Store) End() entry.Offset {
	if files := s.list(); len(files) > 0 {
		return files[len(files)-1].To
	}
	return 0
}

// Bytes returns the size of all copies.
func (s *Store) Bytes() (n int64) {
	for _, f := range s.list() {
		n += int64(f.bytes)
	}
	return n
}

// Pace writes n bytes by calling write for aligned pieces of them, or returns an error.
type Pace func(n int, write func(from, to int) error) error

// Put stores the copies of a range, in place of the files that end within it.
func (s *Store) Put(r Range, b *Builder, pace Pace) error {
	f := &file{Range: r, records: len(b.copies), bytes: len(b.data)}
	if err := s.write(b, pace); err != nil {
		s.warn(s.fs.Remove(s.path(unfinished)))
		return err
	}
	s.remove(func(old *file) bool { return old.To <= r.To && (old.To > r.From || old.records == 0) })
	if err := s.fs.Rename(s.path(unfinished), s.path(f.name())); err != nil {
		return err
	}
	s.insert(f)
	s.hasChores.Store(true)
	return nil
}

func (s *Store) write(b *Builder, pace Pace) (err error) {
	if err := s.fs.MkdirAll(s.dir, 0o755); err != nil {
		return err
	}
	out, err := s.fs.OpenLog(s.path(unfinished))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	if len(b.copies) == 0 {
		return nil
	}
	if err := out.Allocate(0, int64(len(b.data))); err != nil {
		return err
	}
	err = b.encode(func(piece []byte, at int64) error {
		return pace(len(piece), func(from, to int) error {
			return out.WriteDirect(piece[from:to], at+int64(from))
		})
	})
	if err != nil {
		return err
	}
	return out.SyncData()
}
