package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"syscall"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// stallsMax is the number of trials without a verdict at which a scenario fails.
const stallsMax = 3

// errFailed means that a scenario failed. Its line of output has the reason.
var errFailed = errors.New("not all scenarios passed")

func main() {
	pattern := flag.String("run", "", "run only scenarios whose names match this `regexp`")
	binary := flag.String("binary", "",
		"`path` of the server binary; by default it is built from this repository")
	duration := flag.Duration("for", 8*time.Second,
		"how long the misbehaving clients of a scenario run")
	list := flag.Bool("list", false, "list the scenarios without running them")
	secure := flag.Bool("secure", false, "run every scenario through TLS and SASL, with ACLs enforced")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := guard(ctx, *pattern, *binary, *duration, *list, *secure)
	if cleanErr := harness.RemoveBinary(); err == nil {
		err = cleanErr
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "guard:", err)
		os.Exit(1)
	}
}

// guard runs or lists the scenarios that match pattern.
func guard(
	ctx context.Context, pattern, binary string, duration time.Duration, list, secure bool,
) error {
	chosen, err := choose(pattern)
	if err != nil {
		return err
	}
	if list {
		for _, r := range chosen {
			fmt.Printf("%-*s %s\n", nameColumns, r.name, r.about)
		}
		return nil
	}
	if binary != "" {
		if err := os.Setenv(harness.BinaryEnv, binary); err != nil {
			return fmt.Errorf("set the binary path: %w", err)
		}
	}
	if _, err := harness.Binary(); err != nil {
		return err
	}
	vfs.GrowFDTable() // Growing the table later would stall this process's clients.
	fmt.Println(heading)
	failed, stalled := 0, 0
	for _, r := range chosen {
		r.secure = r.secure || secure
		n, err := judge(os.Stdout, r.name, func() (string, error) { return r.result(ctx, duration) })
		stalled += n
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			failed++
		}
	}
	fmt.Printf("Trials without a verdict: %d\n", stalled)
	if failed > 0 {
		return fmt.Errorf("%w: %d of %d failed", errFailed, failed, len(chosen))
	}
	return nil
}

// judge prints a scenario's trials until one fails, or more have passed than stalled. It returns
// the number that stalled, and the failure, if any. Stalls count against the server, because one
// that saturates the disk stalls the witness too.
func judge(out io.Writer, name string, trial func() (string, error)) (stalled int, _ error) {
	for passed := 0; passed <= stalled; {
		line, err := trial()
		fmt.Fprintln(out, line)
		switch {
		case err == nil:
			passed++
		case errors.Is(err, errStalled):
			stalled++
		default:
			return stalled, err
		}
		if stalled == stallsMax {
			fmt.Fprintf(out, "%-*s FAIL: %d trials stalled; the server causes that, or the machine is busy\n",
				nameColumns, name, stalled)
			return stalled, errStalled
		}
	}
	return stalled, nil
}

// result runs the scenario and returns its summary line and its failure, if any.
func (r scenario) result(ctx context.Context, duration time.Duration) (string, error) {
	if r.steps == nil {
		o := r.run(ctx, duration)
		return o.line(r.name), o.err()
	}
	fmt.Println(r.name)
	err := r.steps(ctx, os.Stdout, r.secure)
	return fmt.Sprintf("%-*s %s", nameColumns, r.name, verdict(err)), err
}

// choose returns the scenarios whose names match pattern.
func choose(pattern string) (chosen []scenario, err error) {
	re, err := regexp.Compile(pattern)
	if err != nil {
		return nil, fmt.Errorf("-run: %w", err)
	}
	for _, r := range scenarios() {
		if re.MatchString(r.name) {
			chosen = append(chosen, r)
		}
	}
	if len(chosen) == 0 {
		return nil, fmt.Errorf("-run %q matches no scenario; -list prints them", pattern)
	}
	return chosen, nil
}
