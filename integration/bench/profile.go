package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
)

// runProfile does one row on this server, or its brokers, under perf, which sees the kernel too:
// most of a record's cost is there.
func (b *bench) runProfile(ctx context.Context, all []heat, who racer) error {
	heats, err := chooseHeats(all, b.only)
	if err != nil {
		return err
	}
	if len(heats) > 1 {
		return fmt.Errorf("a profile is of one row; choose one of:%s", namesOf(heats))
	}
	t, err := who.start(b)
	if err != nil {
		return err
	}
	var pids []string
	for _, n := range t.nodes() {
		pids = append(pids, strconv.Itoa(n.Pid()))
	}
	var said strings.Builder
	perf := exec.CommandContext(ctx, "perf", "record", "-g", "--freq", "999", "--output", b.profile,
		"--pid", strings.Join(pids, ","))
	perf.Stderr = &said
	if err := perf.Start(); err != nil {
		return errors.Join(fmt.Errorf("start perf (Debian: linux-perf): %w", err), killAndRemove(t))
	}
	var figures []figure
	b.figures = &figures
	err = heats[0].run(ctx, entrant{who, t})
	err = errors.Join(err, killAndRemove(t)) // perf ends with it
	if perfErr := perf.Wait(); perfErr != nil {
		err = errors.Join(err, fmt.Errorf("perf record: %w\n%s", perfErr, &said))
	}
	if err != nil {
		return err
	}
	for _, f := range figures {
		if f.row != gaugeRow {
			fmt.Fprintf(b.out, "%s: %s %s\n", heats[0].name, f.what, f.show(f.value))
		}
	}
	if len(pids) > 1 {
		fmt.Fprintf(b.out, "The brokers, for perf report --pid: %s\n", strings.Join(pids, ", "))
	}
	return b.printProfile(ctx)
}

// printProfile prints where the time went: by program, and by function.
func (b *bench) printProfile(ctx context.Context) error {
	for _, by := range []string{"dso", "symbol"} {
		out, err := exec.CommandContext(ctx, "perf", "report", "--input", b.profile, "--stdio", "--quiet",
			"--no-children", "--call-graph", "none", "--percent-limit", "1", "--sort", by).CombinedOutput()
		if err != nil {
			return fmt.Errorf("perf report: %w\n%s", err, out)
		}
		fmt.Fprintln(b.out)
		for line := range strings.Lines(strings.TrimRight(string(out), "\n")) {
			fmt.Fprintln(b.out, strings.TrimRight(line, " -\n")) // without its empty columns
		}
	}
	fmt.Fprintf(b.out, "\nWho calls whom: perf report --input %s\n", b.profile)
	return nil
}
