package crash

import (
	"errors"
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// tornLog is a logImage whose last batch was written but not flushed.
type tornLog struct {
	*logImage
	segment string // path of the segment with the last batch
	at      int64  // byte position of the last batch
	last    stored
}

func newTornLog(t *testing.T, records, valueBytes int) *tornLog {
	t.Helper()
	w := newWorld(2)
	w.o.writePath = plain
	must(t, w.open())
	for n := range 6 {
		must(t, w.append(0, 1+n%2, 60))
	}
	end, err := w.node.logs[0].Flush()
	must(t, err)
	w.flushedTo(0, end)
	must(t, w.append(0, records, valueBytes))
	p := w.models[0].snapshot()
	r := &tornLog{logImage: &logImage{w.fs.CrashClone(1, nil), logDir(0), p}, last: p.batches[len(p.batches)-1]}
	bases, err := segmentBases(r.fs, r.dir)
	must(t, err)
	r.segment = segmentName(r.fs, r.dir, bases[len(bases)-1], segmentSuffix)
	size, err := readFile(r.fs, r.segment)
	must(t, err)
	r.at = int64(len(size) - len(r.last.raw))
	w.node.abandon()
	return r
}

// tears are the states in which a power cut can leave the last batch, from its byte k on.
var tears = []struct {
	name string
	do   func(fs vfs.FS, r *tornLog, k int64) error
}{
	{"the file ends", func(fs vfs.FS, r *tornLog, k int64) error { return resize(fs, r.segment, r.at+k) }},
	{"zeros", func(fs vfs.FS, r *tornLog, k int64) error {
		return overwrite(fs, r.segment, make([]byte, int64(len(r.last.raw))-k), r.at+k)
	}},
	{"stale bytes", func(fs vfs.FS, r *tornLog, k int64) error {
		old := make([]byte, int64(len(r.last.raw))-k)
		for i := range old {
			old[i] = byte(0x5a + i)
		}
		return overwrite(fs, r.segment, old, r.at+k)
	}},
}

// TestTornAtEveryByte recovers from every prefix of an unacknowledged last batch. The log must end
// before that batch and accept new writes.
func TestTornAtEveryByte(t *testing.T) {
	for _, shape := range []struct{ records, valueBytes int }{{1, 30}, {3, 700}} {
		r := newTornLog(t, shape.records, shape.valueBytes)
		for _, tear := range tears {
			for k := range int64(len(r.last.raw)) {
				fs := r.copy()
				must(t, tear.do(fs, r, k))
				if r.sameSegments(r.fs, fs) == nil {
					continue // The tear changed no byte.
				}
				if err := r.checkTorn(fs); err != nil {
					t.Fatalf("%s from byte %d of %d of the last batch: %v", tear.name, k, len(r.last.raw), err)
				}
			}
		}
	}
}

// checkTorn opens the log, checks that the torn batch was dropped, and writes another batch at its
// offset.
func (r *tornLog) checkTorn(fs *vfs.Crash) error {
	l, err := log.Open(r.dir, r.options(fs))
	if err != nil {
		return err
	}
	defer func() { _ = l.Close() }() // The checks are done.
	if err := r.promise.checkOpened(l); err != nil {
		return err
	}
	if int64(l.End()) != r.last.base {
		return fmt.Errorf("the log ends at %d, the torn batch began at %d", l.End(), r.last.base)
	}
	b := storedAt(newBatch(99, 2, 50, startMs), r.last.base, 1)
	if _, _, err := l.Append(append([]byte(nil), b.raw...), 1); err != nil {
		return err
	}
	if _, err := l.Flush(); err != nil {
		return err
	}
	p := r.promise
	p.batches = append(p.batches[:len(p.batches)-1:len(p.batches)-1], b)
	p.flushed = b.end
	again, err := log.Open(r.dir, r.options(fs.CrashClone(0, nil)))
	if err != nil {
		return err
	}
	return errors.Join(p.checkOpened(again), again.Close())
}

// TestTornFlushedBatchIsRefused tears a flushed last batch at every byte. No crash can cause that,
// so Open must report corruption and must not truncate the segment.
func TestTornFlushedBatchIsRefused(t *testing.T) {
	r := newLogImage(t, false)
	last := r.promise.batches[len(r.promise.batches)-1]
	bases, err := segmentBases(r.fs, r.dir)
	must(t, err)
	name := segmentName(r.fs, r.dir, bases[len(bases)-1], segmentSuffix)
	all, err := readFile(r.fs, name)
	must(t, err)
	at := int64(len(all) - len(last.raw))
	torn := &tornLog{logImage: r, segment: name, at: at, last: last}
	for _, tear := range tears {
		for k := range int64(len(last.raw)) {
			fs := r.copy()
			must(t, tear.do(fs, torn, k))
			if r.sameSegments(r.fs, fs) == nil {
				continue // The tear changed no byte.
			}
			before := fs.CrashClone(1, nil)
			_, err := log.Open(r.dir, r.options(fs))
			var corrupt *log.CorruptError
			if !errors.As(err, &corrupt) || corrupt.File != name || corrupt.Position != at {
				t.Fatalf("%s from byte %d: %v, want corruption of %s at byte %d", tear.name, k, err, name, at)
			}
			if err := r.sameSegments(before, fs); err != nil {
				t.Fatalf("%s from byte %d: %v", tear.name, k, err)
			}
		}
	}
}
