package simulation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer/index"
)

const (
	dataDir    = "/data"
	indexDir   = "/data/index"
	scratchDir = "/scratch"
)

var errKilled = fmt.Errorf("the process was killed%.0w", vfs.ErrCrashed) // It must not look transient.

// node is one machine: a disk, its power supply, and a server without background goroutines. It
// makes no random choices and checks nothing. Its owner decides which faults happen and when.
type node struct {
	options      replication.Options // used for every start, except for FS
	fs           *vfs.Crash
	indexFlipped bool // a byte of the index was flipped

	// These fields belong to the current process.
	disk     *vfs.Faulty // fs with this process's faults
	proc     *processFS  // the process's view of disk
	m        *replication.Manager
	killing  bool  // a kill is armed
	killFrom int64 // number of injected errors when the kill was armed

	power struct { // OnSync comes from several goroutines
		sync.Mutex
		in    int // syncs until the cut; 0: not armed
		match func(path string) bool
		keep  float64
		rng   *rand.Rand
		cut   *powerCut // set once the power is gone
	}
}

// powerCut describes a power cut that has happened.
type powerCut struct {
	left   *vfs.Crash // the surviving disk contents
	atSync bool       // the cut interrupted an operation
}

// newNode makes a node with an empty disk and no process.
func newNode(seed uint64, o replication.Options) *node {
	o.DataDir, o.Manual = dataDir, true
	n := &node{options: o}
	n.mount(vfs.NewCrash(seed))
	return n
}

// mount takes a file system into use, with the power on.
func (n *node) mount(fs *vfs.Crash) {
	n.fs = fs
	n.power.Lock()
	n.power.cut = nil
	n.power.Unlock()
	fs.OnSync = func(path string, _ int) { n.onSync(fs, path) }
}

// beginProcess begins a process, whose disk can be given faults before it opens anything.
func (n *node) beginProcess() {
	n.disk = vfs.NewFaulty(n.fs)
	n.proc = &processFS{FS: n.disk, raw: n.fs}
	n.killing = false
}

// open opens the server in the process that was begun.
func (n *node) open() (err error) {
	o := n.options
	o.FS = n.proc
	n.m, err = replication.Open(o)
	return err
}

// exit ends a process whose server has closed cleanly and released its locks.
func (n *node) exit() {
	n.proc.end()
	n.m = nil
}

// endProcess ends the process as the operating system would: it blocks further writes and releases
// the file locks. After a power cut, it restores the power and returns the cut.
func (n *node) endProcess() *powerCut {
	n.proc.end()
	if n.m != nil {
		// Close ends its goroutines. The caller may be waiting for a commit under another node's locks.
		lockorder.Detached(func() { _ = n.m.Close() })
		n.m = nil
	}
	if cut := n.cutOff(); cut != nil {
		n.mount(cut.left)
		return cut
	}
	for _, lock := range []string{dataDir + "/LOCK", indexDir + "/LOCK"} {
		_ = n.fs.Remove(lock) // it may be missing
	}
	return nil
}

// cutPower cuts the power immediately. The fraction keep of the unsynced data survives.
func (n *node) cutPower(keep float64, rng *rand.Rand) {
	n.power.Lock()
	defer n.power.Unlock()
	n.power.in = 0
	if n.power.cut == nil {
		n.power.cut = &powerCut{left: n.fs.Crash(keep, rng)}
	}
}

// armCut schedules a power cut before the nth next sync whose path matches. It retains rng.
func (n *node) armCut(nth int, match func(path string) bool, keep float64, rng *rand.Rand) {
	n.power.Lock()
	defer n.power.Unlock()
	n.power.in, n.power.match, n.power.keep, n.power.rng = nth, match, keep, rng
}

func anyPath(string) bool { return true }

func indexPath(path string) bool { return strings.HasPrefix(path, indexDir) }

func otherPath(path string) bool { return !indexPath(path) }

// onSync cuts the power before a sync when its turn has come.
func (n *node) onSync(fs *vfs.Crash, path string) {
	n.power.Lock()
	defer n.power.Unlock()
	if n.power.in == 0 || n.power.cut != nil || !n.power.match(path) {
		return
	}
	n.power.in--
	if n.power.in == 0 {
		n.power.cut = &powerCut{left: fs.Crash(n.power.keep, n.power.rng), atSync: true}
	}
}

func (n *node) disarmCut() {
	n.power.Lock()
	defer n.power.Unlock()
	n.power.in = 0
}

// cutOff returns the power cut, or nil while the power is on.
func (n *node) cutOff() *powerCut {
	n.power.Lock()
	defer n.power.Unlock()
	return n.power.cut
}

// armKill schedules a SIGKILL at the nth next file operation, or at an earlier one that fails.
// Written data stays readable, but a later power cut can still lose the unsynced part.
func (n *node) armKill(nth int) {
	n.killing, n.killFrom = true, n.disk.Stats().Injected
	n.disk.Add(vfs.Fault{Nth: nth, Err: errKilled})
}

// clearDiskFaults cancels the faults that have not triggered yet, including a kill.
func (n *node) clearDiskFaults() {
	n.disk.Clear()
	n.killing = n.isKilled() // The index's goroutines may have triggered it.
}

func (n *node) isKilled() bool { return n.killing && n.disk.Stats().Injected > n.killFrom }

// isDown reports whether a kill or a power cut has hit the process, before endProcess is called.
func (n *node) isDown() bool { return n.isKilled() || n.cutOff() != nil }

// diskFailed reports whether this process has received an injected disk error.
func (n *node) diskFailed() bool { return n.disk.Stats().Injected > 0 }

// isFull reports whether err was caused by an injected full disk.
func (n *node) isFull(err error) bool {
	return errors.Is(err, partition.ErrStorage) && n.diskFailed()
}

// isIndexFailure reports whether err comes from the deliberately corrupted index. The next start
// rebuilds the index.
func (n *node) isIndexFailure(err error) bool {
	return n.indexFlipped && errors.Is(err, index.ErrFailed)
}
