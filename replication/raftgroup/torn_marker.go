package raftgroup

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file records on disk that the last write before a crash was torn. A mark is a Raft entry
// that holds the new end offsets of some partitions, but not their batches.

// tornMarkerName is the file in the Raft log's directory that records a torn last write. It is
// synced before startup truncates that write. It is empty or holds a vote bound (see
// torn_write.go).
const tornMarkerName = "torn"

// tornMarkerFormat is part of the on-disk format and must not be reworded.
const tornMarkerFormat = "term %d index %d\n"

// MarkTornWrite records that the Raft log in dir may have lost its last write. The owner of the
// commit journal calls it before the journal is reused, and before Open.
func MarkTornWrite(fsys vfs.FS, dir string) error { return writeTornMarker(fsys, dir, nil) }

func writeTornMarker(fsys vfs.FS, dir string, content []byte) error {
	if err := fsys.WriteFileAtomic(fsys.PathJoin(dir, tornMarkerName), content); err != nil {
		return fmt.Errorf("record a torn write in %s: %w", dir, err)
	}
	return nil
}

// markTornBatches records that marks up to last are about to be dropped because their batches are
// torn.
func markTornBatches(fsys vfs.FS, dir string, last EntryID) error {
	isMarked, bound, err := readTornMarker(fsys, dir)
	if err != nil || isMarked && (bound == nil || !bound.isBefore(last)) {
		return err
	}
	if writeTornMarker(fsys, dir, encodeTornMarker(last)) == nil {
		return nil
	}
	return MarkTornWrite(fsys, dir) // An empty file needs no space on a full disk.
}

func encodeTornMarker(bound EntryID) []byte {
	p := fmt.Appendf(nil, tornMarkerFormat, bound.Term, bound.Index)
	return fmt.Appendf(p, "crc32 %08x\n", crc32.ChecksumIEEE(p))
}

// readTornMarker treats a corrupt file like an empty one, which is the safe choice.
func readTornMarker(fsys vfs.FS, dir string) (isMarked bool, bound *EntryID, err error) {
	p, err := fsys.ReadFile(fsys.PathJoin(dir, tornMarkerName))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil, nil
	} else if err != nil {
		return false, nil, fmt.Errorf("read the torn-write marker in %s: %w", dir, err)
	}
	var e EntryID
	_, err = fmt.Sscanf(string(p), tornMarkerFormat, &e.Term, &e.Index)
	if err != nil || !bytes.Equal(p, encodeTornMarker(e)) {
		return true, nil, nil
	}
	return true, &e, nil
}

// removeTornMarker syncs the removal. A marker that came back could hold a bound that is too low
// for a later torn write, or make the member wait for a voter without need.
func removeTornMarker(fsys vfs.FS, dir string) error {
	err := fsys.Remove(fsys.PathJoin(dir, tornMarkerName))
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = fsys.SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("remove the torn-write marker in %s: %w", dir, err)
	}
	return nil
}
