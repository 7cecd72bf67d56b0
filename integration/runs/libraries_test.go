package runs

import (
	"context"
	"math/rand/v2"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/appclients"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/runload"
)

const (
	libraryLock   = 2 * time.Second
	watchInterval = 100 * time.Millisecond
	// A process meets its fate after up to attemptsPerLife attempts of steps and undos.
	attemptsPerLife = 60
)

// A program is a worker that follows the settings of a runload.Witness.
type program struct {
	client       *appclients.Client
	source, mode string
}

var (
	python = []program{
		{appclients.Python, "testdata/follower.py", "threads"},
		{appclients.Python, "testdata/follower.py", "asyncio"},
	}
	node = []program{{appclients.Node, "testdata/follower.mjs", ""}}

	libraryFaults = []fault{kill, frozenBroker, lostIndex}
	withPython    = scenario{faults: libraryFaults, goesOn: true, programs: python}
	withNode      = scenario{faults: libraryFaults, goesOn: true, programs: node}
	withBoth      = scenario{faults: libraryFaults, goesOn: true, programs: slices.Concat(python, node)}
)

func TestRunsInPython(t *testing.T) { withPython.test(t) }

func TestRunsInTypeScript(t *testing.T) { withNode.test(t) }

// Each library continues the runs of the other.
func TestRunsInBothLibraries(t *testing.T) { withBoth.test(t) }

// A fate strikes a worker's process while it runs a step or an undo.
type fate struct {
	name, kind string
	signal     syscall.Signal
}

var fates = []fate{
	{"worker killed in an undo", "undo", syscall.SIGKILL},
	{"worker killed in a step", "step", syscall.SIGKILL},
	{"worker frozen", "step", syscall.SIGSTOP},
	{"worker stopped", "step", syscall.SIGTERM},
}

// crew keeps two processes at work. One of them changes its version with each life.
type crew struct {
	*runload.Queue
	t        *testing.T
	commands []*exec.Cmd // They are only copied.
	lives    atomic.Int64
}

// newCrew installs the libraries. It returns nil without programs.
func newCrew(t *testing.T, programs []program) *crew {
	if programs == nil {
		return nil
	}
	c := &crew{t: t}
	for _, p := range programs {
		c.commands = append(c.commands, p.client.Command(t.Context(), t, p.source, p.mode))
	}
	return c
}

func (c *crew) awaitFates() {
	for _, f := range fates {
		c.Await(f.name, 1)
	}
}

func (c *crew) work(ctx context.Context, rng *rand.Rand) {
	var both sync.WaitGroup
	defer both.Wait()
	own := rand.New(rand.NewPCG(rng.Uint64(), 0))
	both.Go(func() {
		for ctx.Err() == nil && !c.t.Failed() {
			c.live(ctx, own, runload.NewVersion)
		}
	})
	for version := runload.OldVersion; ctx.Err() == nil && !c.t.Failed(); {
		c.live(ctx, rng, version)
		if version == runload.OldVersion || c.IsSending() {
			version = runload.OldVersion + runload.NewVersion - version
			c.Note("deploy")
		}
	}
}

// live runs one process, which meets the next fate.
func (c *crew) live(ctx context.Context, rng *rand.Rand, version int) {
	f, model := fates[c.lives.Add(1)%int64(len(fates))], c.commands[rng.IntN(len(c.commands))]
	var left atomic.Int64
	left.Store(1 + rng.Int64N(attemptsPerLife))
	var isStruck atomic.Bool
	due, struck := make(chan struct{}), make(chan struct{})
	witness, err := c.NewWitness(rng, version, func(kind string) bool {
		if left.Add(-1) > 0 || kind != f.kind || !c.IsSending() || isStruck.Swap(true) {
			return false
		}
		close(due)
		<-struck
		return f.signal == syscall.SIGKILL
	})
	if err != nil {
		c.t.Error(err)
		return
	}
	defer witness.Close()
	release := sync.OnceFunc(func() { close(struck) })
	defer release()
	p, err := harness.Launch{
		Binary: model.Path, Args: []string{model.Dir + "/" + model.Args[1], model.Args[2], witness.Settings()},
		Env: model.Env,
	}.Spawn()
	if err != nil {
		c.t.Error(err)
		return
	}
	defer p.Kill()
	if !c.awaitFate(ctx, p, version, due) {
		return
	}
	_ = syscall.Kill(p.Pid(), f.signal) // The checks below report a process that has gone.
	c.Note(f.name)
	release()
	if f.signal == syscall.SIGSTOP { // It wakes up in the middle of steps whose locks have ended.
		time.Sleep(libraryLock + time.Duration(rng.Int64N(int64(libraryLock))))
		_ = syscall.Kill(p.Pid(), syscall.SIGCONT)
		time.Sleep(time.Duration(rng.Int64N(int64(time.Second))))
	}
	if f.signal != syscall.SIGKILL {
		c.stop(p, f.signal != syscall.SIGTERM)
	}
}

// awaitFate returns false if the process is not needed any more.
func (c *crew) awaitFate(ctx context.Context, p *harness.Process, version int, due <-chan struct{}) bool {
	for ticks := time.Tick(watchInterval); ; {
		select {
		case <-due:
			return true
		case <-ctx.Done():
			return false
		case <-p.Exited():
			c.t.Errorf("a worker has exited by itself:\n%s", p.Logs())
			return false
		case <-ticks:
			if version == runload.OldVersion && !c.IsSending() { // It would delay the last runs.
				return false
			}
		}
	}
}

func (c *crew) stop(p *harness.Process, needsSignal bool) {
	if needsSignal {
		_ = syscall.Kill(p.Pid(), syscall.SIGTERM) // The exit code tells of a process that has gone.
	}
	select {
	case <-p.Exited():
		if p.ExitCode() != 0 {
			c.t.Errorf("a worker has exited with code %d:\n%s", p.ExitCode(), p.Logs())
		}
	case <-time.After(patience):
		c.t.Errorf("a worker does not stop:\n%s", p.Logs())
	}
}
