package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

const usage = "usage: .ci/run [list | STEP... | TIER...], or .ci/test STEP... [FLAG...]"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // A second signal also ends a wait for the machine's lock.
	err := errors.New(usage)
	switch args := os.Args[1:]; {
	case len(args) > 0 && args[0] == "run":
		err = runRecorded(ctx, args[1:])
	case len(args) > 1 && args[0] == "test":
		err = runWithFlags(ctx, args[1:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "==>", err)
		os.Exit(1)
	}
}

// runRecorded is .ci/run. It runs the named steps, and those of the named tiers that have not
// passed with their present inputs. Only the gate uses Go's cached results.
func runRecorded(ctx context.Context, words []string) error {
	t, err := readTree(table)
	if err != nil {
		return err
	}
	table, wanted, isGate := table, words, len(words) == 0
	if isGate {
		changed := changedFiles()
		wanted = append(startedSteps(table, changed), string(gate))
		if s := changedTests(t, changed, readText); len(s.commands) > 0 {
			table = append(slices.Clone(table), s)
		}
	} else if err := os.Setenv("GOFLAGS", os.Getenv("GOFLAGS")+" -count=1"); err != nil {
		return err
	}
	p := passes{filepath.Join(toolsDir(), "passed-steps"), t.hashes(table)}
	if slices.Equal(words, []string{"list"}) {
		return p.list(os.Stdout, table)
	}
	steps, err := choose(table, wanted)
	if err != nil {
		return err
	}
	steps = slices.DeleteFunc(steps, func(s step) bool {
		took, hasPassed := p.duration(s)
		isNeeded := !hasPassed || slices.Contains(words, s.name)
		if !isNeeded {
			fmt.Printf("==> %s has passed with these inputs, in %s\n", s.name, took)
		}
		return !isNeeded
	})
	if err := execute(ctx, os.Stdout, nil, []string{".ci/install"}); err != nil {
		return fmt.Errorf(".ci/install: %w", err)
	}

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	return runSteps(ctx, &workshop{tree: t}, steps, true, func(r result) error {
		// A longer run goes on, so that only its failed steps need repeating.
		if isGate && r.err != nil {
			stop()
		}
		now, err := readTree(table)
		if err != nil {
			return err
		}
		return p.record(r, now.hashes(table)[r.step.name])
	})
}

// runWithFlags is .ci/test. It uses the programs that the machine has, and records nothing.
func runWithFlags(ctx context.Context, args []string) error {
	count := slices.IndexFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") })
	if count < 0 {
		count = len(args)
	}
	if count == 0 {
		return errors.New(usage)
	}
	steps, err := choose(table, args[:count])
	if err != nil {
		return err
	}
	t, err := listPackages(steps)
	if err != nil {
		return err
	}
	w := &workshop{tree: t, flags: args[count:]}
	return runSteps(ctx, w, steps, false, func(result) error { return nil })
}

// runSteps runs steps, passes each result to keep, and prints a summary.
func runSteps(
	ctx context.Context, w *workshop, steps []step, installs bool, keep func(result) error,
) (err error) {
	began := time.Now()
	w.dir, err = os.MkdirTemp("", "chronos-steps")
	if err != nil {
		return err
	}
	defer os.RemoveAll(w.dir)
	skips := filepath.Join(w.dir, "skipped")
	err = errors.Join(os.Chmod(w.dir, 0o755), // Some tests run the server as another user.
		os.WriteFile(skips, nil, 0o644), os.Setenv("SKIPPED_TESTS_FILE", skips),
		w.prepare(ctx, steps, installs))
	if err != nil {
		return err
	}

	var results []result
	// One step more than there are CPUs runs at once, because tests of real servers mostly wait.
	schedule{runtime.GOMAXPROCS(0) + 1, w.run, func(r result) {
		fmt.Println(r)
		r.err = errors.Join(r.err, keep(r))
		results = append(results, r)
	}, machineLockFile()}.runAll(ctx, steps)

	if skipped, _ := os.ReadFile(skips); len(skipped) > 0 { // It was written above.
		fmt.Printf("==> This machine lacks something that these skipped tests need:\n%s", skipped)
	}
	return summarize(results, len(steps), time.Since(began))
}

func summarize(results []result, planned int, took time.Duration) error {
	fmt.Printf("==> Summary, after %s:\n", took.Round(time.Second))
	passed := 0
	for _, r := range results {
		fmt.Println(r)
		if r.err == nil {
			passed++
		}
	}
	for _, r := range results {
		if r.err != nil {
			fmt.Printf("==> %s ended with these lines, apart from the servers' logs:\n%s\n",
				r.step.name, tail(r.output))
		}
	}
	if passed < planned {
		return fmt.Errorf("%d of %d steps have not passed", planned-passed, planned)
	}
	return nil
}
