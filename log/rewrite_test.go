package log

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// The log from swapLog has sealed segments of 15 records. These tests retain every third record,
// but none in the two segments [deadFrom, deadTo). The segment at rewriteSpared is not chosen.
const (
	rewriteSegment = 15
	rewriteSpared  = Offset(45)
	deadFrom       = Offset(15)
	deadTo         = Offset(45)
)

func isNeeded(o Offset) bool { return o%3 == 0 && (o < deadFrom || o >= deadTo) }

func thinOut(l *Log, onReplaced func(from, to Offset) error) (RewriteResult, error) {
	return l.Rewrite(RewriteRequest{
		Choose:     func(s SealedSegment) bool { return s.Base != rewriteSpared },
		Filter:     retaining(isNeeded),
		OnReplaced: onReplaced,
	})
}

// thinned returns the offsets below end that remain after thinOut.
func thinned(end Offset) (all []Offset) {
	for o := range end {
		spared := o >= rewriteSpared && o < rewriteSpared+rewriteSegment
		if spared || o >= 105 || isNeeded(o) {
			all = append(all, o)
		}
	}
	return all
}

func wantOffsets(t *testing.T, what string, l *Log, want []Offset) {
	t.Helper()
	if _, got := keyedState(t, l); !slices.Equal(got, want) {
		t.Errorf("%s: offsets are\n%v, want\n%v", what, got, want)
	}
}

func TestRewriteTouchesChosenSegmentsOnly(t *testing.T) {
	l, crash, _, o := swapLog(t, 1)
	sealed := l.SealedSegments()
	var size int64
	for i, s := range sealed {
		if s.Base != Offset(i*rewriteSegment) || s.End != s.Base+rewriteSegment || s.Bytes <= 0 {
			t.Errorf("segment %d is %+v", i, s)
		}
		if s.Base != rewriteSpared {
			size += s.Bytes
		}
	}
	spared := l.set.Load().list[3]
	var replaced []string
	res, err := thinOut(l, func(from, to Offset) error {
		replaced = append(replaced, fmt.Sprint(from, "-", to))
		return l.AdvanceStart(0) // OnReplaced may call the log without deadlock
	})
	if err != nil || len(sealed) != 7 {
		t.Fatalf("%d segments, %+v, %v", len(sealed), res, err)
	}
	if want := []string{"0-30", "30-45", "60-90", "90-105"}; !slices.Equal(replaced, want) {
		t.Errorf("replaced %v, want %v", replaced, want)
	}
	if res.BytesRead != size || res.Segments != 6 || res.Replacements != 4 || res.Stale ||
		res.Counts.Records != 90 || res.Counts.RecordsKept != 20 {
		t.Errorf("%+v; the chosen segments had %d bytes", res, size)
	}
	if !slices.Contains(l.set.Load().list, spared) || l.CleanTo() != 0 {
		t.Errorf("the spared segment was replaced, or the log counts as compacted to %d", l.CleanTo())
	}
	if dead := l.SealedSegments()[1]; dead != (SealedSegment{deadTo - 15, deadTo, batch.HeaderBytes}) {
		t.Errorf("without a record the segment is %+v", dead)
	}
	wantOffsets(t, "rewritten", l, thinned(110))
	mustClose(t, l)
	for _, corruption := range []bool{false, true} {
		if corruption { // a corrupt compaction file allows gaps everywhere
			path := crash.PathJoin(testDir, compactionName)
			if err := crash.WriteFileAtomic(path, []byte("garbage")); err != nil {
				t.Fatal(err)
			}
		}
		verifyClean(t, crash, o)
		l = mustOpen(t, o)
		wantOffsets(t, "opened", l, thinned(110))
		mustClose(t, l)
	}
}

