package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// The harness builds the server only once, so the binary must outlast all tests.
func TestMain(m *testing.M) {
	m.Run()
	_ = harness.RemoveBinary() // A leftover file changes no result.
}

func newTestBench(t *testing.T, args ...string) *bench {
	t.Helper()
	b := newBench()
	if err := b.parse(args); err != nil {
		t.Fatal(err)
	}
	return b
}

func TestRowsAreConsistent(t *testing.T) {
	all := newTestBench(t).rows()
	for _, r := range all {
		only := newTestBench(t, "-only", "^"+r.suite, "-only", strings.ToUpper(r.name)).only
		if got, err := selectRows(all, only); err != nil || len(got) != 1 {
			t.Errorf("%q selects %q, %v; want one row", r.name, rowNames(got), err)
		}
		if (r.tmpfs || r.volumeBytes > 0 || r.args != nil || r.brokers > 0) && !r.fresh {
			t.Errorf("%s configures its server, so it must set fresh", r.name)
		}
		for _, g := range r.goals {
			hasRow := slices.ContainsFunc(all, func(r row) bool { return r.name == g.row })
			isCompared := g.server == otherName || slices.Contains(r.with, g.server) // -against applies to all rows.
			if g.server != "" && !hasRow && !isCompared {
				t.Errorf("%s: the baseline of goal %+v is never measured", r.name, g)
			}
		}
	}
	_, err := selectRows(all, newTestBench(t, "-only", "none").only)
	if !strings.Contains(fmt.Sprint(err), "sync produce") {
		t.Errorf("an unknown row returns %v, want a list of all rows", err)
	}
}

func TestGoalsWithoutNoise(t *testing.T) {
	b := newTestBench(t, "-against=old", "-noise=false")
	r := row{goals: []goal{relative(metricRate, 2, otherName)}}
	compared := b.serversFor(r)
	if len(compared) != 2 || b.runs != 3 {
		t.Fatalf("got %d runs of %v, want three runs of two servers", b.runs, compared)
	}
	for _, s := range compared {
		b.report.add(r, s.name, []metric{{metricRate, 1, unitRate}})
	}
	goals, verdicts := b.report.goalTable().rows[1:], b.report.verdictTable().rows[1:]
	if len(goals) != 1 || !slices.Contains(goals[0], "MISSED") || len(verdicts) != 0 {
		t.Errorf("got %q and %q, want a missed goal and no verdict", goals, verdicts)
	}
}

// TestDriver runs fake workloads on targets without processes. It checks the order of the runs, and
// that a run without records fails its row but keeps the other results.
func TestDriver(t *testing.T) {
	b := newTestBench(t, "-kafka", "-runs=2", "-seconds=1e-12")
	for _, s := range servers {
		b.shared[s.name] = &target{server: s, brokers: []*target{}}
	}
	var order []string
	run := func(_ context.Context, t *target, records float64) error {
		order = append(order, t.name)
		b.recordCPU(usage{cpu: time.Second}, records)
		return nil
	}
	err := b.runRows(t.Context(), []row{
		{name: "large", run: func(context.Context, *target) error { return errSkipped }},
		{name: "good", run: bind(run, 1), with: withDefaults, once: true},
		{name: "empty", run: bind(run, 0)},
	})
	want := `empty: chronos, run 1: the run was too short to measure "server CPU": raise -seconds`
	if fmt.Sprint(err) != want {
		t.Errorf("got error %v, want %s", err, want)
	}
	wantOrder := append(slices.Repeat([]string{kafkaName}, steadyRuns),
		chronosName, kafkaName, kafkaName, chronosName, chronosName)
	if !slices.Equal(order, wantOrder) {
		t.Errorf("got order %q, want %q", order, wantOrder)
	}
	if rs := b.report; len(rs.all) != 1 || len(rs.all[0].values[kafkaName]) != 2 || len(rs.discarded) != 2 {
		t.Errorf("got %+v, want one result without the warm-up run, and two discarded rows", rs)
	}
}
