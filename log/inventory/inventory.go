package inventory

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// FileName is the name of the inventory in a data directory.
const FileName = "inventory"

// After a failure, Save skips one call for this many rows. On a full disk, retention would
// otherwise try to write all rows for each partition.
const rowsPerSkip = 100

// Inventory is safe for concurrent use. A nil Inventory has no rows, and ignores changes.
type Inventory struct {
	fs     vfs.FS
	dir    string
	logger *zap.Logger
	skips  atomic.Int64 // see rowsPerSkip
	found  Condition

	file struct {
		lockorder.Mutex[lockorder.InventoryFile]
		end, size int    // The next write replaces the file unless it fits between them.
		sum       uint32 // of the last line
		hasFailed bool
	}
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		rows       map[string][]int64 // a few, and at most two for each log
		changed    map[string]bool
		unreplayed map[string]bool // see unreplayed.go
	}
}

// Read reads the inventory of a data directory, which need not have one. It writes nothing.
func Read(fsys vfs.FS, dataDir string, logger *zap.Logger) (*Inventory, error) {
	v := &Inventory{fs: fsys, dir: dataDir, logger: logger}
	data, err := fsys.ReadFile(v.path())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w; repair the disk, or remove this file and start once "+
			"with --accept-loss", v.path(), err)
	}
	text := string(data)
	rows, intact := decode(text)
	if err == nil {
		v.found = conditionOf(text, intact)
	}
	v.mu.rows, v.mu.changed = rows, map[string]bool{}
	return v, v.findUnreplayed()
}

// Found returns the condition in which Read has found the file.
func (v *Inventory) Found() Condition { return v.found }

func (v *Inventory) path() string { return v.fs.PathJoin(v.dir, FileName) }

// Get returns a row, or nil. The caller must not modify it.
func (v *Inventory) Get(name string) []int64 {
	if v == nil {
		return nil
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.mu.rows[name]
}

// Number returns the first number of a row, or 0.
func (v *Inventory) Number(name string) int64 {
	if row := v.Get(name); row != nil {
		return row[0]
	}
	return 0
}

// Names returns the sorted names of all rows, and of the logs with unreplayed entries.
func (v *Inventory) Names() []string {
	v.mu.Lock()
	names := slices.AppendSeq(slices.Collect(maps.Keys(v.mu.rows)), maps.Keys(v.mu.unreplayed))
	v.mu.Unlock()
	slices.Sort(names)
	return slices.Compact(names)
}

// Set changes a row in memory, or removes it if there are no numbers. The name has no white space.
// Set reports whether the row was different.
func (v *Inventory) Set(name string, row ...int64) bool {
	if v == nil {
		return false
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if slices.Equal(v.mu.rows[name], row) {
		return false
	}
	v.mu.rows[name], v.mu.changed[name] = row, true
	if len(row) == 0 {
		delete(v.mu.rows, name)
	}
	return true
}

// Raise sets a row to one number, unless it has a higher one.
func (v *Inventory) Raise(name string, n int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if row := v.mu.rows[name]; row == nil || row[0] < n {
		v.mu.rows[name], v.mu.changed[name] = []int64{n}, true
	}
}

// Save is Sync for a caller that can go on after a failure. A later call tries again.
func (v *Inventory) Save() {
	if v != nil && v.skips.Add(-1) < 0 {
		_ = v.Sync()
	}
}

// Sync makes all earlier changes durable. Concurrent calls share their writes.
func (v *Inventory) Sync() (err error) {
	if v == nil {
		return nil
	}
	f := &v.file
	f.Lock()
	defer f.Unlock()
	rows := v.takeRows(false)
	if len(rows) == 0 && !f.hasFailed {
		return nil
	}
	text, sum := encode(rows, f.sum)
	if f.hasFailed || f.end+len(text) > f.size {
		rows = v.takeRows(true)
		text, f.end, f.sum = encodeFile(rows)
		f.size = len(text)
		err = v.fs.WriteFileAtomic(v.path(), text)
	} else {
		err = v.writeAt(text, int64(f.end))
		f.end, f.sum = f.end+len(text), sum
	}
	if err != nil && !f.hasFailed {
		v.logger.Warn("cannot write the inventory; a start may overlook missing files", zap.Error(err))
	}
	v.skips.Store(0)
	if err != nil {
		v.skips.Store(int64(len(rows) / rowsPerSkip))
	}
	f.hasFailed = err != nil
	return err
}

// takeRows returns the changed rows, or all. A removed row is nil.
func (v *Inventory) takeRows(isWhole bool) map[string][]int64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	changed := v.mu.changed
	v.mu.changed = map[string]bool{}
	if isWhole {
		return maps.Clone(v.mu.rows)
	}
	rows := make(map[string][]int64, len(changed))
	for name := range changed {
		rows[name] = v.mu.rows[name]
	}
	return rows
}

func (v *Inventory) writeAt(text []byte, pos int64) error {
	f, err := v.fs.OpenLog(v.path())
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(text, pos); err == nil {
		err = f.SyncData()
	}
	return errors.Join(err, f.Close())
}
