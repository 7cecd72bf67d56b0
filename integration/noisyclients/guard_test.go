package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// TestScenarios runs a few scenarios briefly. It checks availability and the records, but not
// latency, because other tests run concurrently.
func TestScenarios(t *testing.T) {
	for name, secure := range map[string]bool{
		"unread-fetches": false, "odd-names": false, "false-counts": false, "broken-batches": false,
		"http-nonsense": true, "frames-before-login": true,
	} {
		t.Run(name, func(t *testing.T) {
			chosen, err := choose("^" + name + "$")
			if err != nil {
				t.Fatal(err)
			}
			chosen[0].secure = secure
			o := chosen[0].run(t.Context(), time.Second)
			t.Log(o.line(name))
			if o.broken != nil {
				t.Error(o.broken)
			}
			if len(o.victim.loaded) == 0 || len(o.probe.loaded) == 0 {
				t.Error("no latency was measured while the noisy clients ran")
			}
		})
	}
}

// With a memory limit that is too low, the scenario must abort and report the cause.
func TestMemoryBound(t *testing.T) {
	r := oddNames()
	r.memoryMB = 1
	o := r.run(t.Context(), time.Minute)
	if o.broken == nil || !strings.Contains(o.broken.Error(), "resident memory exceeded 1 MB") {
		t.Errorf("a server with a bound of 1 MB: %v", o.broken)
	}
}

// The server must accept each list request with two entries. If it rejected them as malformed,
// their scenarios would pass without testing anything.
func TestDuplicateEntries(t *testing.T) {
	s := harness.Start(t, harness.Options{})
	for _, l := range slices.Concat(costlyLists(), otherLists()) {
		connection, err := dial(t.Context(), nil, s.Addr())
		if err != nil {
			t.Fatal(err)
		}
		if err := connection.roundTrip(frame(l.times(2))); err != nil {
			t.Errorf("%s: %v", l.api, err)
		}
	}
}

// TestPartitions runs the 20,000-partition scenario at a small scale.
func TestPartitions(t *testing.T) {
	e := scaleTest{topics: 2, partitions: 10, files: 300, soon: time.Second}
	if err := e.run(t.Context(), t.Output(), false); err != nil {
		t.Error(err)
	}
}

func TestOutcome(t *testing.T) {
	began := time.Now()
	baseline := span{began, began.Add(time.Second)}
	loaded := span{baseline.to, baseline.to.Add(time.Second)}
	waits := func(inBaseline, inLoaded time.Duration) latencies {
		var all []wait
		for i := range 100 {
			at := time.Duration(i) * time.Millisecond
			all = append(all, wait{baseline.from.Add(at), inBaseline}, wait{loaded.from.Add(at), inLoaded})
		}
		return compare(all, baseline, loaded, nil)
	}
	const ms = time.Millisecond
	for _, test := range []struct {
		name          string
		victim, probe latencies
		want          string // empty if the scenario passes
	}{
		{"same as the baseline", waits(2*ms, 2*ms), waits(ms, ms), ""},
		{"slower, below the floor", waits(2*ms, 90*ms), waits(ms, 90*ms), ""},
		{"five times as slow on a slow machine", waits(60*ms, 300*ms), waits(30*ms, 150*ms), ""},
		{"victim too slow", waits(60*ms, 301*ms), waits(ms, ms), "p99 is 301 ms, at most 300 ms"},
		{"new client too late", waits(2*ms, 2*ms), waits(ms, 101*ms), "waited 101 ms, at most 100 ms"},
	} {
		t.Run(test.name, func(t *testing.T) {
			o := outcome{victim: test.victim, probe: test.probe}
			err := o.err()
			if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
				t.Errorf("got %v, want %q", err, test.want)
			}
		})
	}
}
