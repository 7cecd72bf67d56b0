package log

import (
	"bytes"
	"errors"
	"io"
	"math"
	"slices"
	"testing"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// replicaOf returns a log with some batches in its first segment.
func replicaOf(t *testing.T, fs vfs.FS, batches ...batch.Batch) *Log {
	t.Helper()
	l := mustOpen(t, Options{FS: fs, EpochsWithBatches: true, IndexIntervalBytes: 300})
	for _, b := range batches {
		if _, err := l.AppendAsFollower(b, 0); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	return l
}

// inEpochs returns a batch of one record for each epoch.
func inEpochs(t *testing.T, epochs ...LeaderEpoch) (all []batch.Batch) {
	for i, e := range epochs {
		all = append(all, copyAt(t, Offset(i), 1, e))
	}
	return all
}

func firstSegmentOf(t *testing.T, s Stored) []byte {
	t.Helper()
	data, err := s.fs.ReadFile(segmentPath(s.fs, s.dir, 0))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func overwriteFirstSegment(t *testing.T, s Stored, at int, p ...byte) {
	t.Helper()
	f, err := s.fs.OpenLog(segmentPath(s.fs, s.dir, 0))
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt(p, int64(at))
	if err := errors.Join(err, f.SyncData(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// firstBadOffset scrubs a log and returns the first error with its offset. For an intact log it
// returns the end offset and nil.
func firstBadOffset(s Stored) (Offset, error) {
	for from := Offset(0); ; {
		done, err := s.Scrub(from, 1)
		if errors.Is(err, io.EOF) {
			return from, nil
		}
		if from = done.Next; err != nil {
			return from, err
		}
	}
}

// repairFrom scrubs a corrupt log and patches it. It fetches one batch at a time from the first
// source that has it.
func repairFrom(t *testing.T, s Stored, sources ...*Log) error {
	t.Helper()
	from, err := firstBadOffset(s)
	if err == nil {
		t.Fatal("the scrub finds nothing")
	}
	_, err = s.Patch(from, func(from Offset) []byte {
		for _, source := range sources {
			if batches, _ := source.Stored().Copy(from, 1); len(batches) > 0 {
				return batches
			}
		}
		return nil
	})
	return err
}

func TestEveryFlippedByteIsFoundAndPatched(t *testing.T) {
	seeds.Long(t)
	batches := inEpochs(t, 1, 2, 2)
	source, intact := replicaOf(t, vfs.NewCrash(1), batches...), slices.Concat(batches...)
	for _, isOpen := range []bool{true, false} {
		for at := range intact {
			fs := vfs.NewCrash(1)
			l := replicaOf(t, fs, batches...)
			s := l.Stored()
			if !isOpen {
				if s = StoredIn(fs, l.dir); l.Close() != nil {
					t.Fatal("the log cannot be closed")
				}
			}
			overwriteFirstSegment(t, s, at, intact[at]^1<<(at%8))
			var corrupt *CorruptError
			if _, err := firstBadOffset(s); !errors.As(err, &corrupt) || corrupt.Position > int64(at) ||
				corrupt.Position <= int64(at-len(batches[0])) {
				t.Fatalf("byte %d: the scrub ends with %v", at, err)
			}
			if err := repairFrom(t, s, source); err != nil {
				t.Fatalf("byte %d: %v", at, err)
			}
			if !bytes.Equal(firstSegmentOf(t, StoredIn(fs.Crash(0, nil), l.dir)), intact) {
				t.Fatalf("byte %d: the repair is wrong, or not durable", at)
			}
		}
	}
}

func TestAHoleOfSeveralBatchesIsFilledFromSeveralReplicas(t *testing.T) {
	batches := inEpochs(t, 1, 1, 1, 1)
	size, intact := len(batches[0]), slices.Concat(batches...)
	s := replicaOf(t, vfs.NewCrash(1), batches...).Stored()
	overwriteFirstSegment(t, s, size, make([]byte, 2*size)...)
	before, short := firstSegmentOf(t, s), replicaOf(t, vfs.NewCrash(1), batches[:2]...)
	if err := repairFrom(t, s, short); !errors.Is(err, ErrNoPatch) || !bytes.Equal(firstSegmentOf(t, s), before) {
		t.Fatalf("half of a patch: %v", err)
	}
	err := repairFrom(t, s, short, replicaOf(t, vfs.NewCrash(1), batches...))
	if err != nil || !bytes.Equal(firstSegmentOf(t, s), intact) {
		t.Fatalf("the whole patch: %v", err)
	}
}

func TestAPatchThatDoesNotFitIsRefused(t *testing.T) {
	own := inEpochs(t, 1, 1, 1)
	longer := copyAt(t, 1, 2, 1)
	for name, c := range map[string]struct {
		hit    int
		isOpen bool
		other  []batch.Batch
	}{
		"another epoch":                     {1, true, inEpochs(t, 1, 2, 2)},
		"another epoch, of an unopened log": {2, false, inEpochs(t, 1, 1, 2)},
		"another length":                    {1, true, []batch.Batch{own[0], longer}},
	} {
		fs := vfs.NewCrash(1)
		l := replicaOf(t, fs, own...)
		s := l.Stored()
		if !c.isOpen {
			s = StoredIn(fs, l.dir) // The batches are above the recovery point.
		}
		overwriteFirstSegment(t, s, c.hit*len(own[0])+batch.HeaderBytes, 0xff, 0xff)
		before := firstSegmentOf(t, s)
		err := repairFrom(t, s, replicaOf(t, vfs.NewCrash(1), c.other...))
		if !errors.Is(err, ErrNoPatch) || !bytes.Equal(firstSegmentOf(t, s), before) {
			t.Errorf("%s: %v", name, err)
		}
		if err := repairFrom(t, s, replicaOf(t, vfs.NewCrash(1), own...)); err != nil {
			t.Errorf("%s, then the right batches: %v", name, err)
		}
	}
}

func TestACompactedBatchIsPatchedOnlyWithTheSameRecords(t *testing.T) {
	without := func(dropped ...Offset) *Log {
		l := replicaOf(t, vfs.NewCrash(1), copyAt(t, 0, 1, 1), copyAt(t, 1, 1, 1), copyAt(t, 2, 4, 1), copyAt(t, 6, 1, 1))
		if err := errors.Join(l.Roll(), l.Checkpoint()); err != nil {
			t.Fatal(err)
		}
		_, err := l.Rewrite(RewriteRequest{
			Choose: func(SealedSegment) bool { return true },
			Filter: retaining(func(o Offset) bool { return !slices.Contains(dropped, o) }),
		})
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	s := without(1, 3).Stored()
	intact := firstSegmentOf(t, s)
	at := len(intact) - len(copyAt(t, 6, 1, 1)) - 5
	overwriteFirstSegment(t, s, at, intact[at]^1)
	if err := repairFrom(t, s, without(1, 4)); !errors.Is(err, ErrNoPatch) {
		t.Fatalf("with other records of the same size: %v", err)
	}
	if err := repairFrom(t, s, without(3)); err != nil || !bytes.Equal(firstSegmentOf(t, s), intact) {
		t.Fatalf("from a replica that has one batch more: %v", err)
	}
}

// badSectorFS fails the reads that touch one block of the segments, until that block is written.
type badSectorFS struct {
	vfs.FS
	isBad bool
}

type badSectorFile struct {
	pebblevfs.File
	fs *badSectorFS
}

type badSectorLog struct {
	vfs.LogFile
	fs *badSectorFS
}

func (fs *badSectorFS) Open(name string, opts ...pebblevfs.OpenOption) (pebblevfs.File, error) {
	f, err := fs.FS.Open(name, opts...)
	return badSectorFile{f, fs}, err
}

func (fs *badSectorFS) OpenLog(name string) (vfs.LogFile, error) {
	f, err := fs.FS.OpenLog(name)
	return badSectorLog{f, fs}, err
}

func (f badSectorFile) ReadAt(p []byte, off int64) (int, error) {
	if f.fs.isBad && off < 2*vfs.DirectAlign && off+int64(len(p)) > vfs.DirectAlign {
		return 0, vfs.ErrIO
	}
	return f.File.ReadAt(p, off)
}

func (f badSectorLog) WriteAt(p []byte, off int64) (int, error) {
	f.fs.isBad = f.fs.isBad && (off > vfs.DirectAlign || off+int64(len(p)) < 2*vfs.DirectAlign)
	return f.LogFile.WriteAt(p, off)
}

func TestABadSectorIsOverwrittenWhole(t *testing.T) {
	batches, fs := inEpochs(t, slices.Repeat([]LeaderEpoch{1}, 60)...), &badSectorFS{FS: vfs.NewCrash(1)}
	s := replicaOf(t, fs, batches...).Stored()
	fs.isBad = true
	if _, err := firstBadOffset(s); !IsReadError(err) {
		t.Fatalf("the scrub ends with %v", err)
	}
	if err := repairFrom(t, s, replicaOf(t, vfs.NewCrash(1), batches...)); err != nil || fs.isBad {
		t.Fatalf("%v; the sector is still bad: %t", err, fs.isBad)
	}
}

// TestTheScrubReadsRealFiles covers direct I/O reads, which only a real file system uses.
func TestTheScrubReadsRealFiles(t *testing.T) {
	l, err := Open(t.TempDir(), Options{FS: vfs.OS()})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	intact := slices.Concat(inEpochs(t, slices.Repeat([]LeaderEpoch{1}, 60)...)...)
	if _, err := l.AppendAsFollower(intact, 0); err != nil {
		t.Fatal(err)
	}
	if got, err := l.Stored().Copy(0, math.MaxInt); err != nil || !bytes.Equal(got, intact) {
		t.Fatalf("%d of %d bytes: %v", len(got), len(intact), err)
	}
	if end, err := firstBadOffset(l.Stored()); end != 60 || err != nil {
		t.Fatalf("the scrub ends at %d with %v", end, err)
	}
}
