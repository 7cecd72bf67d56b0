package simulation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	partitionCount = 2
	startMs        = 1_700_000_000_000
	// opsKept is how many operations a failure prints.
	opsKept = 30
)

// world is the environment of a history: the random source, the clock, a node and its faults. The
// workload supplies the clients and the checks. One goroutine owns a world.
type world struct {
	*node
	cluster *cluster // nil for a single node
	sharer  *sharer  // nil unless the history uses shared files
	rng     *rand.Rand
	clock   *clock.Manual
	load    workload
	hazards hazards
	quiet   bool // disables random faults, as at the end of a history
	// isRemoving is set while the current step removes records from the logs.
	isRemoving bool

	topic  metadata.TopicID // created by the workload, with partitionCount partitions
	step   int64
	ops    []string // the last operations
	totals totals
	buf    []byte
}

// workload consists of the clients of a world and their model. The world notifies it of events on
// the node. A method that calls the node may find that it has crashed; see world.must.
type workload interface {
	// nextStep returns the number of a step that begins.
	nextStep() int64
	// afterStep checks the node after a step that it has survived.
	afterStep()
	// ending collects the last responses of a process that has ended, but whose memory is still
	// readable.
	ending(crash bool)
	// started checks the node's state after a start.
	started()
	// idle runs the node until idle, and checks that all due records were delivered.
	idle()
}

// newWorld makes a world with a node that has never run.
func newWorld(seed uint64, load workload, h hazards) *world {
	w := &world{
		rng: rand.New(rand.NewPCG(seed, 1)), clock: clock.NewManual(time.UnixMilli(startMs)),
		load: load, hazards: h, totals: totals{seedsRun: 1},
	}
	w.node = newNode(seed, replication.Options{
		Clock: w.clock, SegmentBytes: 16 << 10,
		JournalBytes: 512 << 10, // files of 64 KiB, so that some are recycled in every history
		TickMs:       oneOf(w.rng, 1, 1, 10),
		WheelSize:    oneOf(w.rng, 0, 256), // With 256 ticks, most pending records are not in memory.
	})
	w.options.ScheduleLimits = scheduleLimitsOf(seed)
	if seed%4 == 3 {
		w.options.OpenCatchUpMax = 1 // Nearly every catch-up then runs after the start.
	}
	return w
}

func oneOf[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// oneIn is true one time in n, and never for 0.
func (w *world) oneIn(n int) bool { return n > 0 && w.rng.IntN(n) == 0 }

// wallMs returns the node's wall-clock time, which may be wrong.
func (w *world) wallMs() int64 { return int64(clock.ToMs(w.clock.Now())) }

// failure is the panic value that fails a history. run recovers it.
type failure struct{ err error }

// run opens the node and runs a history. It converts any failure into an error that includes the
// last operations.
func (w *world) run(history func()) (err error) {
	if c := w.cluster; c != nil {
		return c.run(func() { c.begin(); history() })
	}
	defer func() {
		switch r := recover().(type) {
		case nil:
			return
		case failure:
			err = r.err
		case nodeCrashed:
			err = fmt.Errorf("the node crashed where no fault is allowed: %w", r.err)
		default:
			err = fmt.Errorf("panic: %v\n%s", r, debug.Stack())
		}
		err = fmt.Errorf("%w\nthe last operations:\n%s", err, strings.Join(w.ops, "\n"))
	}()
	defer func() {
		if w.m != nil {
			_ = w.m.Close()
		}
	}()
	w.beginProcess()
	w.noError(w.open())
	history()
	return nil
}

// logf records an operation for the failure report.
func (w *world) logf(format string, args ...any) {
	line := fmt.Sprintf("%5d @%d ", w.step, w.wallMs()-startMs) + fmt.Sprintf(format, args...)
	if w.cluster != nil {
		w.cluster.logf("%s", line)
	}
	if len(w.ops) == opsKept {
		copy(w.ops, w.ops[1:])
		w.ops = w.ops[:opsKept-1]
	}
	w.ops = append(w.ops, line)
}

func (w *world) fail(err error) { panic(failure{err}) }

// noError fails the history if err is not nil. Unlike must, it accepts no injected fault as an
// excuse.
func (w *world) noError(err error) {
	if err != nil {
		w.fail(err)
	}
}

// nodeCrashed is the panic value that aborts an operation when the node has crashed. survives
// recovers it. A crash can happen at any point, because the index's goroutines write and sync
// independently.
type nodeCrashed struct{ err error }

// must handles an error from the node. If an injected fault explains it, the node counts as
// crashed. Any other error fails the history.
func (w *world) must(err error) {
	switch {
	case err == nil:
	case errors.Is(err, vfs.ErrCrashed) && w.cutOff() != nil, w.isKilled(), w.isIndexFailure(err), w.mayFail(),
		w.isDeposed():
		panic(nodeCrashed{err})
	default:
		w.fail(err)
	}
}

// mayFail reports whether a disk error allows the process to fail at any time.
func (w *world) mayFail() bool { return w.hazards.diskErrorsKill && w.diskFailed() }

// mustLive is like must, but also detects a crash that has not caused an error yet.
func (w *world) mustLive(err error) {
	if w.isDown() {
		panic(nodeCrashed{err})
	}
	w.must(err)
}

// survives runs f and reports whether the node survived it.
func (w *world) survives(f func()) (survived bool) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case nodeCrashed:
			w.logf("the node is gone: %v", r.err)
		default:
			panic(r)
		}
	}()
	f()
	return true
}

