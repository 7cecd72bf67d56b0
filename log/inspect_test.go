package log

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// inspected is a closed log with several segments, and a copy of its intact files.
type inspected struct {
	t     *testing.T
	fs    *vfs.Crash
	files map[string][]byte
}

// newInspected creates a log whose segments span more than two disk blocks.
func newInspected(t *testing.T) *inspected {
	t.Helper()
	fs := vfs.NewCrash(1)
	l := mustOpen(t, inspectedOptions(fs))
	for epoch := range LeaderEpoch(3) {
		for i := range 60 {
			// Use non-monotonic timestamps, so that the greatest is not always the last.
			at := 1000 + UnixMs(l.End()) - UnixMs(i%3)*500
			if _, _, err := l.Append(buildBatch(t, uint64(l.End()), 1+i%3, 300, at), epoch); err != nil {
				t.Fatal(err)
			}
		}
		mustFlush(t, l)
	}
	mustClose(t, l)
	in := &inspected{t: t, fs: fs, files: map[string][]byte{}}
	names, err := fs.List(testDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		in.files[name], err = fs.ReadFile(fs.PathJoin(testDir, name))
		if err != nil {
			t.Fatal(err)
		}
	}
	if n := len(in.bases()); n < 4 {
		t.Fatalf("%d segments, the tests need more", n)
	}
	return in
}

func inspectedOptions(fs vfs.FS) Options {
	return Options{FS: fs, SegmentBytes: 20 << 10, IndexIntervalBytes: 1024}
}

func (in *inspected) bases() (all []Offset) {
	for name := range in.files {
		if base, ok := parseSegmentName(name); ok {
			all = append(all, base)
		}
	}
	slices.Sort(all)
	return all
}

// names returns the sorted file names that have one of the given suffixes.
func (in *inspected) names(endings ...string) (all []string) {
	for name := range in.files {
		if slices.ContainsFunc(endings, func(e string) bool { return strings.HasSuffix(name, e) }) {
			all = append(all, name)
		}
	}
	slices.Sort(all)
	return all
}

// put replaces a file's content with p, or removes the file if p is nil.
func (in *inspected) put(name string, p []byte) {
	in.t.Helper()
	path := in.fs.PathJoin(testDir, name)
	var err error
	if p == nil {
		if err = in.fs.Remove(path); errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	} else {
		err = in.fs.WriteFileAtomic(path, p)
	}
	if err != nil {
		in.t.Fatal(err)
	}
}

// verify returns the findings above SeverityInfo, and checks that Verify wrote nothing.
func (in *inspected) verify() (found []Finding) {
	in.t.Helper()
	before := in.fs.Stats()
	_, err := Verify(testDir, VerifyOptions{
		FS: in.fs, IndexIntervalBytes: 1024,
		OnFinding: func(f Finding) {
			if f.Severity != SeverityInfo {
				found = append(found, f)
			}
		},
	})
	if err != nil {
		in.t.Fatal(err)
	}
	after := in.fs.Stats()
	if after.BytesWritten != before.BytesWritten || after.Syncs != before.Syncs {
		in.t.Fatal("Verify modified the disk")
	}
	return found
}

// want temporarily replaces a file and expects a finding in it at position, or anywhere if position
// is -1.
func (in *inspected) want(what, name string, changed []byte, position int64) {
	in.t.Helper()
	in.put(name, changed)
	found := in.verify()
	path := in.fs.PathJoin(testDir, name)
	if !slices.ContainsFunc(found, func(f Finding) bool {
		return f.File == path && (position < 0 || f.Position == position)
	}) {
		in.t.Errorf("%s of %s: want a finding there at byte %d, got %v", what, name, position, found)
	}
	in.put(name, in.files[name])
}

// batchHolding returns the start of the batch that contains byte at of the segment p.
func batchHolding(p []byte, at int64) (pos int64) {
	for {
		n := int64(batch.Batch(p[pos:]).Length())
		if pos+n > at {
			return pos
		}
		pos += n
	}
}

