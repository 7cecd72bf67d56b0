package log

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// lookups are reads that must return the result from either before or after a concurrent change.
var lookups = map[string]func(l *Log) (string, error){
	"offset for time": func(l *Log) (string, error) {
		o, at, ok, err := l.OffsetForTime(1045, l.End())
		return fmt.Sprint(o, at, ok), err
	},
	"offset for the first time": func(l *Log) (string, error) {
		o, at, ok, err := l.OffsetForTime(0, l.End())
		return fmt.Sprint(o, at, ok), err
	},
	"offset for the last time": func(l *Log) (string, error) {
		o, at, ok, err := l.OffsetForTime(1109, l.End())
		return fmt.Sprint(o, at, ok), err
	},
	"greatest timestamp": func(l *Log) (string, error) {
		o, at, ok, err := l.MaxTimestamp(l.End())
		return fmt.Sprint(o, at, ok), err
	},
	"greatest timestamp below": func(l *Log) (string, error) {
		o, at, ok, err := l.MaxTimestamp(100)
		return fmt.Sprint(o, at, ok), err
	},
	"first of a read": func(l *Log) (string, error) {
		p, err := l.Read(nil, ReadRequest{From: 80, Bound: l.End(), MaxBytes: 1, MinOne: true})
		if err != nil || len(p) == 0 {
			return "none", err
		}
		return fmt.Sprint(batch.Batch(p).BaseOffset()), nil
	},
	"last header": func(l *Log) (string, error) {
		last := noOffset
		err := l.Headers(80, l.End(), func(h batch.Batch, _ int) error {
			last = h.LastOffset()
			return nil
		})
		return fmt.Sprint(last), err
	},
}

// TestReadsWithChangeAtEveryOperation compacts or deletes segments at each file operation of a read
// in turn, so that the files which the reader uses are deleted or replaced.
func TestReadsWithChangeAtEveryOperation(t *testing.T) {
	changes := map[string]func(l *Log) error{
		"compact":       func(l *Log) error { _, err := compactAll(l); return err },
		"rewrite":       func(l *Log) error { _, err := rewriteAll(l); return err },
		"advance to 40": func(l *Log) error { return l.AdvanceStart(40) },
		"advance to 75": func(l *Log) error { return l.AdvanceStart(75) },
		"compact and advance": func(l *Log) error {
			_, err := compactAll(l)
			return errors.Join(err, l.AdvanceStart(50))
		},
	}
	for what, lookup := range lookups {
		for change, act := range changes {
			hits := 0
			// During these operations the reader holds no lock that the change needs.
			for _, at := range []vfs.Fault{{Op: vfs.OpRead}, {Op: vfs.OpOpen, Glob: "*index"}} {
				for at.Nth = 1; lookupDuringChange(t, what+" during "+change, at, lookup, act); at.Nth += seeds.Stride() {
					hits++
				}
			}
			t.Logf("%s during %s: %d operations", what, change, hits)
			if hits == 0 {
				t.Error("no file operation was intercepted")
			}
		}
	}
}

// lookupDuringChange runs one lookup and applies a change at the given file operation. It reports
// whether the lookup reached that operation.
func lookupDuringChange(
	t *testing.T, what string, at vfs.Fault, lookup func(l *Log) (string, error), act func(l *Log) error,
) bool {
	t.Helper()
	l, _, faulty, o := swapLog(t, 7)
	before, err := lookup(l)
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	mustClose(t, l)
	l = mustOpen(t, o) // start without cached state or open segments
	hit := false
	at.Times, at.Before = 1, func(string) {
		hit = true
		if err := act(l); err != nil {
			t.Errorf("%s, %v %d: %v", what, at.Op, at.Nth, err)
		}
	}
	faulty.Add(at)
	got, err := lookup(l)
	faulty.Clear()
	after, afterErr := lookup(l)
	if afterErr != nil {
		t.Fatalf("%s, %v %d: again: %v", what, at.Op, at.Nth, afterErr)
	}
	if err != nil || !slices.Contains([]string{before, after}, got) {
		t.Errorf("%s, %v %d: %s, %v; before %s, after %s", what, at.Op, at.Nth, got, err, before, after)
	}
	mustClose(t, l)
	return hit
}

// TestCompactionDuringTruncation lets a compaction read an index that a running truncation has
// already shortened. The result must be stale, not a corruption error.
func TestCompactionDuringTruncation(t *testing.T) {
	l, _, faulty, _ := swapLog(t, 7)
	indexCut, proceed, truncated := make(chan struct{}), make(chan struct{}), make(chan error)
	faulty.Add(vfs.Fault{Op: vfs.OpTruncate, Glob: "*" + timesSuffix, Times: 1, Before: func(string) {
		close(indexCut)
		<-proceed
	}})
	faulty.Add(vfs.Fault{Op: vfs.OpRead, Glob: "*" + indexSuffix, Times: 1, Before: func(string) {
		go func() { truncated <- l.Truncate(5) }()
		<-indexCut
	}})
	if res, err := compactAll(l); err != nil || !res.Stale {
		t.Errorf("stale: %v, %v", res.Stale, err)
	}
	close(proceed)
	if err := <-truncated; err != nil {
		t.Fatal(err)
	}
	mustClose(t, l)
}

// TestCompactionTruncatedAtEveryRead truncates the log at each read of a compaction in turn, both
// below and above the offset that the compaction has reached.
func TestCompactionTruncatedAtEveryRead(t *testing.T) {
	for _, to := range []Offset{0, 5, 40, 100} {
		for nth, hit := 1, true; hit; nth++ {
			l, _, faulty, _ := swapLog(t, 7)
			hit = false
			faulty.Add(vfs.Fault{Op: vfs.OpRead, Nth: nth, Times: 1, Before: func(string) {
				hit = true
				if err := l.Truncate(to); err != nil {
					t.Error(err)
				}
			}})
			res, err := compactAll(l)
			if err != nil || res.Stale != hit || nth == 1 && !hit {
				t.Errorf("truncate to %d at read %d: %v; stale: %v, %v", to, nth, hit, res.Stale, err)
			}
			faulty.Clear()
			keyedState(t, l)
			mustClose(t, l)
		}
	}
}
