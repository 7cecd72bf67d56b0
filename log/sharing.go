package log

import (
	"cmp"
	"slices"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/background"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file holds a node's state for shared files. While the disk is saturated, the appends of many
// logs are written together to such a file, and stay there. shared/DESIGN.md has the design.

// sharedPartBytesMin is the mean size of a log's commits from which it shares them. Smaller extents
// would make a cold read need too many disk operations.
const sharedPartBytesMin = 8 << 10

// SharingOptions configures Sharing.
type SharingOptions struct {
	FS         vfs.FS
	DataDir    string
	LogsDir    string              // LogsDir is the parent of all logs that may share.
	Reserve    *space.Reserve      // Reserve may be nil.
	Background *background.Limiter // Background limits cold reads. It may be nil.
	Logger     *zap.Logger
	Manual     bool // Manual must equal CommitterOptions.Manual.
	Tuning     SharingTuning

	// These are passed on to shared.Options.
	HasUnaccountedLogs func() bool
	IsReplicated       func() bool
	Inventory          *inventory.Inventory
}

// SharingTuning lets tests reach the shared files with little data. The zero value is for servers.
type SharingTuning struct {
	// IsBusy replaces the measurement of the disk's load. It is called before each commit.
	IsBusy func() bool
	// IsIdle replaces the wait after which everything is unshared.
	IsIdle func() bool
	// PartBytesMin replaces sharedPartBytesMin, and FileBytes the size of the shared files.
	PartBytesMin, FileBytes int64
}

// Sharing is the state that the logs and the Committer of a node need for shared files. It has no
// goroutine: the Committer writes and collects the files.
type Sharing struct {
	o     SharingOptions
	store *shared.Store
	// isOn says that new appends go to shared files.
	isOn atomic.Bool
	// lastWrite is the running time of the last shared write, by the committer's clock.
	lastWrite atomic.Int64
	queued    atomic.Int64 // about the bytes that no write has taken
	wake      task.Signal  // signals the writers that there may be bytes to take
	wrote     task.Signal  // signals the collector that there are files

	taking struct { // is held while a write takes its bytes, so that writes have an order
		lockorder.Mutex[lockorder.SharedTaking]
		last chan struct{} // closed when the latest write has added its extents; may be nil
	}

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		queue    []*Log // the logs with bytes that no write has taken, each at most once
		inFlight int
		gauge    loadGauge
	}
}

// OpenSharing opens the shared files of a data directory. The commit journal must have been
// replayed before a Committer gets the result.
func OpenSharing(o SharingOptions) (*Sharing, error) {
	o.Tuning.PartBytesMin = cmp.Or(o.Tuning.PartBytesMin, sharedPartBytesMin)
	o.Logger = cmp.Or(o.Logger, zap.NewNop())
	store, err := shared.Open(shared.Options{
		FS: o.FS, DataDir: o.DataDir, LogsDir: o.LogsDir, Reserve: o.Reserve, Manual: o.Manual,
		FileBytes: o.Tuning.FileBytes, Logger: o.Logger, Background: o.Background,
		HasUnaccountedLogs: o.HasUnaccountedLogs, IsReplicated: o.IsReplicated, Inventory: o.Inventory,
		Unmapped: func(dir string, names []string) (string, shared.Span) {
			return o.FS.PathJoin(dir, unreplayedName), unreplayedFiles(o.FS, dir, names)
		},
	})
	if err != nil {
		return nil, err
	}
	return &Sharing{
		o: o, store: store, wake: task.NewSignal(), wrote: task.NewSignal(),
	}, nil
}

// Sizes returns the size of the shared files, and how much of it the logs are known to need.
func (s *Sharing) Sizes() (files, live int64) { return s.store.Sizes() }

// Problem returns why deleted data stays in the shared files, or nil.
func (s *Sharing) Problem() error { return s.store.Problem() }

// unreplayedFiles returns the shared files that a log's saved journal entries refer to. If those
// are unreadable, they may refer to any file.
func unreplayedFiles(fs vfs.FS, dir string, names []string) (files shared.Span) {
	if !slices.Contains(names, unreplayedName) {
		return files
	}
	_, err := journal.ReplaySaved(fs, fs.PathJoin(dir, unreplayedName), 0,
		func(_ journal.Sequence, e journal.Entry) error {
			id := shared.FileID(e.Place.File)
			files = files.With(shared.Span{First: id, Last: id})
			return nil
		})
	if err != nil {
		return shared.AllFiles()
	}
	return files
}

// AllowSharing says whether later appends may go to shared files. The default is that they may not.
func (l *Log) AllowSharing(isAllowed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.sharing.isAllowed = isAllowed && l.o.Sharing != nil && l.journaling()
}

// wakeWriter wakes a writer if there are bytes to take. s may be nil.
func (s *Sharing) wakeWriter() {
	if s != nil && s.queued.Load() > 0 {
		s.wake.Notify()
	}
}

// setSharing decides whether new appends are shared, given whether the disk is busy. They have no
// preallocated space, so the disk must have room for all of them even if a shared write fails.
func (c *Committer) setSharing(isBusy bool) {
	s := c.o.Sharing
	isOn := isBusy && c.o.Journal != nil && c.o.Mode == Batch
	if isOn {
		u := s.o.Reserve.Usage() // A node without a reserve does not know its free space.
		hasRoom := u.Free > 2*c.o.Buffers.o.DirtyBytesMax || s.o.Tuning.IsBusy != nil
		isOn = s.o.Reserve.CanPreallocate() && u.Level == space.Ample && hasRoom
	}
	if s.isOn.Swap(isOn) != isOn {
		s.o.Logger.Debug("changed where appends are written", zap.Bool("shared_files", isOn))
	}
}
