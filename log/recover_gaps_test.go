package log

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// TestRecoveryRebuildsIndexBeforeGap recovers a compacted segment that has a gap after the recovery
// point and has lost an index file. A crash during a truncation leaves such a recovery point.
func TestRecoveryRebuildsIndexBeforeGap(t *testing.T) {
	const cut = 8
	for nth := 1; ; nth++ {
		l, crash, faulty, o := swapLog(t, 1)
		_, err := l.Rewrite(RewriteRequest{
			Choose: func(SealedSegment) bool { return true },
			Filter: retaining(func(o Offset) bool { return o%2 == 0 }),
		})
		if err != nil {
			t.Fatal(err)
		}
		_, want := keyedState(t, l)
		var after *vfs.Crash
		faulty.Add(vfs.Fault{Nth: nth, Times: 1, Before: func(string) {
			after = crash.Crash(1, rand.New(rand.NewPCG(1, 1)))
		}})
		if err := l.Truncate(cut); after == nil {
			if err != nil {
				t.Fatal(err)
			}
			return // Every file operation of the truncation has been tried.
		}
		if err := after.Remove(newSegment(after, testDir, 0).index.path); err != nil {
			t.Fatal(err)
		}
		o.FS = after
		if l, err = Open(testDir, o); err != nil {
			t.Fatalf("crash at operation %d: %v", nth, err)
		}
		// Recovery must keep every record of the segment files that the crash has left.
		_, got := keyedState(t, l)
		if len(got) < cut/2 || !slices.Equal(got, want[:len(got)]) || l.Stats().TruncatedBytes > 0 {
			t.Fatalf("crash at operation %d: recovered offsets %v, and cut %d bytes", nth, got, l.Stats().TruncatedBytes)
		}
	}
}
