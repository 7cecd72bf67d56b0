package main

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// TestJobPeers runs each row that has a driver once, at a small size. The workloads check that every job
// runs once and not early.
func TestJobPeers(t *testing.T) {
	seeds.Long(t)
	for _, s := range servers {
		if s.kind != kindRedis && s.name != chronosName {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			for _, program := range map[string][]string{
				bullMQName: {"redis-server", "npm"}, asynqName: {"redis-server"}, chronosName: {"npm"},
			}[s.name] {
				if _, err := exec.LookPath(program); err != nil {
					harness.Missing(t, "%s is missing; install Debian's package of that name", program)
				}
			}
			b := newTestBench(t, "-redis", "-seconds=0.05", "-due-for=100ms", "-redis-timeouts=200",
				"-dir", t.TempDir())
			if s.name == chronosName {
				if err := b.prepareBinaries(); err != nil {
					t.Fatal(err)
				}
			}
			for _, r := range slices.Concat(b.jobRows(), b.runningRows()) {
				if !slices.Contains(r.with, s.name) && (s.name != chronosName || !strings.HasPrefix(r.name, "over HTTP")) {
					continue
				}
				target, err := b.start(s, r)
				if err != nil {
					t.Fatal(err)
				}
				if err := b.runWorkload(t.Context(), r, target); err != nil || b.metrics[0].value <= 0 {
					t.Errorf("%s: %v, %v", r.name, b.metrics, err)
				}
				if err := killAndRemove(target); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

func TestKeyOrder(t *testing.T) {
	keys := newKeyOrder(sharePartitions) // one key for each partition
	for i, c := range []struct {
		record  int
		offset  int64
		isValid bool
	}{{0, 0, true}, {8, 5, true}, {1, 0, true}, {16, 4, false}} {
		r := &kgo.Record{Offset: c.offset}
		keys.assign(c.record, r)
		if err := keys.check(r); (err == nil) != c.isValid {
			t.Errorf("record %d: %v", i, err)
		}
	}
}
