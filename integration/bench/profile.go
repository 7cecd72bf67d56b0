package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
)

// recording is a running perf record, which exits with the processes that it records.
type recording struct {
	perf       *exec.Cmd
	file, pids string
	stderr     strings.Builder
}

func (b *bench) startRecording(ctx context.Context, nodes []*target) (*recording, error) {
	var pids []string
	for _, n := range nodes {
		pids = append(pids, strconv.Itoa(n.Pid()))
	}
	r := &recording{file: b.profile, pids: strings.Join(pids, ",")}
	b.profiles++
	if b.profiles > 1 {
		r.file += "." + strconv.Itoa(b.profiles)
	}
	r.perf = exec.CommandContext(ctx, "perf", "record", "-g", "--freq", "999", "--output", r.file,
		"--no-buildid", "--pid", r.pids)
	r.perf.Stderr = &r.stderr
	if err := r.perf.Start(); err != nil {
		return nil, fmt.Errorf("start perf (Debian: linux-perf): %w", err)
	}
	return r, nil
}

// runProfiled runs a workload while perf records the server, and then kills the server. Unlike
// pprof, perf also samples the kernel, where most of a record's CPU time is spent. A restarted node
// gets a profile of its own.
func (b *bench) runProfiled(ctx context.Context, r row, t *target) error {
	var all []*recording
	record := func(nodes ...*target) error {
		started, err := b.startRecording(ctx, nodes)
		if err == nil {
			all = append(all, started)
		}
		return err
	}
	if err := record(t.nodes()...); err != nil {
		return err
	}
	for _, n := range t.nodes() {
		n.restarted = record
	}
	err := errors.Join(b.runWorkload(ctx, r, t), killAndRemove(t))
	for i, p := range all {
		if perfErr := p.perf.Wait(); perfErr != nil && i == 0 {
			err = errors.Join(err, fmt.Errorf("perf record: %w\n%s", perfErr, &p.stderr))
		} else if perfErr != nil { // A restarted node may be gone before perf has attached to it.
			fmt.Fprintf(b.out, "\n%s, start %d, has no profile: %v\n%s", r.name, i+1, perfErr, &p.stderr)
		} else if err == nil {
			fmt.Fprintf(b.out, "\n%s, start %d, processes %s\n", r.name, i+1, p.pids)
			err = b.printProfile(ctx, p.file)
		}
	}
	return err
}

// printProfile prints the CPU profile by binary and by function.
func (b *bench) printProfile(ctx context.Context, file string) error {
	for _, by := range []string{"dso", "symbol"} {
		out, err := exec.CommandContext(ctx, "perf", "report", "--input", file, "--stdio", "--quiet",
			"--no-children", "--call-graph", "none", "--percent-limit", "1", "--sort", by).CombinedOutput()
		if err != nil {
			return fmt.Errorf("perf report: %w\n%s", err, out)
		}
		fmt.Fprintln(b.out)
		for line := range strings.Lines(strings.TrimRight(string(out), "\n")) {
			fmt.Fprintln(b.out, strings.TrimRight(line, " -\n")) // Trim empty columns.
		}
	}
	fmt.Fprintf(b.out, "\nFor the call graph, run: perf report --input %s\n", file)
	return nil
}
