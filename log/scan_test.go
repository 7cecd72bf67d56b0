package log

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// TestAScanReadsInProportionToItsRange checks that the lookup of one batch does not pay for a long
// scan's block, and that a long scan still makes few reads.
func TestAScanReadsInProportionToItsRange(t *testing.T) {
	fs := vfs.NewFaulty(vfs.NewCrash(1))
	l := mustOpen(t, Options{FS: fs})
	defer mustClose(t, l)
	const batches, valueBytes = 4000, 1000
	for range batches {
		if _, _, err := l.Append(keyed(t, "k", strings.Repeat("v", valueBytes), 1000), 1); err != nil {
			t.Fatal(err)
		}
	}
	mustFlush(t, l)
	for _, count := range []Offset{1, 30, 300, batches - 100} {
		bytes, reads, next := fs.BytesReadUnder(segmentName(0)), fs.Ops(vfs.OpRead), Offset(100)
		err := l.Batches(next, next+count, func(b batch.Batch) error {
			if b.BaseOffset() == next {
				next++
			}
			return nil
		})
		if err != nil || next != 100+count {
			t.Fatalf("the scan of %d batches ended at %d: %v", count, next, err)
		}
		bytes, reads = fs.BytesReadUnder(segmentName(0))-bytes, fs.Ops(vfs.OpRead)-reads
		if bytes == 0 || bytes > 5*int64(count)*valueBytes+64<<10 || reads > 20 {
			t.Errorf("the scan of %d batches read %d bytes in %d reads", count, bytes, reads)
		}
	}
}
