package crash

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	blockBytes = 4096
	// flipStep is the distance between the bytes in which a bit is flipped, one at a time.
	flipStep = 3
)

// outcomes counts the results of corrupting one kind of file.
type outcomes struct{ harmless, detected int }

// TestCorruption zeroes each block and flips bits throughout each file of a log that is not open.
// The log must either serve the acknowledged data unchanged or report the corrupt file. It must not
// truncate a segment or serve other data.
func TestCorruption(t *testing.T) {
	for _, closed := range []bool{true, false} {
		t.Run(map[bool]string{true: "stopped", false: "killed"}[closed], func(t *testing.T) {
			r := newLogImage(t, closed)
			all := make(map[string]*outcomes)
			for _, name := range r.files(t) {
				kind := name[strings.LastIndexAny(name, "/.")+1:]
				if all[kind] == nil {
					all[kind] = &outcomes{}
				}
				r.corruptFile(t, name, all[kind])
			}
			for kind, d := range all {
				t.Logf("%s: %d harmless, %d detected", kind, d.harmless, d.detected)
			}
			for _, kind := range []string{"log", "index", "timeindex", "recovery-point", "leader-epochs"} {
				d := all[kind]
				if d == nil || d.harmless+d.detected < 10 {
					t.Fatalf("%s: too few corruptions were tried: %+v", kind, d)
				}
				if kind == "log" && d.detected < d.harmless || kind != "log" && d.detected > 0 {
					t.Errorf("%s: %d harmless, %d detected", kind, d.harmless, d.detected)
				}
			}
		})
	}
}

func (r *logImage) corruptFile(t *testing.T, name string, d *outcomes) {
	t.Helper()
	p, err := readFile(r.fs, name)
	must(t, err)
	for at := 0; at < len(p); at += blockBytes {
		n := min(blockBytes, len(p)-at)
		r.corrupt(t, d, fmt.Sprintf("zeros in %s at byte %d", name, at), name, func(fs vfs.FS) error {
			return overwrite(fs, name, make([]byte, n), int64(at))
		})
	}
	for at := 0; at < len(p); at += flipStep {
		if strings.HasSuffix(name, segmentSuffix) && inEpochField(p, at) {
			continue
		}
		r.corrupt(t, d, fmt.Sprintf("bit %d flipped in %s at byte %d", at%8, name, at), name, func(fs vfs.FS) error {
			return flip(fs, name, int64(at), at%8)
		})
	}
	r.corrupt(t, d, name+" is deleted", "", func(fs vfs.FS) error { return fs.Remove(name) })
}

// inEpochField reports whether a byte of a segment is in a batch's leader epoch. That is the only
// field that neither the CRC nor the order of offsets protects.
func inEpochField(p []byte, at int) bool {
	for pos := 0; pos < len(p); {
		b, err := parse(p[pos:])
		if err != nil || b == nil {
			return false
		}
		if at < pos+len(b.raw) {
			return at >= pos+epochAt && at < pos+magicAt
		}
		pos += len(b.raw)
	}
	return false
}

func (r *logImage) corrupt(t *testing.T, d *outcomes, what, name string, do func(fs vfs.FS) error) {
	t.Helper()
	fs := r.copy()
	must(t, do(fs))
	before := fs.CrashClone(1, nil)
	detected, err := r.checkCorrupt(fs, name)
	if err == nil && detected {
		err = r.sameSegments(before, fs)
	}
	if err != nil {
		t.Errorf("%s: %v", what, err)
	}
	if detected {
		d.detected++
	} else {
		d.harmless++
	}
}

// checkCorrupt opens and reads a log in which the named file is corrupt. An empty name means that a
// file was deleted.
func (r *logImage) checkCorrupt(fs vfs.FS, name string) (detected bool, err error) {
	l, err := log.Open(r.dir, r.options(fs))
	if err != nil {
		return true, wantCorruptError(err, name)
	}
	defer func() { _ = l.Close() }() // The checks are done.
	p := r.promise
	if int64(l.Start()) < p.start && (name == "" || name == fs.PathJoin(r.dir, recoveryPointName)) {
		// Without a recovery-point file, the log starts at its first segment. See log/DESIGN.md.
		p.start, p.startTo = int64(l.Start()), int64(l.Start())
		for len(p.batches) > 0 && p.batches[0].end <= p.start {
			p.batches = p.batches[1:]
		}
	}
	p.epoch = -1
	if err := p.checkOpened(l); err != nil {
		return true, wantCorruptError(err, name)
	}
	return false, nil
}

const recoveryPointName = "recovery-point"

// wantCorruptError returns nil if err is a CorruptError for the named file, and err otherwise. An
// empty name matches any file.
func wantCorruptError(err error, name string) error {
	var corrupt *log.CorruptError
	if !errors.As(err, &corrupt) || name != "" && corrupt.File != name {
		return err
	}
	return nil
}
