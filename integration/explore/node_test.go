package explore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"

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

var errKilled = fmt.Errorf("the process was killed%.0w", vfs.ErrCrashed) // No retry may wait for it to pass.

// node is one machine: a disk, its power, and a server without goroutines of its own. It draws no
// lots and judges nothing; what happens to it, and when, is for its owner to say.
type node struct {
	options replication.Options // of every start, but for the file system
	fs      *vfs.Crash
	spoiled bool // a byte of the index was flipped

	// Of one process.
	disk     *vfs.Faulty // fs with the faults of this life
	life     *life       // what the process sees of disk, until it ends
	m        *replication.Manager
	killing  bool  // a kill is armed
	killFrom int64 // how many errors the disk had given by then

	power struct { // OnSync comes from several goroutines
		sync.Mutex
		in    int // syncs until the cut; 0: not armed
		match func(path string) bool
		keep  float64
		rng   *rand.Rand
		cut   *powerCut // set once the power is gone
	}
}

// powerCut is one that has happened.
type powerCut struct {
	left   *vfs.Crash // what is on the disk
	atSync bool       // it came within an operation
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
	n.life = &life{FS: n.disk}
	n.killing = false
}

// open opens the server in the process that was begun.
func (n *node) open() (err error) {
	o := n.options
	o.FS = n.life
	n.m, err = replication.Open(o)
	return err
}

// exit ends a process whose server has closed in order, and so has freed its locks itself.
func (n *node) exit() {
	n.life.end()
	n.m = nil
}

// endProcess does what the operating system does to a process that ends: it can do nothing any more,
// and its locks are free. If the power has gone, it is back afterwards, and the cut is returned.
func (n *node) endProcess() *powerCut {
	n.life.end()
	if n.m != nil {
		_ = n.m.Close() // this ends its goroutines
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

// cutPower lets the power go now. Of what was not synced, the share keep stays.
func (n *node) cutPower(keep float64, rng *rand.Rand) {
	n.power.Lock()
	defer n.power.Unlock()
	n.power.in = 0
	if n.power.cut == nil {
		n.power.cut = &powerCut{left: n.fs.Crash(keep, rng)}
	}
}

// armCut lets the power go before the nth sync from now on whose path matches. It keeps rng.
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

// armKill ends the process, as SIGKILL does, at its nth file operation from now on, or at an earlier
// one that fails: what it wrote stays readable, and what of that was not synced can still be lost by a
// later power cut.
func (n *node) armKill(nth int) {
	n.killing, n.killFrom = true, n.disk.Stats().Injected
	n.disk.Add(vfs.Fault{Nth: nth, Err: errKilled})
}

// mendDisk takes back the faults that have not come yet, a kill among them.
func (n *node) mendDisk() {
	n.disk.Clear()
	n.killing = n.isKilled() // the index's own goroutines may have met it
}

func (n *node) isKilled() bool { return n.killing && n.disk.Stats().Injected > n.killFrom }

// isDown says whether the process is over, although nobody has ended it yet.
func (n *node) isDown() bool { return n.isKilled() || n.cutOff() != nil }

// diskFailed says whether the disk has given this process an error.
func (n *node) diskFailed() bool { return n.disk.Stats().Injected > 0 }

// isFull says whether an error is a refusal for want of space.
func (n *node) isFull(err error) bool {
	return errors.Is(err, partition.ErrStorage) && n.diskFailed()
}

// isSpoiled says whether an error is of the index in which a byte was flipped. The next start makes
// a new one.
func (n *node) isSpoiled(err error) bool { return n.spoiled && errors.Is(err, index.ErrFailed) }