func TestVerifyIntactLog(t *testing.T) {
	in := newInspected(t)
	var batches, bytes int64
	sum, err := Verify(testDir, VerifyOptions{
		FS: in.fs, IndexIntervalBytes: 1024,
		OnFinding: func(f Finding) { t.Errorf("found %v in a log without a fault", f) },
		OnBatch:   func(BatchAt) error { batches++; return nil },
		OnBytes:   func(n int64) { bytes += n },
	})
	if err != nil {
		t.Fatal(err)
	}
	if sum.End != 360 || sum.FlushedEnd != 360 || sum.Batches != 180 || batches != 180 ||
		sum.Records != 360 || sum.Bytes != bytes || sum.Segments != len(in.bases()) {
		t.Errorf("summary %+v, shown %d batches and %d bytes", sum, batches, bytes)
	}
	in.verify()
	if t.Failed() {
		return
	}
	wrong := errors.New("enough")
	_, err = Verify(testDir, VerifyOptions{FS: in.fs, OnBatch: func(BatchAt) error { return wrong }})
	if !errors.Is(err, wrong) {
		t.Errorf("the error of OnBatch was %v at the end", err)
	}
}

// TestVerifyFindsEveryFlippedBit flips a bit in each significant byte of the log's files.
func TestVerifyFindsEveryFlippedBit(t *testing.T) {
	in := newInspected(t)
	for _, name := range in.names("") {
		intact := in.files[name]
		for i := 0; i < len(intact); i += seeds.Stride() {
			position, every := int64(i), 1
			switch {
			case name == recoveryPointName:
				if i%slotBytes >= slotDataBytes {
					continue // the bytes after the checksum are unused
				}
				position -= position % slotBytes
			case name == epochsName:
				position = 0
			case IsIndexName(name):
				position -= position % entryBytes
			default:
				position = batchHolding(intact, position)
				// Test every header byte, but only a sample of the record bytes, which one CRC covers.
				every = 97
				if int64(i)-position < batch.HeaderBytes {
					every = 1
				}
			}
			if i%every != 0 {
				continue
			}
			changed := slices.Clone(intact)
			changed[i] ^= 1 << (i % 8)
			in.want(fmt.Sprintf("bit flip in byte %d", i), name, changed, position)
			if t.Failed() {
				return
			}
		}
	}
}

// TestVerifyFindsZeroedBlocks zeroes each block of 4 KiB of each segment and index.
func TestVerifyFindsZeroedBlocks(t *testing.T) {
	const block = 4096
	in := newInspected(t)
	for _, name := range in.names(logSuffix) {
		intact := in.files[name]
		for at := 0; at < len(intact); at += block {
			changed := slices.Clone(intact)
			clear(changed[at:min(at+block, len(changed))])
			in.want(fmt.Sprintf("zeroed block at %d", at), name, changed, batchHolding(intact, int64(at)))
		}
	}
	for _, name := range in.names(indexSuffix, timesSuffix, recoveryPointName, epochsName) {
		in.want("zeros instead", name, make([]byte, max(1, len(in.files[name]))), 0)
	}
}

func TestVerifyFindsTruncatedFiles(t *testing.T) {
	in := newInspected(t)
	for _, name := range in.names(logSuffix) {
		intact := in.files[name]
		for at := 0; at < len(intact); at += 777 * seeds.Stride() {
			in.want(fmt.Sprintf("truncation to %d bytes", at), name, intact[:at], batchHolding(intact, int64(at)))
			start := batchHolding(intact, int64(at))
			in.want(fmt.Sprintf("truncation at batch boundary %d", start), name, intact[:start], start)
		}
	}
	for _, name := range in.names(indexSuffix, timesSuffix) {
		intact := in.files[name]
		for at := 0; at < len(intact); at += seeds.Stride() {
			in.want(fmt.Sprintf("truncation to %d bytes", at), name, intact[:at], -1)
		}
	}
	for _, at := range []int{0, 87, 300, 600, 1024, 1500, 1600} {
		in.want("cut", recoveryPointName, in.files[recoveryPointName][:at], -1)
	}
	for at := range in.files[epochsName] {
		in.want("cut", epochsName, in.files[epochsName][:at], 0)
	}
}