// verifyClean checks that Verify has no findings, except in the compaction file.
func verifyClean(t *testing.T, fs vfs.FS, o Options) {
	t.Helper()
	_, err := Verify(testDir, VerifyOptions{
		FS: fs, IndexIntervalBytes: o.IndexIntervalBytes, OnFinding: func(f Finding) {
			if fs.PathBase(f.File) != compactionName {
				t.Errorf("found %v", f)
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestRewriteMergesSmallSegments checks that a second pass merges the segments that the first pass
// shrank.
func TestRewriteMergesSmallSegments(t *testing.T) {
	l, _, _, _ := swapLog(t, 1)
	if _, err := thinOut(l, nil); err != nil {
		t.Fatal(err)
	}
	before := l.Segments()
	_, err := l.Rewrite(RewriteRequest{
		Choose: func(SealedSegment) bool { return true }, Filter: retaining(isNeeded),
	})
	if err != nil || before != 6 || l.Segments() != 2 {
		t.Errorf("%d segments became %d, %v", before, l.Segments(), err)
	}
	mustClose(t, l)
}

// TestRewriteCrashedAtEveryOperation simulates a power failure at each file operation in turn. Each
// segment must be unchanged or fully rewritten, and the next call must finish the work.
func TestRewriteCrashedAtEveryOperation(t *testing.T) {
	l, _, faulty, _ := swapLog(t, 1)
	before := faulty.Ops(vfs.OpAny)
	if _, err := thinOut(l, nil); err != nil {
		t.Fatal(err)
	}
	ops := int(faulty.Ops(vfs.OpAny) - before)
	halfway := 0
	for nth := 1; nth <= ops; nth += seeds.Stride() {
		for _, keep := range []float64{0, 0.5, 1} {
			l, crash, faulty, o := swapLog(t, 1)
			var after *vfs.Crash
			faulty.Add(vfs.Fault{Nth: nth, Times: 1, Before: func(string) {
				after = crash.Crash(keep, rand.New(rand.NewPCG(uint64(nth), 7)))
			}})
			var reported Offset
			_, err := thinOut(l, func(_, to Offset) error { reported = to; return nil })
			if err == nil && nth < ops {
				t.Fatalf("the crash at operation %d caused no error", nth)
			}
			what := fmt.Sprintf("operation %d of %d, %v kept", nth, ops, keep)
			o.FS = after
			if l, err = Open(testDir, o); err != nil {
				t.Fatalf("%s: open: %v", what, err)
			}
			if n := rewrittenSegments(t, what, l, reported); n > 0 && n < 6 {
				halfway++
			}
			checkNoLeftovers(t, what, after)
			if _, err := thinOut(l, nil); err != nil {
				t.Fatalf("%s: rewrite again: %v", what, err)
			}
			wantOffsets(t, what, l, thinned(110))
			mustClose(t, l)
			if t.Failed() {
				return
			}
		}
	}
	t.Logf("%d operations", ops)
	if halfway == 0 {
		t.Error("no crash came between two segments")
	}
}

// rewrittenSegments verifies that each segment is unchanged or fully rewritten, and that the chosen
// segments which OnReplaced reported are rewritten. It returns the number of rewritten segments.
func rewrittenSegments(t *testing.T, what string, l *Log, reported Offset) (n int) {
	t.Helper()
	_, offsets := keyedState(t, l)
	for base := Offset(0); base < 105; base += rewriteSegment {
		var all, needed, got []Offset
		for o := base; o < base+rewriteSegment; o++ {
			all = append(all, o)
			if isNeeded(o) {
				needed = append(needed, o)
			}
			if slices.Contains(offsets, o) {
				got = append(got, o)
			}
		}
		rewritten := slices.Equal(got, needed)
		if rewritten {
			n++
		}
		switch {
		case base == rewriteSpared && !slices.Equal(got, all), !rewritten && !slices.Equal(got, all):
			t.Errorf("%s: the segment at %d is partly rewritten: %v", what, base, got)
		case base != rewriteSpared && base < reported && !rewritten:
			t.Errorf("%s: the segment at %d was reported as rewritten but is unchanged", what, base)
		}
	}
	return n
}

// TestRewriteRejectsInvalidFilterOutput checks that a faulty filter cannot corrupt the log.
func TestRewriteRejectsInvalidFilterOutput(t *testing.T) {
	wrong := errors.New("wrong")
	for name, c := range map[string]struct {
		filter BatchFilter
		want   error
	}{
		"nothing where a header must stay": {
			func(dst []byte, _ batch.Batch, _ compaction.MinKeep) ([]byte, error) { return dst, nil },
			ErrBadFilter,
		},
		"half a batch": {
			func(dst []byte, b batch.Batch, _ compaction.MinKeep) ([]byte, error) {
				return append(dst, b[:len(b)-1]...), nil
			}, ErrBadFilter,
		},
		"less than a header": {
			func(dst []byte, b batch.Batch, _ compaction.MinKeep) ([]byte, error) {
				return append(dst, b[:7]...), nil
			}, ErrBadFilter,
		},
		"another offset": {
			func(dst []byte, b batch.Batch, _ compaction.MinKeep) ([]byte, error) {
				n := len(dst)
				dst = append(dst, b...)
				batch.Batch(dst[n:]).SetBaseOffset(b.BaseOffset() + 1)
				return dst, nil
			}, ErrBadFilter,
		},
		"another epoch": {
			func(dst []byte, b batch.Batch, _ compaction.MinKeep) ([]byte, error) {
				n := len(dst)
				dst = append(dst, b...)
				batch.Batch(dst[n:]).SetLeaderEpoch(7)
				return dst, nil
			}, ErrBadFilter,
		},
		"an error": {
			func(dst []byte, _ batch.Batch, _ compaction.MinKeep) ([]byte, error) { return dst, wrong }, wrong,
		},
	} {
		l, crash, _, _ := swapLog(t, 1)
		_, before := keyedState(t, l)
		_, err := l.Rewrite(RewriteRequest{
			Choose: func(SealedSegment) bool { return true }, Filter: c.filter,
		})
		if !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
		wantOffsets(t, name, l, before)
		checkNoLeftovers(t, name, crash)
		mustClose(t, l)
	}
	l, _, _, _ := swapLog(t, 1)
	calls := 0
	_, err := thinOut(l, func(_, _ Offset) error { calls++; return wrong })
	if !errors.Is(err, wrong) || calls != 1 {
		t.Errorf("%v after %d calls", err, calls)
	}
	mustClose(t, l)
}
