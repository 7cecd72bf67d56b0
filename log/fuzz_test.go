package log

import (
	"bytes"
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// FuzzRecoverSegment opens a log with arbitrary segment bytes and an arbitrary recovery state that
// has a valid checksum. Recovery must not panic, must return only intact batches, must not modify a
// segment that it rejects, and must give the same result twice. If seal is set, batch CRCs are
// repaired first, so that the fuzzer gets past the CRC check. A negative flushed omits the
// recovery-point file.
func FuzzRecoverSegment(f *testing.F) {
	_, flushed, all := oneSegment(f)
	f.Add(all, false, int64(0), int64(12), int64(0), int64(0), 0, 0)
	f.Add(all[:len(all)-3], false, int64(0), int64(12), int64(0), int64(0), 0, 0)
	f.Add(all[:flushed], true, int64(3), int64(12), int64(12), flushed, 3, 2)
	f.Add(append(all[:len(all):len(all)], make([]byte, 200)...), true, int64(0), int64(-1), int64(0),
		int64(0), 0, 0)
	f.Add([]byte{}, false, int64(0), int64(0), int64(0), int64(0), 0, 0)
	f.Fuzz(func(t *testing.T, segment []byte, seal bool,
		start, flushed, recovery, pos int64, index, times int,
	) {
		segment = bytes.Clone(segment)
		if seal {
			sealAll(segment)
		}
		state := recoveryState{
			seq: 1, start: Offset(start), flushed: Offset(flushed),
			recovery: recoveryPoint{
				offset: Offset(recovery), pos: pos, maxTime: noTime, firstTime: noTime,
				indexEntries: index, timeEntries: times,
			},
		}
		disk := vfs.NewCrash(1)
		if err := disk.MkdirAll(testDir, dirPerm); err != nil {
			t.Fatal(err)
		}
		patch(t, disk, segmentName(0), 0, segment)
		if flushed >= 0 {
			patch(t, disk, testDir+"/"+recoveryPointName, 0, state.encode())
		}
		fuzzOpen(t, disk, segment)
	})
}

// sealAll recomputes the CRC of every batch that the length fields lead to.
func sealAll(p []byte) {
	for len(p) >= batch.HeaderBytes {
		b, rest, err := batch.Next(p)
		if err != nil {
			return
		}
		b.SealCRC()
		p = rest
	}
}

func fuzzOpen(t *testing.T, disk *vfs.Crash, segment []byte) {
	var seen []byte
	o := testOptions(disk)
	o.OnRecover = func(b batch.Batch) error {
		seen = append(seen, b...)
		return batch.CheckStored(b)
	}
	l, err := Open(testDir, o)
	if err != nil {
		if !errors.Is(err, ErrCorrupt) {
			t.Fatalf("open: %v", err)
		}
		kept, err := disk.ReadFile(segmentName(0))
		if err != nil || !bytes.Equal(kept, segment) {
			t.Fatalf("a rejected segment was modified: %v", err)
		}
		return
	}
	if !bytes.Contains(segment, seen) {
		t.Fatal("recovery has invented a batch")
	}
	from := l.RecoveryPoint()
	if from >= l.Start() {
		got, err := l.Read(nil, ReadRequest{From: from, Bound: l.End(), MaxBytes: 1 << 30})
		if err != nil || !bytes.Equal(got, seen) {
			t.Fatalf("read %d bytes, recovered %d: %v", len(got), len(seen), err)
		}
	}
	end := l.End()
	o.OnRecover = nil
	if l := mustOpen(t, o); l.End() != end {
		t.Fatalf("end = %d, at the second open %d", end, l.End())
	}
}
