package vfs

import (
	"io/fs"
	"math/rand/v2"
	"path"
	"slices"
	"strings"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// Crash is an in-memory file system that simulates power failures.
//
// It tracks the unsynced writes and truncations of each file, and the unsynced entry changes of
// each directory. Syncing a file makes its bytes and length durable, but not its name. A new file
// or directory is durable only after its parent directory is synced. The root always exists. Paths
// are cleaned, and relative paths start at the root.
//
// Crash is deterministic: the same operations from one goroutine, with the same seeds, give the
// same bytes.
type Crash struct {
	// OnSync, when set, is called before each sync of a file or a directory, with its cleaned path
	// and the number of the sync, counted from 1. It may call Crash, in which case that sync fails
	// and everything after it. Set it before the file system is in use.
	OnSync func(path string, n int)

	count counters

	mu struct { // never held while OnSync runs
		lockorder.Mutex[lockorder.Leaf]
		rng    *rand.Rand
		dead   bool // power is lost
		root   *inode
		nextID uint64
		seq    uint64 // numbers directory operations and file modifications
		syncs  int
		dirty  map[*inode]struct{} // inodes with pending operations
	}
}

var _ FS = (*Crash)(nil)

// NewCrash returns an empty file system. seed is used for power cuts with a nil rng.
func NewCrash(seed uint64) *Crash {
	c := &Crash{}
	c.mu.rng = rand.New(rand.NewPCG(seed, 0))
	c.mu.dirty = make(map[*inode]struct{})
	c.mu.root = c.newInodeLocked(true)
	c.mu.root.refs = 1
	return c
}

// Crash simulates a power failure and returns the file system as it is after the reboot. All later
// and in-progress operations on c and its open files fail with ErrCrashed.
//
// keep controls how much unsynced data survives. With 1 everything does, as when only the process
// dies. With 0 nothing does. In between, files and directories are treated independently of each
// other:
//
//   - A file keeps either a prefix of its unsynced writes and truncations, or each one with
//     probability keep. The last surviving write may be torn at any byte.
//   - A directory keeps a prefix of its unsynced operations. Journaling file systems preserve that
//     order within a directory, and Pebble relies on it.
//
// If rng is nil, c uses its own generator.
func (c *Crash) Crash(keep float64, rng *rand.Rand) *Crash {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.dead = true
	return c.cutLocked(keep, rng)
}

// CrashClone is like Crash but leaves c running, so that one history can be examined under many
// power cuts. It also suits Pebble, which calls its logger's Fatalf when its file system fails.
func (c *Crash) CrashClone(keep float64, rng *rand.Rand) *Crash {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cutLocked(keep, rng)
}

// Stats returns the counters since the file system was made. They can be read after a crash.
func (c *Crash) Stats() Stats { return c.count.stats() }

// BytesReadUnder returns how many bytes were read from files whose cleaned path, when they were
// opened, began with prefix.
func (c *Crash) BytesReadUnder(prefix string) int64 { return c.count.bytesReadUnder(prefix) }

// cleanPath returns the absolute form under which a path is counted and reported.
func cleanPath(name string) string { return path.Clean("/" + name) }

func pathError(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: name, Err: err}
}

// newInodeLocked makes an inode without a name.
func (c *Crash) newInodeLocked(dir bool) *inode {
	c.mu.nextID++
	n := &inode{id: c.mu.nextID, dir: dir}
	if dir {
		n.names = make(map[string]*inode)
		n.durableNames = make(map[string]*inode)
	}
	return n
}

// setNameLocked points a name of a live or durable table to an inode, or removes it.
func (c *Crash) setNameLocked(names map[string]*inode, name string, to *inode) {
	old := names[name]
	if to != nil {
		to.refs++
		names[name] = to
	} else {
		delete(names, name)
	}
	if old != nil {
		c.unrefLocked(old)
	}
}

// unrefLocked drops a reference to n. An unreferenced inode cannot reappear after a power cut, so
// its pending operations and its references to children are dropped too.
func (c *Crash) unrefLocked(n *inode) {
	n.refs--
	if n.refs > 0 {
		return
	}
	n.pending = nil
	delete(c.mu.dirty, n)
	for _, child := range n.durableNames {
		c.unrefLocked(child)
	}
	clear(n.durableNames)
	ops := n.pendingNames
	n.pendingNames = nil
	for _, op := range ops {
		// A cross-directory rename stays pending until the other directory is synced.
		if !op.crossesDirs() {
			c.finishLocked(op)
		}
	}
}

