package log

import (
	"bytes"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// TestSpillFreesMemoryWithoutASync commits several times the dirty limit in small appends. No segment
// is synced, and a power failure loses nothing because the journal keeps its entries.
func TestSpillFreesMemoryWithoutASync(t *testing.T) {
	t.Parallel()
	const dirtyMax = 64 << 10
	disk := dataDisk(t)
	fs := vfs.NewFaulty(disk)
	j := emptyJournal(t, fs, 1<<20, 4)
	b, err := NewBuffers(BuffersOptions{DirtyBytesMax: dirtyMax, RecentBytesMax: 1})
	if err != nil {
		t.Fatal(err)
	}
	l := journaledLog(t, fs, j, b, "p0", 8<<20)
	c := NewCommitter(CommitterOptions{Manual: true, Journal: j, Buffers: b})
	participant := c.Join(l, func(Offset) {})
	var want []byte
	for len(want) < 5*dirtyMax {
		// The manual committer frees memory before it commits, while this batch is only in memory.
		p := buildBatch(t, uint64(len(want)), 1, 9000, 1000)
		if _, _, err := l.Append(p, 1); err != nil {
			t.Fatal(err)
		}
		want = append(want, p...)
		participant.Dirty()
		if _, err := c.CommitOnce(); err != nil || l.FlushedEnd() != l.End() {
			t.Fatalf("the commit ended at offset %d of %d: %v", l.FlushedEnd(), l.End(), err)
		}
		if n := b.Stats().DirtyBytes; n > dirtyMax {
			t.Fatalf("%d bytes are dirty", n)
		}
	}
	if n := l.counters.fsyncs.Load(); n > 0 || !bytes.Equal(readAll(t, l), want) {
		t.Errorf("the segment was synced %d times, or has the wrong bytes", n)
	}
	after := disk.Crash(0, nil)
	j = smallJournal(t, after, 1<<20, 4)
	if got := readAll(t, journaledLog(t, after, j, testBuffers(t, 0), "p0", 8<<20)); !bytes.Equal(got, want) {
		t.Errorf("a power failure left %d of %d bytes", len(got), len(want))
	}
}

// TestAnAppendAfterAnEvictionReadsNothing checks that the partial block at the end of a segment stays
// in memory, unless a truncation has changed it.
func TestAnAppendAfterAnEvictionReadsNothing(t *testing.T) {
	t.Parallel()
	fs := vfs.NewFaulty(vfs.NewCrash(1))
	l, _ := consumedLog(t, fs, BuffersOptions{RecentBytesMax: 1})
	var want []byte
	for range 3 {
		want = append(want, appendLarge(t, l, 1, "x")...)
		mustFlush(t, l)
	}
	if n := fs.BytesReadUnder(segmentName(0)); n > 0 {
		t.Errorf("the appends read %d bytes", n)
	}
	if err := l.Truncate(2); err != nil {
		t.Fatal(err)
	}
	want = append(want[:len(want)/3*2], appendLarge(t, l, 2, "y")...)
	mustFlush(t, l)
	if !bytes.Equal(readAll(t, l), want) {
		t.Error("the log has the wrong bytes after a truncation")
	}
}
