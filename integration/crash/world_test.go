package crash

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"sync"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	logCount     = 3
	segmentBytes = 2048
	indexBytes   = 256 // between two index entries
	startMs      = 1_700_000_000_000
)

func logName(i int) string { return fmt.Sprintf("topics/t/%d", i) }

func logDir(i int) string { return "/data/" + logName(i) }

// world is the state of one history: a node, its file system, and a model of each log. One
// goroutine owns all fields except hook.
type world struct {
	seed    uint64
	test    string // name of the test that reproduces the history
	rng     *rand.Rand
	o       nodeOptions
	fs      *vfs.Crash
	disk    *vfs.Faulty // fs with the crash points and faults of the current process
	node    *node
	models  [logCount]*model
	batchID uint64
	nowMs   int64
	epoch   int32
	// isCalm stops the sharing of appends, and isIdle makes all shared files due for unsharing.
	isCalm, isIdle bool

	// hook is the state of the crash points. It has a mutex because several goroutines perform file
	// operations.
	hook struct {
		sync.Mutex
		class    string  // the class of the operation under way
		fraction float64 // fraction of the crash points that are tried

		classFraction float64 // fraction, scaled for the current class
		rng           *rand.Rand
		err           error // the first violation
	}
	totals totals
	done   []string // the operations so far
}

// newWorld makes a world without a node.
func newWorld(seed uint64) *world {
	w := &world{seed: seed, rng: rand.New(rand.NewPCG(seed, 1)), nowMs: startMs, fs: vfs.NewCrash(seed)}
	w.test = "TestPoints"
	w.hook.rng = rand.New(rand.NewPCG(seed, 2))
	w.o.mode = []log.Mode{log.Batch, log.Batch, log.EveryEvent}[w.rng.IntN(3)]
	w.o.writePath = []writePath{plain, buffered, journaled, journaled, journaled, journaled}[w.rng.IntN(6)]
	w.o.replays = w.rng.IntN(2) == 0
	salts := uint64(0)
	var mu sync.Mutex // Crash points open nodes from other goroutines.
	w.o.salt = func() uint64 {
		mu.Lock()
		defer mu.Unlock()
		salts++
		return seed ^ salts*0x9e3779b97f4a7c15
	}
	w.totals = newTotals()
	for i := range w.models {
		w.models[i] = &model{epoch: -1}
	}
	return w
}

// flushedTo records that log i is durable up to end.
func (w *world) flushedTo(i int, end log.Offset) {
	w.models[i].update(func(p *promise) { p.flushed = max(p.flushed, int64(end)) })
}

// open starts a new simulated process on the current file system, without injected faults.
func (w *world) open() error {
	w.disk = vfs.NewFaulty(w.fs)
	w.watch(w.disk, func(what string) { w.point(what) })
	return w.reopen()
}

// reopen opens the node within the current simulated process, so injected faults stay active.
func (w *world) reopen() error {
	n, err := openNode(w.disk, w.o, w.flushedTo)
	if err != nil {
		return err
	}
	w.node = n
	for i, m := range w.models {
		if err := m.snapshot().checkOpened(n.logs[i]); err != nil {
			return fmt.Errorf("log %d: %w", i, err)
		}
		w.syncModel(i)
	}
	return nil
}

// syncModel resets the model of log i to the contents of the opened log, all of which are durable
// and visible.
func (w *world) syncModel(i int) {
	l := w.node.logs[i]
	w.models[i].update(func(p *promise) {
		for len(p.batches) > 0 && p.end() > int64(l.End()) {
			p.batches = p.batches[: len(p.batches)-1 : len(p.batches)-1]
		}
		p.flushed = int64(l.End())
		p.start, p.startTo = int64(l.Start()), int64(l.Start())
	})
}

// run runs a history and returns any failure or panic as one error that includes the seed.
func (w *world) run(history func() error) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("panic: %v\n%s", r, debug.Stack())
		}
		if w.node != nil {
			w.hook.fraction = 0
			w.node.abandon()
		}
		if err != nil {
			err = fmt.Errorf("seed %d, %v, mode %v: %w\nthe operations: %s\nagain: go test -tags assertions ./integration/crash"+
				" -run '%s$' -crash.seed=%d",
				w.seed, w.o.writePath, w.o.mode, err, strings.Join(w.done, ", "), w.test, w.seed)
		}
	}()
	return history()
}

// recordViolation keeps the first violation. The caller must hold w.hook.
func (w *world) recordViolation(err error) {
	if err != nil && w.hook.err == nil {
		w.hook.err = err
	}
}

func (w *world) violation() error {
	w.hook.Lock()
	defer w.hook.Unlock()
	return w.hook.err
}

// do runs one operation of a class, and cuts the power after it.
func (w *world) do(c *class) error {
	w.hook.Lock()
	w.hook.class, w.hook.classFraction = c.name, w.hook.fraction
	if c.pointScale > 0 && w.hook.fraction < 1 {
		w.hook.classFraction *= c.pointScale
	}
	w.hook.Unlock()
	w.done = append(w.done, c.name)
	err := c.do(w)
	if err == nil {
		w.totals.ops[c.name]++
		w.point("at rest")
	}
	if broken := w.violation(); broken != nil {
		return broken
	}
	if err != nil {
		return fmt.Errorf("%s: %w", c.name, err)
	}
	return nil
}

// checkLive compares the logs of the running node with their models.
func (w *world) checkLive() error {
	for i, m := range w.models {
		p := m.snapshot()
		if end := int64(w.node.logs[i].End()); end != p.end() && len(p.batches) > 0 {
			return fmt.Errorf("log %d ends at %d, %d was written", i, end, p.end())
		}
		if err := p.checkReads(w.node.logs[i]); err != nil {
			return fmt.Errorf("log %d: %w", i, err)
		}
	}
	return nil
}