// runOrRestart runs f and reports whether the node survived it. If not, it restarts the node.
func (w *world) runOrRestart(f func()) (survived bool) {
	if survived = w.survives(f); !survived {
		w.crashAndRestart()
	}
	return survived
}

// do runs one step and the workload's checks. It reports whether the node survived, and restarts it
// otherwise.
func (w *world) do(f func() error) (survived bool) {
	w.step = w.load.nextStep()
	return w.runOrRestart(func() {
		w.mustLive(f())
		w.load.afterStep()
	})
}

// act is like do, but also logs the step's name.
func (w *world) act(name string, f func() error) (survived bool) {
	return w.do(func() error {
		w.logf("%s", name)
		return f()
	})
}

// op is one kind of operation of a workload, and how often it is drawn.
type op[L any] struct {
	name   string
	weight int
	do     func(L)
}

// doOneOf runs one random operation. In a cluster, one of clusterOps may follow.
func doOneOf[L workload](w *world, load L, ops []op[L]) {
	w.totals[operations]++
	draw(w, load, ops)
	if w.cluster != nil && w.oneIn(3) {
		draw(w, w.cluster, clusterOps)
	}
	if w.sharer != nil && w.sharer.oneIn(8) {
		w.runOrRestart(w.stepSharing)
	}
}

func draw[L any](w *world, load L, ops []op[L]) {
	sum := 0
	for _, o := range ops {
		sum += o.weight
	}
	n := w.rng.IntN(sum)
	for _, o := range ops {
		n -= o.weight
		if n < 0 {
			w.runOrRestart(func() { o.do(load) })
			return
		}
	}
}

// TestFailureReport checks that a failure reports its cause, the preceding operations and the
// command to reproduce it.
func TestFailureReport(t *testing.T) {
	broken := errors.New("a promise is broken")
	e := histories
	e.history = func(n uint64, _ int) (totals, error) {
		tr := newTraffic(n, false)
		return tr.totals, tr.run(func() {
			for i := range 2 * opsKept {
				tr.logf("operation %d.", i)
			}
			tr.must(broken)
		})
	}
	_, err := e.runOne(77, 5)
	if err == nil {
		t.Fatal("a failed history is no error")
	}
	text := err.Error()
	for _, want := range []string{
		"seed 77: ", broken.Error(), "operation 30.\n", "operation 59.\n",
		"go test -tags assertions ./integration/simulation -run '^TestHistories$' -explore.seed=77 -explore.ops=5",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the report lacks %q:\n%s", want, text)
		}
	}
	if strings.Contains(text, "operation 29.") {
		t.Errorf("the report has more than the last %d operations:\n%s", opsKept, text)
	}
}
