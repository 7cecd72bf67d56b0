package replication

import (
	"strings"
	"time"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
)

// This file connects the node to its disk reserve. DESIGN.md has the rules under "A full disk".

// openReserve opens the disk reserve, if the node keeps one, and makes m.o.FS draw on it.
func (m *Manager) openReserve(fsys vfs.FS) (err error) {
	m.o.FS = fsys
	if m.o.DiskReserve == 0 {
		return nil
	}
	root := fsys.PathJoin(m.o.DataDir, datadir.Topics)
	root = strings.TrimSuffix(root, datadir.Topics)
	m.reserve, err = space.Open(space.Options{
		FS: fsys, Dir: m.o.DataDir, Bytes: max(m.o.DiskReserve, 0), Logger: m.o.Logger,
		ShareOf: func(path string, category pebblevfs.DiskWriteCategory) space.Share {
			return shareOf(strings.TrimPrefix(path, root), category, m.reserve.CanPreallocate())
		},
		OnChange: m.onDiskLevel,
	})
	if err == nil {
		m.o.FS = m.reserve.FS()
	}
	return err
}

// shareOf returns the share of the disk reserve for a file, by its path in the data directory. On a
// file system that cannot preallocate, segments and the journal get space only when records that
// were already accepted are written, which must not fail.
func shareOf(path string, category pebblevfs.DiskWriteCategory, canPreallocate bool) space.Share {
	top, _, _ := strings.Cut(path, "/")
	switch {
	case strings.Contains(path, "/"+datadir.Sorted+"/"), top == datadir.Journal && canPreallocate,
		top == datadir.Shared:
		return space.ShareNone
	case category == "pebble-compaction", strings.HasSuffix(path, ".cleaned"):
		return space.ShareHalf
	case category == "pebble-memtable-flush":
		return space.ShareIndex
	case top == datadir.Topics && strings.HasSuffix(path, ".log") && canPreallocate:
		return space.ShareRecords
	}
	return space.ShareAll
}

// Disk returns the latest measurement of the disk and its reserve. It is zero on a node without a
// reserve.
func (m *Manager) Disk() space.Usage { return m.reserve.Usage() }

// onDiskLevel must not block.
func (m *Manager) onDiskLevel() {
	if m.broker != nil {
		m.broker.OnDiskLevel()
	}
}

const (
	// The reserve is checked every reserveInterval, and every reserveIntervalLow on a disk that is
	// short of space. It then takes back freed space before another program does.
	reserveInterval, reserveIntervalLow = time.Second, 100 * time.Millisecond
	// storedInterval is how often the size of all partitions is added up.
	storedInterval = 10 * time.Second
	// reclaimInterval is the interval of retention while a disk is full. An operator who shortens a
	// retention should not have to wait for the regular check.
	reclaimInterval = 2 * time.Second
)

// diskKeeper keeps the disk reserve at its size, and watches the data directory. The Manager owns
// its goroutines.
type diskKeeper struct {
	m     *Manager
	tasks *task.Group
}

// startDiskKeeper fills the reserve, so that a node that starts on a full disk accepts no record.
func startDiskKeeper(m *Manager) *diskKeeper {
	k := &diskKeeper{m: m, tasks: task.NewGroup()}
	if !m.o.Manual {
		k.tasks.Go(k.watchDir)
	}
	if m.reserve == nil {
		return k
	}
	m.KeepReserve()
	if !m.o.Manual {
		k.tasks.Go(k.run)
	}
	return k
}

func (k *diskKeeper) run() {
	m, wall := k.m, clock.Real()
	var stored int64
	var countAt, reclaimAt time.Duration
	wasFailing := false
	for pause := reserveIntervalLow; task.Sleep(wall, pause, k.tasks.Done()); {
		now := wall.Elapsed()
		if now >= countAt {
			stored, countAt = m.storedBytes(), now+storedInterval
		}
		err := m.reserve.Keep(stored)
		if err != nil && !wasFailing {
			m.warnOfReserve(err)
		}
		wasFailing = err != nil
		if now >= reclaimAt && m.isAnyDiskFull() {
			m.keeper.RequestRetention()
			reclaimAt = now + reclaimInterval
		}
		if m.reserve.Level() == space.Ample {
			pause = reserveInterval
		} else {
			pause = reserveIntervalLow
		}
	}
}

// KeepReserve measures the disk and refills its reserve. A test in manual mode calls it in place of
// the background goroutine.
func (m *Manager) KeepReserve() {
	if err := m.reserve.Keep(m.storedBytes()); err != nil {
		m.warnOfReserve(err)
	}
}

func (m *Manager) warnOfReserve(err error) {
	m.o.Logger.Warn("cannot keep the disk reserve; check the disk", zap.Error(err))
}

func (m *Manager) storedBytes() (sum int64) {
	for _, p := range m.partitions() {
		sum += p.DiskBytes()
	}
	return sum
}

// isAnyDiskFull includes the other brokers, because only a leader's retention frees the disks of
// its followers.
func (m *Manager) isAnyDiskFull() bool {
	return m.reserve.Level() >= space.Full || m.broker != nil && m.broker.IsAnyDiskFull()
}
