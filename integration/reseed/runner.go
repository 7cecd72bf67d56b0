package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"sync"
	"text/tabwriter"
	"time"
)

// trial holds a test and the statistics of its runs.
type trial struct {
	seeded
	seeds   int
	invalid int  // runs that printed invalidRun
	skipped bool // the test skipped itself and is not run again
	failed  bool // the test is not run again
	spent   time.Duration
}

// runner runs tests with fresh seeds, and gives each test about the same total time.
type runner struct {
	bin string // directory of the binaries
	mu  struct {
		sync.Mutex
		trials []*trial
		busy   map[*trial]bool
	}
}

func newRunner(bin string, trials []*trial) *runner {
	r := &runner{bin: bin}
	r.mu.trials, r.mu.busy = trials, map[*trial]bool{}
	return r
}

// invalidRun is printed by a crash test whose kills missed the work that they should interrupt.
// Such a failure does not indicate a bug in the server.
const invalidRun = "invalid run: "

// next reserves the idle test with the lowest total run time. It returns nil if there is none.
func (r *runner) next() (t *trial) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// The order is random, so that short runs do not all omit the same tests.
	for _, i := range rand.Perm(len(r.mu.trials)) {
		other := r.mu.trials[i]
		if !other.skipped && !other.failed && !r.mu.busy[other] && (t == nil || other.spent < t.spent) {
			t = other
		}
	}
	if t != nil {
		r.mu.busy[t] = true
	}
	return t
}

// run runs the given number of test processes in parallel, until ctx ends. It prints each
// failure at once, and goes on with the other tests.
func (r *runner) run(ctx context.Context, processes int) error {
	var wg sync.WaitGroup
	for range processes {
		// Each goroutine ends with ctx, and is awaited below.
		wg.Go(func() {
			for ctx.Err() == nil {
				t := r.next()
				if t == nil {
					return
				}
				if err := r.try(ctx, t, rand.Uint64()>>1|1); err != nil {
					fmt.Fprintln(os.Stderr, "reseed:", err)
				}
			}
		})
	}
	wg.Wait()
	var failures []error
	for _, t := range r.mu.trials {
		if t.failed {
			failures = append(failures, fmt.Errorf("%s has failed; its seed is above", t))
		}
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		failures = append(failures, ctx.Err())
	}
	return errors.Join(failures...)
}

// try runs a test with one seed. A run that ctx interrupts is not a failure.
func (r *runner) try(ctx context.Context, t *trial, seed uint64) error {
	began := time.Now()
	test, value := "^"+t.name+"$", fmt.Sprintf("-%s=%d", t.flag, seed)
	cmd := exec.CommandContext(ctx, binary(r.bin, t.dir), "-test.run="+test,
		"-test.v", "-test.timeout=10m", value)
	cmd.Dir = t.dir // Tests expect to run in their package directory.
	cmd.Env = append(os.Environ(), "CHRONOS_BIN="+server(r.bin))
	out, err := cmd.CombinedOutput()
	r.mu.Lock()
	defer r.mu.Unlock()
	t.spent += time.Since(began)
	delete(r.mu.busy, t)
	switch {
	case ctx.Err() != nil:
		return nil
	case err != nil && bytes.Contains(out, []byte(invalidRun)):
		t.invalid++
	case err != nil:
		t.failed = true
		return fmt.Errorf("%s failed: %w\n%s\nto reproduce: go test -tags assertions ./%s -count=1 -run '%s' %s",
			t, err, out, t.dir, test, value)
	case bytes.Contains(out, []byte("--- SKIP: "+t.name+" ")):
		t.skipped = true
	default:
		t.seeds++
	}
	return nil
}

// print writes the statistics of each test.
func (r *runner) print(w io.Writer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "test\tseeds\tinvalid runs\ttime\t")
	sum := 0
	for _, t := range r.mu.trials {
		seeds := fmt.Sprint(t.seeds)
		if t.skipped {
			seeds = "skipped"
		}
		fmt.Fprintf(table, "%s\t%s\t%d\t%v\t\n", t, seeds, t.invalid, t.spent.Round(time.Millisecond))
		sum += t.seeds
	}
	_ = table.Flush() // A write error cannot be reported anywhere useful.
	fmt.Fprintf(w, "reseed: %d seeds in %d tests\n", sum, len(r.mu.trials))
}