func TestVerifyFindsMissingFiles(t *testing.T) {
	in := newInspected(t)
	for _, name := range in.names("") {
		in.want("loss", name, nil, -1)
	}
	// Remove two segments from the middle. Each hole is reported under the name of its first segment.
	bases := in.bases()
	name := func(i int) string { return in.fs.PathBase(segmentPath(in.fs, testDir, bases[i])) }
	in.put(name(2), nil)
	in.want("loss of two neighbors", name(1), nil, 0)
	in.put(name(2), in.files[name(2)])
	in.put(name(1), nil)
	in.want("second loss", name(3), nil, 0)
	in.want("first loss", name(1), nil, 0)
}

func TestVerifyFindsWrongIndexes(t *testing.T) {
	in := newInspected(t)
	bases := in.bases()
	for i, base := range bases {
		s := newSegment(in.fs, testDir, base)
		other := newSegment(in.fs, testDir, bases[(i+1)%len(bases)])
		for _, pair := range [][2]*table{{s.index, other.index}, {s.times, other.times}, {s.index, s.times}} {
			name, wrong := in.fs.PathBase(pair[0].path), in.fs.PathBase(pair[1].path)
			if wrong := in.files[wrong]; len(wrong) > 0 {
				in.want("the index of another segment instead", name, wrong, -1)
			}
			// Make each entry wrong by one in turn, with a valid checksum.
			var entries []entry
			err := pair[0].inspect(in.files[name], func(e IndexEntry) error {
				entries = append(entries, entry{key: e.Key, value: e.Value})
				return e.Err
			})
			if err != nil {
				t.Fatal(err)
			}
			for k := range entries {
				for _, delta := range []entry{{key: 1}, {value: 1}} {
					modified := slices.Clone(entries)
					modified[k].key += delta.key
					modified[k].value += delta.value
					in.want(fmt.Sprintf("wrong entry %d", k), name, pair[0].encode(0, modified), -1)
				}
			}
		}
	}
}

// TestVerifyReportsEveryCorruption checks that Verify continues after the first corrupt batch.
func TestVerifyReportsEveryCorruption(t *testing.T) {
	in := newInspected(t)
	name := in.names(logSuffix)[1]
	changed := slices.Clone(in.files[name])
	var want []int64
	for _, at := range []int64{100, 5000, 12_000, 15_000} {
		changed[at] ^= 0x40
		want = append(want, batchHolding(in.files[name], at))
	}
	in.put(name, changed)
	var got []int64
	for _, f := range in.verify() {
		got = append(got, f.Position)
	}
	if !slices.Equal(got, want) {
		t.Errorf("found corruption at %v, want %v", got, want)
	}
}

