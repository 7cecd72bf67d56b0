package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/integration/bench/volume"
)

// errSkipped is returned by a workload that cannot run here. It does not fail the benchmark.
var errSkipped = errors.New("skipped")

// selectRows returns the rows whose names match all patterns.
func selectRows(all []row, patterns []*regexp.Regexp) ([]row, error) {
	rows := slices.Clone(all)
	for _, p := range patterns {
		rows = slices.DeleteFunc(rows, func(r row) bool { return !p.MatchString(r.name) })
	}
	if len(rows) == 0 {
		return nil, fmt.Errorf("no row matches -only; the rows are:\n%s", rowNames(all))
	}
	return rows, nil
}

func rowNames(rows []row) string {
	var names []string
	for _, r := range rows {
		names = append(names, r.name)
	}
	return strings.Join(names, "\n")
}

// runRows measures the rows and adds the results to the report. It continues after a row fails.
func (b *bench) runRows(ctx context.Context, rows []row) (err error) {
	for i, r := range rows {
		if ctx.Err() != nil {
			break
		}
		// Idle servers, Kafka in particular, would take CPU from rows that do not use them.
		if r.fresh || i > 0 && r.suite != rows[i-1].suite {
			err = errors.Join(err, b.stopShared())
		}
		began := time.Now()
		if failure := b.runRow(ctx, r, b.serversFor(r)); errors.Is(failure, errSkipped) {
			b.report.discard(r, failure.Error())
		} else if failure != nil {
			b.report.discard(r, "FAILED")
			err = errors.Join(err, fmt.Errorf("%s: %w", r.name, failure), b.stopShared())
		}
		fmt.Fprintf(os.Stderr, "%s: took %s\n", r.name, time.Since(began).Round(time.Second))
	}
	return errors.Join(err, ctx.Err(), b.stopShared())
}

func (b *bench) stopShared() (err error) {
	for _, t := range b.shared {
		err = errors.Join(err, killAndRemove(t))
	}
	clear(b.shared)
	return err
}

// runOrder returns the order of the servers in a round. Every odd round mirrors the round before
// it, so that a steady drift in the machine's speed cancels out. Every even round rotates the
// order, so that each server runs in each position.
func runOrder[T any](servers []T, round int) []T {
	first := round / 2 % len(servers)
	order := slices.Concat(servers[first:], servers[:first])
	if round%2 == 1 {
		slices.Reverse(order)
	}
	return order
}

// runRow measures a row in rounds. Each round runs the workload once on every server.
func (b *bench) runRow(ctx context.Context, r row, servers []server) (err error) {
	b.rowName = r.name
	if b.against != "" || b.profile != "" {
		// A verdict needs several independent runs, and perf records until its server exits.
		r.fresh, r.once, r.diskValueBytes = true, false, 0
	}
	if r.tmpfs || r.volumeBytes > 0 {
		dir, remove, dirErr := b.newRowDir(r)
		if dirErr != nil {
			return dirErr
		}
		defer func(disk string) { b.dir, err = disk, errors.Join(err, remove()) }(b.dir)
		b.dir = dir
	}
	b.report.stalls = append(b.report.stalls, stallFraction(min(b.warmUp(), time.Second)))
	for _, s := range servers {
		if s.kind == kindKafka && !r.fresh {
			if err := b.warmWorkload(s.name, func() error { return b.runOnce(ctx, r, s) }); err != nil {
				return err
			}
		}
	}
	clear(b.longestLoad)
	stolen := map[string][]string{}
	for round := 0; round < b.runs && (round == 0 || !r.once || b.given["runs"]); round++ {
		if r.diskValueBytes > 0 {
			gauges, err := b.diskGauges(r.diskValueBytes)
			if err != nil {
				return err
			}
			b.report.add(r, chronosName, gauges)
		}
		for _, s := range runOrder(servers, round) {
			if err := b.runOnce(ctx, r, s); err != nil {
				return fmt.Errorf("%s, run %d: %w", s.name, round+1, err)
			}
			b.report.add(r, s.name, b.metrics)
			stolen[s.name] = append(stolen[s.name], unitPercent.format(b.stolen))
		}
	}
	var cells []string
	for _, s := range servers {
		cells = append(cells, s.name+" "+strings.Join(stolen[s.name], ", "))
	}
	b.report.stolen = append(b.report.stolen, []string{r.name, strings.Join(cells, "; ")})
	return nil
}

// newRowDir creates a working directory on tmpfs or on a new volume, as the row requires.
func (b *bench) newRowDir(r row) (dir string, remove func() error, err error) {
	if r.tmpfs {
		if dir, err = os.MkdirTemp(b.tmpfs, "chronos-bench-"); err != nil {
			return "", nil, fmt.Errorf("create a directory under -tmpfs: %w", err)
		}
		return dir, func() error { return os.RemoveAll(dir) }, nil
	}
	if dir, err = os.MkdirTemp(b.dir, "volume-"); err != nil {
		return "", nil, err
	}
	if remove, err = volume.Mount(dir, r.volumeBytes); errors.Is(err, volume.ErrUnavailable) {
		err = fmt.Errorf("%w: %w", errSkipped, err)
	}
	return dir, remove, err
}

// runOnce runs a row's workload once on one server, and leaves the results in b.metrics.
func (b *bench) runOnce(ctx context.Context, r row, s server) (err error) {
	t := b.shared[s.name]
	if t == nil && !r.fresh {
		if t, err = b.start(s, r); err != nil {
			return err
		}
		b.shared[s.name] = t
	}
	quiet, err := awaitQuiet(ctx, min(4*b.length(), 20*time.Second))
	if err != nil {
		return err
	}
	b.report.runs++
	if !quiet {
		b.report.disturbed++
	}
	if r.suite == suiteTier {
		b.store, err = startSlowStore(b.home)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, b.store.close()) }()
	}
	if r.fresh { // A fresh server starts after the wait, because its start may be timed.
		if t, err = b.start(s, r); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, killAndRemove(t)) }()
	}
	if b.profile != "" {
		return b.runProfiled(ctx, r, t)
	}
	return b.runWorkload(ctx, r, t)
}

// runWorkload calls a row's workload with a timeout, because clients retry forever. If the
// workload fails, the error includes the last lines of each node's log.
func (b *bench) runWorkload(ctx context.Context, r row, t *target) error {
	const timeout, linesMax = 5 * time.Minute, 15
	ctx, cancel := context.WithTimeout(ctx, timeout+10*b.length()+r.extraTime)
	defer cancel()
	b.metrics = nil
	began, before := time.Now(), stealTime()
	err := r.run(ctx, t)
	b.stolen = (stealTime() - before).Seconds() / time.Since(began).Seconds()
	if err == nil {
		return checkMetrics(b.metrics)
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, errSkipped) {
		return err
	}
	for i, n := range t.nodes() {
		lines := slices.Collect(strings.Lines(n.Logs()))
		last := strings.Join(lines[max(0, len(lines)-linesMax):], "")
		err = fmt.Errorf("%w\nlog of node %d:\n%s", err, i+1, last)
	}
	return err
}
