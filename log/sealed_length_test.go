package log

import (
	"bytes"
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// addGarbage durably writes garbage after the end of a segment, and returns the open file.
func addGarbage(t *testing.T, fs vfs.FS, s *segment) vfs.LogFile {
	t.Helper()
	f, err := fs.OpenLog(s.path)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt(bytes.Repeat([]byte{0xAB}, 100), s.size.Load())
	if err = errors.Join(err, f.SyncData()); err != nil {
		t.Fatal(err)
	}
	return f
}

// TestOpenSyncsSealedSegmentLength simulates a process that truncated a partial append without a
// sync, rolled, and was killed. After the next Open, a power failure must not restore the partial
// append.
func TestOpenSyncsSealedSegmentLength(t *testing.T) {
	fs := vfs.NewCrash(1)
	o := testOptions(fs)
	o.SegmentBytes = 1000
	l := mustOpen(t, o)
	for l.Segments() < 2 {
		if _, err := l.Flush(); err != nil {
			t.Fatal(err)
		}
		mustAppend(t, l, 1)
	}
	sealed, end := l.set.Load().list[0], l.End()
	if err := addGarbage(t, fs, sealed).Truncate(sealed.size.Load()); err != nil {
		t.Fatal(err)
	}
	mustOpen(t, o)
	o.FS = fs.Crash(0, nil)
	if l = mustOpen(t, o); l.End() != end {
		t.Errorf("the log ends at %d, not at %d", l.End(), end)
	}
}
