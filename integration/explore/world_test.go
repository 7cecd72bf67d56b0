package explore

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

// world is where a history takes place: chance, time, a node, and what goes wrong with it. What
// clients do there, and whether they were served well, is its workload's matter. One goroutine owns it.
type world struct {
	*node
	cluster *cluster // nil: the node is single
	rng     *rand.Rand
	clock   *clock.Manual
	load    workload
	hazards hazards
	quiet   bool // nothing goes wrong by chance: the history comes to its end
	// isRemoving says that the step under way takes records from the logs.
	isRemoving bool

	topic  metadata.TopicID // of partitionCount partitions; the workload makes it
	step   int64
	ops    []string // the last operations
	totals totals
	buf    []byte
}

// workload is the clients of a world and the book that they keep. The world tells it what becomes of
// the node. The methods that ask the node may find it gone; see world.must.
type workload interface {
	// nextStep returns the number of a step that begins.
	nextStep() int64
	// look judges what there is to see after a step that the node has lived through.
	look()
	// ending takes the last answers of a process, which is over but for its memory.
	ending(crash bool)
	// started judges what the node has after a start.
	started()
	// idle lets the node do what there is to do, and demands all that is due.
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
		WheelSize:    oneOf(w.rng, 0, 256), // 256 ticks: most of what is pending is not in memory
	})
	return w
}

func oneOf[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// oneIn is true one time in n, and never for 0.
func (w *world) oneIn(n int) bool { return n > 0 && w.rng.IntN(n) == 0 }

// wallMs is the time of day by the node's clock, right or wrong.
func (w *world) wallMs() int64 { return int64(clock.ToMs(w.clock.Now())) }

// failure is how a history ends early; run recovers it.
type failure struct{ err error }

// run opens the node for the first time and runs a history. Whatever goes wrong becomes one error with
// the last operations.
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
		case nodeGone:
			err = fmt.Errorf("the node is gone where nothing may go wrong: %w", r.err)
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
	w.judge(w.open())
	history()
	return nil
}

// note keeps an operation for the report of a failure.
func (w *world) note(format string, args ...any) {
	line := fmt.Sprintf("%5d @%d ", w.step, w.wallMs()-startMs) + fmt.Sprintf(format, args...)
	if w.cluster != nil {
		w.cluster.note("%s", line)
	}
	if len(w.ops) == opsKept {
		copy(w.ops, w.ops[1:])
		w.ops = w.ops[:opsKept-1]
	}
	w.ops = append(w.ops, line)
}

func (w *world) fail(err error) { panic(failure{err}) }

// judge takes a verdict of a book, or an error that nothing excuses.
func (w *world) judge(err error) {
	if err != nil {
		w.fail(err)
	}
}

// nodeGone is how whatever is under way ends when it finds the node gone; survives recovers it. That can
// be anywhere, for the index's own goroutines write and sync when they like.
type nodeGone struct{ err error }

// must takes an error of the node. None is allowed but of what was done to it, and of those it dies.
func (w *world) must(err error) {
	switch {
	case err == nil:
	case errors.Is(err, vfs.ErrCrashed) && w.cutOff() != nil, w.isKilled(), w.isSpoiled(err), w.isDoomed(),
		w.isDeposed():
		panic(nodeGone{err})
	default:
		w.fail(err)
	}
}

// isDoomed says whether the process has a reason to fail at any time.
func (w *world) isDoomed() bool { return w.hazards.diskErrorsKill && w.diskFailed() }

// mustLive is must for a node that may be gone without having noticed.
func (w *world) mustLive(err error) {
	if w.isDown() {
		panic(nodeGone{err})
	}
	w.must(err)
}

// survives reports whether the node lived through f.
func (w *world) survives(f func()) (lived bool) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case nodeGone:
			w.note("the node is gone: %v", r.err)
		default:
			panic(r)
		}
	}()
	f()
	return true
}

// through reports whether the node lived through f. If not, it has been started again.
func (w *world) through(f func()) (lived bool) {
	if lived = w.survives(f); !lived {
		w.die()
	}
	return lived
}

// do makes one step, after which the workload looks. It reports what through does.
func (w *world) do(f func() error) (lived bool) {
	w.step = w.load.nextStep()
	return w.through(func() {
		w.mustLive(f())
		w.load.look()
	})
}

// act is do with a note.
func (w *world) act(name string, f func() error) (lived bool) {
	return w.do(func() error {
		w.note("%s", name)
		return f()
	})
}

// op is one kind of operation of a workload, and how often it is drawn.
type op[L any] struct {
	name   string
	weight int
	do     func(L)
}

// doOneOf draws an operation and does it. In a cluster, one of that may follow.
func doOneOf[L workload](w *world, load L, ops []op[L]) {
	w.totals[operations]++
	draw(w, load, ops)
	if w.cluster != nil && w.oneIn(3) {
		draw(w, w.cluster, clusterOps)
	}
}

func draw[L any](w *world, load L, ops []op[L]) {
	sum := 0
	for _, o := range ops {
		sum += o.weight
	}
	n := w.rng.IntN(sum)
	for _, o := range ops {
		if n -= o.weight; n < 0 {
			w.through(func() { o.do(load) })
			return
		}
	}
}

// TestFailureReport shows that a failure says what broke, after which operations, and how to see it
// again.
func TestFailureReport(t *testing.T) {
	broken := errors.New("a promise is broken")
	e := histories
	e.history = func(n uint64, _ int) (totals, error) {
		tr := newTraffic(n, false)
		return tr.totals, tr.run(func() {
			for i := range 2 * opsKept {
				tr.note("operation %d.", i)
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
		"go test ./integration/explore -run '^TestHistories$' -explore.seed=77 -explore.ops=5",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the report lacks %q:\n%s", want, text)
		}
	}
	if strings.Contains(text, "operation 29.") {
		t.Errorf("the report has more than the last %d operations:\n%s", opsKept, text)
	}
}
