package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// testMax is the timeout of one test, far above its normal duration. A mutant that hangs the test
// does not count as detected.
const testMax = 2 * testenv.Patience

// triesMax is the number of runs that a test gets to detect a fault. Some faults depend on
// goroutine scheduling, which the seed does not control, so about one run in ten misses them.
const triesMax = 5

// testsAtOnce is small, because some tests run whole clusters.
const testsAtOnce = 2

// verdict is the result of one test run.
type verdict string

const (
	passed  verdict = "pass"
	failed  verdict = "FAIL"
	skipped verdict = "skip"
	unclear verdict = "no verdict" // the binary crashed, timed out, or has no such test
	// failedLater means that the test has noticed a fault that an assertion should have.
	failedLater verdict = "FAIL at no assertion"
)

func main() {
	only := flag.String("only", "", "try only these comma-separated mutants")
	verbose := flag.Bool("v", false, "print the output of every test")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	survivors, err := run(ctx, *only, *verbose)
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
	if survivors > 0 {
		os.Exit(1)
	}
}

// run tries the chosen mutants, prints the results, and returns the number of missed detections.
func run(ctx context.Context, only string, verbose bool) (survivors int, err error) {
	all, err := readCatalog()
	if err != nil {
		return 0, err
	}
	chosen, err := choose(all, only)
	if err != nil {
		return 0, err
	}
	var rows []detector
	for _, m := range chosen {
		if len(m.detectors) == 0 {
			return 0, fmt.Errorf("the catalog names no test for %s", m.name)
		}
		rows = append(rows, m.detectors...)
	}
	bin, err := os.MkdirTemp("", "chronos-mutants-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(bin)
	// The overlay always has all mutants, because some share an edit, and so that builds are cached.
	overlay, err := writeOverlay(bin, all)
	if err != nil {
		return 0, err
	}
	r := &runner{bin: bin, verbose: verbose}
	if err := r.build(ctx, overlay, rows); err != nil {
		return 0, err
	}
	missed := r.tryAll(ctx, rows)
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	fmt.Printf("mutants: %d faults tried, %d not noticed\n", len(chosen), len(missed))
	for _, line := range missed {
		fmt.Println(line)
	}
	return len(missed), nil
}

// runner holds the test binaries, and the result of each test without a fault.
type runner struct {
	bin      string // directory of the binaries
	verbose  bool
	baseline sync.Map // from a detector without its fault to a func() verdict that runs it once
}

// build compiles the server, and a test binary for each package that has one of the detectors.
func (r *runner) build(ctx context.Context, overlay string, rows []detector) error {
	binaries := make(map[string]detector)
	for _, h := range rows {
		binaries[r.testBinary(h)] = h
	}
	// Debug information accounts for much of the link time.
	flags := []string{"-overlay", overlay, "-ldflags=-w", "-o"}
	// The server comes first, so that the concurrent builds find its packages in the cache.
	if err := goCommand(ctx, "build", append(flags, r.server(), "./cmd/chronos")); err != nil {
		return err
	}
	var group errgroup.Group
	group.SetLimit(runtime.GOMAXPROCS(0))
	for binary, h := range binaries {
		args := []string{"-c", "-vet=off"} // Vet cannot run on package mutant, which has no directory.
		if h.asserts {
			args = append(args, "-tags", "assertions")
		}
		args = slices.Concat(args, flags, []string{binary, "./" + h.dir})
		// group.Wait below waits for this goroutine.
		group.Go(func() error { return goCommand(ctx, "test", args) })
	}
	return group.Wait()
}

func (r *runner) testBinary(h detector) string {
	name := strings.ReplaceAll(h.dir, "/", "-")
	if h.asserts {
		name += ".assertions"
	}
	return filepath.Join(r.bin, name+".test")
}

func (r *runner) server() string { return filepath.Join(r.bin, "chronos") }

// tryAll tries the rows, testsAtOnce at a time, and prints each result. It returns the results of
// the tests that missed their fault.
func (r *runner) tryAll(ctx context.Context, rows []detector) []string {
	missed := make([]string, len(rows))
	var done atomic.Int32
	var group errgroup.Group
	group.SetLimit(testsAtOnce)
	for i, h := range rows {
		// group.Wait below waits for this goroutine.
		group.Go(func() error {
			if ctx.Err() != nil {
				return nil
			}
			start := time.Now()
			line, noticed := r.try(ctx, h)
			fmt.Printf("%3d/%d %5.1fs %s\n", done.Add(1), len(rows), time.Since(start).Seconds(), line)
			if !noticed {
				missed[i] = line
			}
			return nil
		})
	}
	_ = group.Wait() // No goroutine returns an error.
	return slices.DeleteFunc(missed, func(line string) bool { return line == "" })
}

// try runs one test without and with its fault, and returns a line that describes the result.
func (r *runner) try(ctx context.Context, h detector) (line string, noticed bool) {
	plain := h
	plain.fault = ""
	baseline, _ := r.baseline.LoadOrStore(plain, sync.OnceValue(func() verdict {
		result, out := r.test(ctx, plain)
		if result != passed {
			// The test may have found a real bug, and its output has the seed.
			dumpOutput(plain, out)
		}
		return result
	}))
	before := baseline.(func() verdict)()
	after, out := r.test(ctx, h)
	for try := 1; (after == passed || after == failedLater) && try < triesMax; try++ {
		after, out = r.test(ctx, h)
	}
	if after == unclear {
		dumpOutput(h, out)
	}
	o := outcomeOf(before, after)
	line = fmt.Sprintf("%s: %s %s (without it: %s, with it: %s): %s",
		h.fault, h.dir, h.test, before, after, o)
	return line, o == noticedFault
}

// dumpOutput prints the output of an inconclusive test run.
func dumpOutput(h detector, out []byte) {
	fmt.Fprintf(os.Stderr, "--- %s %s, fault %q\n%s\n", h.dir, h.test, h.fault, out)
}

// outcome combines the results of a test without and with its fault.
type outcome string

const (
	noticedFault outcome = "noticed"
	survives     outcome = "SURVIVES"
	failsWithout outcome = "FAILS WITHOUT IT" // Its failure with the fault proves nothing.
	noBaseline   outcome = "DID NOT RUN"      // skipped, crashed or timed out without the fault
)

func outcomeOf(before, after verdict) outcome {
	switch {
	case before == failed:
		return failsWithout
	case before != passed:
		return noBaseline
	case after == failed:
		return noticedFault
	default:
		return survives
	}
}

// test runs one test in its package directory, where its testdata is, and returns its verdict and
// output.
func (r *runner) test(ctx context.Context, h detector) (verdict, []byte) {
	ctx, cancel := context.WithTimeout(ctx, testMax)
	defer cancel()
	names := strings.Split(h.test, "/")
	for i, name := range names {
		names[i] = "^" + name + "$"
	}
	cmd := exec.CommandContext(ctx, r.testBinary(h), "-test.v", "-test.count=1",
		"-test.failfast", "-test.run", strings.Join(names, "/"), "-test.timeout", testMax.String())
	cmd.Dir = h.dir
	cmd.Env = append(os.Environ(), "CHRONOS_MUTANT="+h.fault, "CHRONOS_BIN="+r.server())
	out, _ := cmd.CombinedOutput() // The verdict is parsed from the output.
	if r.verbose {
		fmt.Printf("--- CHRONOS_MUTANT=%s %s %s\n%s\n", h.fault, h.dir, h.test, out)
	}
	if h.asserts && h.fault != "" {
		return assertionVerdictOf(string(out), h.test), out
	}
	return verdictOf(string(out), h.test), out
}

// assertionVerdictOf counts only a broken invariant as a failure. An assertion in another goroutine
// ends the binary before the test has a result.
func assertionVerdictOf(out, test string) verdict {
	if strings.Contains(out, "invariant broken: ") {
		return failed
	}
	if verdictOf(out, test) == failed {
		return failedLater
	}
	return verdictOf(out, test)
}

// verdictOf parses the result of the named test from the output of the testing package.
func verdictOf(out, test string) verdict {
	if strings.Contains(out, "panic: test timed out after") {
		return unclear
	}
	for line := range strings.Lines(out) {
		line = strings.TrimSpace(line)
		for word, v := range map[string]verdict{
			"--- PASS: ": passed, "--- FAIL: ": failed, "--- SKIP: ": skipped,
		} {
			if rest, ok := strings.CutPrefix(line, word); ok && strings.HasPrefix(rest, test+" ") {
				return v
			}
		}
	}
	return unclear
}

func goCommand(ctx context.Context, verb string, args []string) error {
	fmt.Println("building", args[len(args)-1])
	args = append([]string{verb}, args...)
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("go %s: %w", strings.Join(args, " "), err)
	}
	return nil
}