// TestVerifyAfterCrash checks that a torn, unacknowledged tail is not reported as corruption.
func TestVerifyAfterCrash(t *testing.T) {
	fs := vfs.NewCrash(7)
	l := mustOpen(t, testOptions(fs))
	mustAppend(t, l, 40)
	mustFlush(t, l)
	mustAppend(t, l, 60)
	for range 200 {
		after := fs.CrashClone(0.5, nil)
		_, err := Verify(testDir, VerifyOptions{
			FS: after, IndexIntervalBytes: 256,
			OnFinding: func(f Finding) {
				if f.Severity == SeverityCorrupt {
					t.Errorf("after a crash: %v", f)
				}
			},
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	// An open log must have no findings at all.
	_, err := Verify(testDir, VerifyOptions{
		FS: fs, IndexIntervalBytes: 256,
		OnFinding: func(f Finding) { t.Errorf("while the log is open: %v", f) },
	})
	if err != nil {
		t.Fatal(err)
	}
	mustClose(t, l)
}

// TestVerifyOfASegmentThatEndsWithACheckpoint rolls right after a checkpoint. The roll adds the
// final time index entry, which the next checkpoint must write.
func TestVerifyOfASegmentThatEndsWithACheckpoint(t *testing.T) {
	fs := vfs.NewCrash(7)
	l := mustOpen(t, testOptions(fs))
	for range 2 {
		mustAppend(t, l, 10)
		if err := errors.Join(l.Checkpoint(), l.Roll()); err != nil {
			t.Fatal(err)
		}
	}
	_, err := Verify(testDir, VerifyOptions{
		FS: fs, IndexIntervalBytes: 256, OnFinding: func(f Finding) { t.Errorf("found %v", f) },
	})
	if err != nil {
		t.Fatal(err)
	}
	mustClose(t, l)
}

// TestVerifyOfDiskErrors checks that a read error becomes a finding for its file.
func TestVerifyOfDiskErrors(t *testing.T) {
	in := newInspected(t)
	name := in.names(logSuffix)[1]
	fs := vfs.NewFaulty(in.fs, vfs.Fault{Op: vfs.OpRead, Glob: name, Err: errIO})
	var found []Finding
	_, err := Verify(testDir, VerifyOptions{
		FS: fs, IndexIntervalBytes: 1024, OnFinding: func(f Finding) { found = append(found, f) },
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(found) != 1 || !errors.Is(found[0].Err, errIO) || fs.PathBase(found[0].File) != name {
		t.Errorf("found %v, want the read error of %s", found, name)
	}
}

// TestInspectOfNoiseReadsItOnce checks that random bytes which resemble headers of long batches do
// not make the search for an intact batch read the file many times.
func TestInspectOfNoiseReadsItOnce(t *testing.T) {
	const size = 16 << 20
	fs := vfs.NewCrash(1)
	path := segmentPath(fs, "/", 0)
	f, err := fs.OpenLog(path)
	if err != nil {
		t.Fatal(err)
	}
	noise := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // it never fails
	if _, err := f.WriteAt(noise, 0); err != nil {
		t.Fatal(err)
	}
	reads := 0
	counting := vfs.NewFaulty(fs, vfs.Fault{Op: vfs.OpRead, Before: func(string) { reads++ }})
	corruptions := 0
	sum, err := InspectSegment(path, SegmentInspection{
		FS: counting, OnCorruption: func(SegmentCorruption) error { corruptions++; return nil },
	})
	if err != nil || sum.Batches != 0 || corruptions != 1 {
		t.Fatalf("%+v, %d corrupt ranges, %v", sum, corruptions, err)
	}
	if limit := 2*size/scanBlockBytes + 8; reads > limit {
		t.Errorf("%d reads of %d MiB; %d are enough", reads, size>>20, limit)
	}
}

// TestVerifyAwaitsLogCreation checks that a segment without a recovery state is reported, unless
// the state is written during Await.
func TestVerifyAwaitsLogCreation(t *testing.T) {
	for i, made := range []bool{false, true, true} {
		fs := vfs.NewCrash(1)
		if err := fs.MkdirAll(testDir, 0o755); err != nil {
			t.Fatal(err)
		}
		names := []string{fs.PathBase(segmentPath(fs, testDir, 0)), RecoveryPointName}
		for _, name := range names[:min(i, 1)+1] { // an empty segment, then also an empty recovery-point file
			if _, err := fs.OpenLog(fs.PathJoin(testDir, name)); err != nil {
				t.Fatal(err)
			}
		}
		var found []Finding
		_, err := Verify(testDir, VerifyOptions{
			FS: fs, OnFinding: func(f Finding) { found = append(found, f) },
			Await: func() {
				if !made {
					return
				}
				l, err := Open(testDir, Options{FS: fs})
				if err != nil {
					t.Fatal(err)
				}
				mustAppend(t, l, 1)
				mustClose(t, l)
			},
		})
		if err != nil || (len(found) > 0) == made {
			t.Errorf("log created during Await: %v; found %v, %v", made, found, err)
		}
	}
}
