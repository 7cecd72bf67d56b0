package main

import (
	"fmt"
	"slices"
	"strings"
)

// A server, such as a JVM, is warm when its last steadyRuns figures lie within steadySpread of the
// lowest of them, and do not drift in one direction by more than driftMax.
const (
	steadyRuns   = 3
	steadySpread = 0.1
	driftMax     = 0.05
	warmUpsMax   = 10
)

func isSteady(figures []float64) bool {
	if len(figures) < steadyRuns {
		return false
	}
	last := figures[len(figures)-steadyRuns:]
	spread := steadySpread
	if (last[1]-last[0])*(last[2]-last[1]) > 0 {
		spread = driftMax
	}
	return slices.Min(last) > 0 && slices.Max(last) <= (1+spread)*slices.Min(last)
}

// warmServer repeats run until its figure is steady, and adds the outcome to the report.
func (b *bench) warmServer(server string, run func() (metric, error)) error {
	runsMax := warmUpsMax
	if b.quick {
		runsMax = 1
	}
	var figures []float64
	var cells []string
	for len(figures) < runsMax && !isSteady(figures) {
		m, err := run()
		if err != nil {
			return fmt.Errorf("warm up %s: %w", server, err)
		}
		figures, cells = append(figures, m.value), append(cells, m.unit.format(m.value))
	}
	outcome := "steady"
	if !isSteady(figures) {
		outcome = "NEVER STEADY"
	}
	line := []string{b.rowName, server, outcome, strings.Join(cells, ", ")}
	b.report.warmUps = append(b.report.warmUps, line)
	return nil
}

// warmWorkload is warmServer for a whole workload, whose metrics it discards.
func (b *bench) warmWorkload(server string, run func() error) error {
	return b.warmServer(server, func() (metric, error) {
		err := run()
		m := mainMetric(b.metrics)
		b.metrics = nil
		return m, err
	})
}

// mainMetric returns the first rate or median latency of a run, or else its first metric.
func mainMetric(metrics []metric) metric {
	if len(metrics) == 0 {
		return metric{}
	}
	return metrics[max(0, slices.IndexFunc(metrics, func(m metric) bool {
		return m.unit == unitRate || m.unit == unitByteRate || m.name == metricP50
	}))]
}

func (rs *report) warmUpTable() *table {
	t := newTable("Warm-up", "row", "server", "outcome", "runs that do not count")
	t.rows = append(t.rows, rs.warmUps...)
	t.note("A warm-up ends when %d runs in a row are within %.0f %% of the lowest of them and show "+
		"no trend, or after %d runs (one with -quick).", steadyRuns, 100*steadySpread, warmUpsMax)
	return t
}
