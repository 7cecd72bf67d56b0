package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
)

// runProfiled runs a workload while perf records the server, and then kills the server. Unlike
// pprof, perf also samples the kernel, where most of a record's CPU time is spent.
func (b *bench) runProfiled(ctx context.Context, r row, t *target) error {
	var pids []string
	for _, n := range t.nodes() {
		pids = append(pids, strconv.Itoa(n.Pid()))
	}
	var stderr strings.Builder
	perf := exec.CommandContext(ctx, "perf", "record", "-g", "--freq", "999", "--output", b.profile,
		"--pid", strings.Join(pids, ","))
	perf.Stderr = &stderr
	if err := perf.Start(); err != nil {
		return fmt.Errorf("start perf (Debian: linux-perf): %w", err)
	}
	err := errors.Join(b.runWorkload(ctx, r, t), killAndRemove(t)) // perf exits with the server.
	if perfErr := perf.Wait(); perfErr != nil {
		err = errors.Join(err, fmt.Errorf("perf record: %w\n%s", perfErr, &stderr))
	}
	if err != nil {
		return err
	}
	fmt.Fprintf(b.out, "Server processes, for perf report --pid: %s\n", strings.Join(pids, ", "))
	return b.printProfile(ctx)
}

// printProfile prints the CPU profile by binary and by function.
func (b *bench) printProfile(ctx context.Context) error {
	for _, by := range []string{"dso", "symbol"} {
		out, err := exec.CommandContext(ctx, "perf", "report", "--input", b.profile, "--stdio", "--quiet",
			"--no-children", "--call-graph", "none", "--percent-limit", "1", "--sort", by).CombinedOutput()
		if err != nil {
			return fmt.Errorf("perf report: %w\n%s", err, out)
		}
		fmt.Fprintln(b.out)
		for line := range strings.Lines(strings.TrimRight(string(out), "\n")) {
			fmt.Fprintln(b.out, strings.TrimRight(line, " -\n")) // Trim empty columns.
		}
	}
	fmt.Fprintf(b.out, "\nFor the call graph, run: perf report --input %s\n", b.profile)
	return nil
}
