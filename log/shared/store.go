package shared

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/background"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	// A file takes 1/reserveDivisor of the disk reserve, within these bounds. The reserve can then
	// hold the copy of any file's live bytes, which frees that file on a full disk.
	fileBytesMin, fileBytesMax, reserveDivisor = 4 << 20, 64 << 20, 4

	dirPerm = 0o750

	// idsReserved is how many file IDs one write of the inventory reserves.
	idsReserved = 1000
)

// Options configures a Store.
type Options struct {
	FS      vfs.FS
	DataDir string // DataDir contains the directory DirName.
	// LogsDir has one subdirectory for each log that may have a map.
	LogsDir string
	// Unmapped returns the files to which a log's directory refers in other ways than by its maps.
	// They are kept for as long as path exists. names lists the directory.
	Unmapped func(dir string, names []string) (path string, files Span)
	// HasUnaccountedLogs reports whether maps may be missing from LogsDir. The files of earlier runs
	// are kept meanwhile. It may be nil.
	HasUnaccountedLogs func() bool
	// IsReplicated reports whether other nodes have replicas of all logs. It may be nil.
	IsReplicated func() bool
	// Inventory keeps a new file from getting the name of one that is away. It may be nil.
	Inventory  *inventory.Inventory
	Logger     *zap.Logger
	Background *background.Limiter // Background limits cold reads. It may be nil.
	Reserve    *space.Reserve      // Reserve may be nil.
	FileBytes  int64               // FileBytes is for tests; 0 is the default.
	Manual     bool                // Manual makes reads sequential, for repeatable tests.
}

// Store owns the shared files of a data directory. It has no goroutine. Begin may be called from
// any goroutine, and Collect from one at a time.
type Store struct {
	o       Options
	dir     string
	earlier Span          // the files of earlier runs
	reads   chan struct{} // has an element for each read in flight
	buffers sync.Pool     // of *vfs.HugeBuffer, for writes

	writing struct { // serializes the allocation of space
		lockorder.Mutex[lockorder.SharedWriting]
		current *openFile // receives the next write; may be nil
		next    FileID
		hasDir  bool
	}

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		open     []FileID // the files that may still get references, ascending
		finished []Usage  // the files that have left open since the last count
		nextID   FileID   // no file has this or a higher ID
		stale    Span     // the files whose references must be counted again

		maps   map[*Map]bool   // the maps of open segments
		closed map[string]Span // the other maps, by path
		pins   map[string]Span // files that are kept while a path exists, by that path

		fileBytes, liveBytes int64 // as of the last count
	}

	counted struct { // belongs to the caller of Collect
		files     []Usage // ascending
		isWaiting bool    // the earlier files are kept for unaccounted logs
		hasWalked bool    // the maps of the logs that are not open are known
		// unsure are the files that an unreadable map may refer to. They are counted again at recountAt.
		unsure    Span
		recountAt time.Duration
		unlisted  unlisted
	}
}

// Open returns the store of a data directory. It creates nothing.
func Open(o Options) (*Store, error) {
	o.Logger = cmp.Or(o.Logger, zap.NewNop())
	s := &Store{o: o, dir: o.FS.PathJoin(o.DataDir, DirName), reads: make(chan struct{}, readsMax)}
	s.mu.maps, s.mu.closed, s.mu.pins = map[*Map]bool{}, map[string]Span{}, map[string]Span{}
	ids, err := s.list()
	if err != nil {
		return nil, err
	}
	s.writing.next = 1
	if len(ids) > 0 {
		s.writing.next, s.mu.stale = ids[len(ids)-1]+1, allFiles
		s.earlier = Span{ids[0], ids[len(ids)-1]}
		s.counted.unlisted.open(o.Inventory, s.earlier.Last)
	}
	s.writing.next = max(s.writing.next, FileID(o.Inventory.Number(DirName)))
	s.mu.nextID = s.writing.next
	return s, nil
}

// list returns the IDs of the files on disk, ascending.
func (s *Store) list() (ids []FileID, _ error) {
	names, err := s.o.FS.List(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list the shared files in %s: %w", s.dir, err)
	}
	for _, name := range names {
		if id, ok := ParseName(name); ok {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids, nil
}

func (s *Store) pathOf(id FileID) string { return s.o.FS.PathJoin(s.dir, id.Name()) }

// FileBytes returns the size of the next file. Only a single larger write exceeds it.
func (s *Store) FileBytes() int64 {
	if s.o.FileBytes > 0 {
		return s.o.FileBytes
	}
	if s.o.Reserve == nil {
		return fileBytesMax
	}
	return min(max(s.o.Reserve.Usage().Size/reserveDivisor, fileBytesMin), fileBytesMax)
}

// Sizes returns the size of the finished files, and how much of that the logs still need, as of the
// last Collect.
func (s *Store) Sizes() (files, live int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.fileBytes, s.mu.liveBytes
}

// makeDir durably creates the directory of the shared files.
func makeDir(fsys vfs.FS, dir string) error {
	if err := fsys.MkdirAll(dir, dirPerm); err != nil {
		return err
	}
	return fsys.SyncDir(fsys.PathDir(dir))
}

// The following methods record who refers to the files. All accept a nil Store.

func (s *Store) register(m *Map) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.maps[m] = true
	// The log's recovery may drop extents that the closed map had.
	s.mu.stale = s.mu.stale.With(s.mu.closed[m.path])
	delete(s.mu.closed, m.path)
}

func (s *Store) unregister(m *Map, isRetired bool) {
	if s == nil {
		return
	}
	span := m.span()
	if pending := m.Pending(); len(pending) > 0 && !isRetired {
		// The log could not be flushed, and the commit journal has these extents for the next start.
		s.pin(m.fs.PathDir(m.path), Span{pending[0].File, pending[len(pending)-1].File})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.maps, m)
	s.mu.stale = s.mu.stale.With(span)
	if !isRetired && span != (Span{}) {
		// A reader may release the map of an earlier Open after that of a later one.
		s.mu.closed[m.path] = s.mu.closed[m.path].With(span)
	}
}

func (s *Store) pin(path string, files Span) {
	if s == nil || files == (Span{}) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	files.Last = max(min(files.Last, s.mu.nextID-1), files.First)
	s.mu.pins[path] = s.mu.pins[path].With(files)
}

func (s *Store) markStale(files Span) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.stale = s.mu.stale.With(files)
}