// finishLocked retires an operation that is durable or whose directory is unreachable.
func (c *Crash) finishLocked(op *nameOp) {
	if op.done {
		return
	}
	op.done = true
	c.unrefLocked(op.inode)
}

// changeLocked applies op to the live entries, and queues it until its directories are synced.
func (c *Crash) changeLocked(op *nameOp) {
	c.mu.seq++
	op.seq = c.mu.seq
	op.inode.refs++
	if op.from != nil {
		c.setNameLocked(op.from.names, op.fromName, nil)
		c.addPendingLocked(op.from, op)
	}
	if op.dir != nil {
		c.setNameLocked(op.dir.names, op.name, op.inode)
		if op.dir != op.from {
			c.addPendingLocked(op.dir, op)
		}
	}
}

func (c *Crash) addPendingLocked(dir *inode, op *nameOp) {
	dir.modified = op.seq
	if dir.refs == 0 {
		return // The directory is durably removed and cannot reappear.
	}
	dir.pendingNames = append(dir.pendingNames, op)
	c.mu.dirty[dir] = struct{}{}
}

// syncDirLocked makes the directory's operations up to sequence upTo durable, in order. A
// cross-directory rename becomes durable atomically. The other directory's earlier operations
// become durable with it, so that they cannot later restore a name that the rename replaced.
func (c *Crash) syncDirLocked(dir *inode, upTo uint64) {
	var later []*nameOp
	for i, op := range dir.pendingNames {
		if op.seq > upTo {
			later = dir.pendingNames[i:]
			break
		}
		if op.done {
			continue
		}
		if op.crossesDirs() {
			c.syncDirLocked(op.other(dir), op.seq-1)
		}
		op.apply(durableTables{c})
		c.finishLocked(op)
	}
	dir.pendingNames = slices.Clone(later)
	if len(later) == 0 {
		delete(c.mu.dirty, dir)
	}
}

// lookupLocked finds the inode of a path.
func (c *Crash) lookupLocked(op, name string) (*inode, error) {
	if c.mu.dead {
		return nil, pathError(op, name, ErrCrashed)
	}
	n := c.mu.root
	for part := range strings.SplitSeq(strings.TrimPrefix(cleanPath(name), "/"), "/") {
		if part == "" { // the root itself
			break
		}
		if !n.dir {
			return nil, pathError(op, name, unix.ENOTDIR)
		}
		next := n.names[part]
		if next == nil {
			return nil, pathError(op, name, unix.ENOENT)
		}
		n = next
	}
	return n, nil
}

// parentLocked finds the directory that holds or would hold a path, and the last part of the path.
func (c *Crash) parentLocked(op, name string) (dir *inode, base string, err error) {
	clean := cleanPath(name)
	if clean == "/" {
		return nil, "", pathError(op, name, unix.EBUSY)
	}
	parent, base := path.Split(clean)
	dir, err = c.lookupLocked(op, parent)
	if err != nil {
		return nil, "", err
	}
	if !dir.dir {
		return nil, "", pathError(op, name, unix.ENOTDIR)
	}
	return dir, base, nil
}

// diskBytesTotal is the disk size that GetDiskUsage reports.
const diskBytesTotal = 1 << 40

// usedBytesLocked adds up the lengths of the files below n.
func usedBytesLocked(n *inode) int64 {
	sum := n.live.size
	for _, child := range n.names {
		sum += usedBytesLocked(child)
	}
	return sum
}

// GetDiskUsage reports a 1 TiB disk whose used space is the sum of the file lengths.
func (c *Crash) GetDiskUsage(name string) (pebblevfs.DiskUsage, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, err := c.lookupLocked("statfs", name); err != nil {
		return pebblevfs.DiskUsage{}, err
	}
	used := uint64(usedBytesLocked(c.mu.root))
	return pebblevfs.DiskUsage{
		TotalBytes: diskBytesTotal, UsedBytes: used, AvailBytes: diskBytesTotal - used,
	}, nil
}

// Reserves returns true, because the simulated disk is never full.
func (c *Crash) Reserves(string) (bool, error) { return true, nil }

// sortedNames returns a directory's names in sorted order, which keeps the use of random numbers
// deterministic.
func sortedNames(names map[string]*inode) []string {
	list := make([]string, 0, len(names))
	for name := range names {
		list = append(list, name)
	}
	slices.Sort(list)
	return list
}
