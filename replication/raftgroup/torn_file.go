package raftgroup

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file reads and writes the torn file, whose existence says that the last write before a crash
// was torn. A mark is a Raft entry that holds the new end offsets of some partitions, but not their
// batches.

// tornFileName is the file in the Raft log's directory that records a torn last write. It is
// synced before startup truncates that write. It is empty or holds a vote bound: the Raft entry
// that a candidate must have reached to get this member's vote (see torn_write.go).
const tornFileName = "torn"

// tornFileFormat is part of the on-disk format and must not be reworded.
const tornFileFormat = "term %d index %d\n"

// RecordTornWrite creates an empty torn file, which says that the Raft log in dir may have lost its
// last write. The owner of the commit journal calls it before the journal is reused, and before
// Open.
func RecordTornWrite(fsys vfs.FS, dir string) error { return writeTornFile(fsys, dir, nil) }

func writeTornFile(fsys vfs.FS, dir string, content []byte) error {
	if err := fsys.WriteFileAtomic(fsys.PathJoin(dir, tornFileName), content); err != nil {
		return fmt.Errorf("record a torn write in %s: %w", dir, err)
	}
	return nil
}

// recordTornBatches writes last as the vote bound into the torn file, before the marks up to last
// are dropped because their batches are torn. It keeps an existing file that is at least as strict:
// one with no bound, or with a bound that is not before last.
func recordTornBatches(fsys vfs.FS, dir string, last EntryID) error {
	fileExists, bound, err := readTornFile(fsys, dir)
	if err != nil || fileExists && (bound == nil || !bound.isBefore(last)) {
		return err
	}
	if writeTornFile(fsys, dir, encodeTornFile(last)) == nil {
		return nil
	}
	return RecordTornWrite(fsys, dir) // An empty file needs no space on a full disk.
}

func encodeTornFile(bound EntryID) []byte {
	p := fmt.Appendf(nil, tornFileFormat, bound.Term, bound.Index)
	return fmt.Appendf(p, "crc32 %08x\n", crc32.ChecksumIEEE(p))
}

// readTornFile returns a nil bound for an empty file. It treats a corrupt file like an empty one,
// which is safe because a member without a bound does not vote.
func readTornFile(fsys vfs.FS, dir string) (fileExists bool, bound *EntryID, err error) {
	p, err := fsys.ReadFile(fsys.PathJoin(dir, tornFileName))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil, nil
	} else if err != nil {
		return false, nil, fmt.Errorf("read the torn-write marker in %s: %w", dir, err)
	}
	var e EntryID
	_, err = fmt.Sscanf(string(p), tornFileFormat, &e.Term, &e.Index)
	if err != nil || !bytes.Equal(p, encodeTornFile(e)) {
		return true, nil, nil
	}
	return true, &e, nil
}

// removeTornFile removes the file and syncs the directory, because a power failure could otherwise
// undo the removal. The old file could then supply a bound that is too low for a later torn write,
// or make the member wait for a voter without need.
func removeTornFile(fsys vfs.FS, dir string) error {
	err := fsys.Remove(fsys.PathJoin(dir, tornFileName))
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = fsys.SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("remove the torn-write marker in %s: %w", dir, err)
	}
	return nil
}
