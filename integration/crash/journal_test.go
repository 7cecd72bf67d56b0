package crash

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// journaledWorld returns a world whose node has a journal and has committed a few times.
func journaledWorld(t *testing.T) *world {
	t.Helper()
	w := newWorld(3)
	w.o.writePath, w.o.mode = journaled, log.Batch
	must(t, w.open())
	for range 6 {
		must(t, w.commit(2))
	}
	return w
}

// lastCommit has the disk states before and after a commit whose data is only in the journal.
type lastCommit struct {
	w             *world
	before, after *vfs.Crash
	promises      [logCount]promise // with the commit's batch counted as not flushed
	file          string            // the journal file that the commit wrote to
	from, to      int64             // the byte range that the commit changed
}

func newLastCommit(t *testing.T) *lastCommit {
	t.Helper()
	w := journaledWorld(t)
	c := &lastCommit{w: w, before: w.fs.CrashClone(1, nil)}
	flushed := w.promises()
	must(t, w.commit(1))
	c.after = w.fs.CrashClone(1, nil)
	c.promises = w.promises()
	for i := range c.promises {
		c.promises[i].flushed = flushed[i].flushed
	}
	for _, name := range c.files(t) {
		was, err := readFile(c.before, name)
		must(t, err)
		is, err := readFile(c.after, name)
		must(t, err)
		for k := range is {
			if was[k] == is[k] {
				continue
			}
			if c.file == "" {
				c.file, c.from = name, int64(k)
			}
			c.to = int64(k) + 1
		}
	}
	if c.file == "" {
		t.Fatal("the commit has changed no file of the journal")
	}
	return c
}

func (c *lastCommit) files(t *testing.T) (paths []string) {
	t.Helper()
	names, err := c.after.List(journalDir)
	must(t, err)
	for _, name := range names {
		if strings.HasSuffix(name, ".journal") {
			paths = append(paths, c.after.PathJoin(journalDir, name))
		}
	}
	return paths
}

// TestJournalTornAtEveryByte recovers from every prefix of the last journal commit. That commit was
// not acknowledged, and all earlier commits must survive.
func TestJournalTornAtEveryByte(t *testing.T) {
	c := newLastCommit(t)
	old, err := readFile(c.before, c.file)
	must(t, err)
	for k := c.from; k < c.to; k++ {
		fs := c.after.CrashClone(1, nil)
		must(t, overwrite(fs, c.file, old[k:c.to], k))
		if err := c.w.checkRecovery(fs, c.promises, false); err != nil {
			t.Fatalf("the last commit is torn at byte %d of %d: %v", k-c.from, c.to-c.from, err)
		}
	}
	if c.to-c.from < 100 {
		t.Errorf("the last commit has %d bytes", c.to-c.from)
	}
}

// TestJournalCorruption zeroes each block and flips bits throughout the journal of a killed
// process. Recovery must keep all acknowledged data or report the corrupt file and byte. The
// exception is the last commit: until it is confirmed, corruption in it looks like a torn write.
// See package journal.
func TestJournalCorruption(t *testing.T) {
	for _, confirmed := range []bool{false, true} {
		t.Run(map[bool]string{true: "confirmed", false: "not confirmed"}[confirmed], func(t *testing.T) {
			c := newLastCommit(t)
			if confirmed {
				must(t, c.w.node.committer.Confirm())
				c.after, c.promises = c.w.fs.CrashClone(1, nil), c.w.promises()
			}
			c.corrupt(t)
		})
	}
}

// corrupt tries each corruption on a separate copy of the journal.
func (c *lastCommit) corrupt(t *testing.T) {
	t.Helper()
	harmless, detected := 0, 0
	for _, name := range c.files(t) {
		p, err := readFile(c.after, name)
		must(t, err)
		hit := func(what string, at, n int64, do func(fs vfs.FS) error) {
			promises := c.w.promises()
			if name == c.file && at+n > c.from && at < c.to {
				promises = c.promises
			}
			fs := c.after.CrashClone(1, nil)
			must(t, do(fs))
			err := c.w.checkRecovery(fs, promises, false)
			var corruptErr *journal.CorruptError
			switch {
			case err == nil:
				harmless++
			case errors.As(err, &corruptErr):
				detected++
			default:
				t.Errorf("%s in %s at byte %d: %v", what, name, at, err)
			}
		}
		for at := int64(0); at < int64(len(p)); at += blockBytes {
			hit("zeros", at, blockBytes, func(fs vfs.FS) error { return overwrite(fs, name, make([]byte, blockBytes), at) })
		}
		for at := int64(0); at < int64(len(p)); at++ {
			if p[at] == 0 && at%64 != 0 {
				continue // Most of a block is padding.
			}
			bit := int(at % 8)
			hit(fmt.Sprintf("bit %d flipped", bit), at, 1, func(fs vfs.FS) error { return flip(fs, name, at, bit) })
		}
	}
	t.Logf("%d harmless, %d detected", harmless, detected)
	if harmless < 100 || detected < 100 {
		t.Errorf("%d harmless, %d detected: too few corruptions were tried", harmless, detected)
	}
}

// TestPoisonedBlock puts a valid foreign batch after a log's end, with the next offset and the
// current epoch. A file system can expose such stale data when it reuses the blocks of another
// file. The log must not serve the batch, after either a clean stop or a kill.
func TestPoisonedBlock(t *testing.T) {
	for _, closed := range []bool{true, false} {
		w := journaledWorld(t)
		for i, l := range w.node.logs {
			end, err := l.Flush() // so that all data is in the segment
			must(t, err)
			w.flushedTo(i, end)
		}
		if closed {
			must(t, w.node.close())
		}
		for i := range logCount {
			fs, p := w.fs.CrashClone(1, nil), w.promises()
			bases, err := segmentBases(fs, logDir(i))
			must(t, err)
			base, size := bases[len(bases)-1], int64(0)
			for _, b := range p[i].batches {
				if b.base >= base {
					size += int64(len(b.raw))
				}
			}
			poison := storedAt(newBatch(1_000_000, 2, 80, startMs), p[i].end(), w.epoch)
			must(t, overwrite(fs, segmentName(fs, logDir(i), base, segmentSuffix), poison.raw, size))
			if err := w.checkRecovery(fs, p, true); err != nil {
				t.Errorf("closed %v, log %d: %v", closed, i, err)
			}
		}
	}
}
