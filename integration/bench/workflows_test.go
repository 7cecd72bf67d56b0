package main

import (
	"os/exec"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// TestWorkflowRows runs each command of the TypeScript driver at a small size. The driver checks the runs' results.
func TestWorkflowRows(t *testing.T) {
	seeds.Long(t)
	if _, err := exec.LookPath("npm"); err != nil {
		harness.Missing(t, "npm is missing; install Debian's package of that name")
	}
	b := newTestBench(t, "-seconds=0.05", "-run-calls=2", "-sleeping-runs=1100", "-dir", t.TempDir(),
		"-only", "^workflows/(three steps, 64|growth|failover)")
	if err := b.prepareBinaries(); err != nil {
		t.Fatal(err)
	}
	rows, err := selectRows(b.rows(), b.only)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range rows {
		if err := b.runOnce(t.Context(), r, servers[0]); err != nil || b.metrics[0].value <= 0 {
			t.Errorf("%s: %v, %v", r.name, b.metrics, err)
		}
	}
}
