package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// TestRows runs some rows for a moment each. It wants service and every record, but looks at no
// clock: other tests run beside it.
func TestRows(t *testing.T) {
	for _, name := range []string{"unread-fetches", "odd-names", "false-counts", "broken-batches"} {
		t.Run(name, func(t *testing.T) {
			chosen, err := choose("^" + name + "$")
			if err != nil {
				t.Fatal(err)
			}
			o := chosen[0].run(t.Context(), time.Second)
			t.Log(o.line(name))
			if o.broken != nil {
				t.Error(o.broken)
			}
			if len(o.victim.hurt) == 0 || len(o.newcomer.hurt) == 0 {
				t.Error("nobody was measured beside the clumsy clients")
			}
		})
	}
}

// TestMemoryBound gives a server less memory than it needs: the row must end, and say why.
func TestMemoryBound(t *testing.T) {
	r := oddNames()
	r.memoryMB = 1
	o := r.run(t.Context(), time.Minute)
	if o.broken == nil || !strings.Contains(o.broken.Error(), "resident memory passed 1 MB") {
		t.Errorf("a server with a bound of 1 MB: %v", o.broken)
	}
}

// TestDoubledNames sends the requests of those rows with two names: a server that did not
// understand them would make the rows look good.
func TestDoubledNames(t *testing.T) {
	s := harness.Start(t, harness.Options{})
	c := newCrowd(s.Addr(), s.HTTPAddr())
	for _, l := range slices.Concat(dearLists(), otherLists()) {
		connection, err := dial(t.Context(), c.addr)
		if err != nil {
			t.Fatal(err)
		}
		if err := connection.ask(frame(l.times(2))); err != nil {
			t.Errorf("%s: %v", l.api, err)
		}
	}
}

// TestPartitions takes the steps of the row of 20,000 partitions with a few.
func TestPartitions(t *testing.T) {
	e := estate{topics: 2, partitions: 10, files: 300, soon: time.Second}
	if err := e.run(t.Context(), t.Output()); err != nil {
		t.Error(err)
	}
}

func TestOutcome(t *testing.T) {
	began := time.Now()
	quiet := span{began, began.Add(time.Second)}
	hurt := span{quiet.to, quiet.to.Add(time.Second)}
	waits := func(inQuiet, inHurt time.Duration) compared {
		var all []wait
		for i := range 100 {
			at := time.Duration(i) * time.Millisecond
			all = append(all, wait{quiet.from.Add(at), inQuiet}, wait{hurt.from.Add(at), inHurt})
		}
		return compare(all, quiet, hurt)
	}
	const ms = time.Millisecond
	for _, test := range []struct {
		name             string
		victim, newcomer compared
		says             string // empty for a row that is ok
	}{
		{"as in peace", waits(2*ms, 2*ms), waits(ms, ms), ""},
		{"slower, below the floor", waits(2*ms, 90*ms), waits(ms, 90*ms), ""},
		{"five times as slow on a slow machine", waits(60*ms, 300*ms), waits(30*ms, 150*ms), ""},
		{"victim too slow", waits(60*ms, 301*ms), waits(ms, ms), "p99 is 301 ms, at most 300 ms"},
		{"new client too late", waits(2*ms, 2*ms), waits(ms, 101*ms), "waited 101 ms, at most 100 ms"},
	} {
		t.Run(test.name, func(t *testing.T) {
			o := outcome{victim: test.victim, newcomer: test.newcomer}
			err := o.err()
			if (err == nil) != (test.says == "") || err != nil && !strings.Contains(err.Error(), test.says) {
				t.Errorf("said %v, want %q", err, test.says)
			}
		})
	}
}
