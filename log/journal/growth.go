package journal

import (
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file decides how much disk space the journal uses. A large journal pays off only if a
// release is expensive, because it lets each write-back of a log cover more commits. The journal
// therefore starts with two small files, and grows when its files show such a load.

const (
	// A light file has entries of at most fewLogs logs, or of one for every recordsPerLog records.
	// Releasing it costs a write and a sync for each log, which is little beside the commits that
	// filled it. A file with more than lightLogsMax logs is never light.
	fewLogs, recordsPerLog, lightLogsMax = 8, 128, 32
	// lightRecordBytesMax is the highest mean size of the records in a light file. Larger records
	// would fill a small file faster than it can be released.
	lightRecordBytesMax = 2 * blockBytes
)

// fileLoad describes the records in the current file.
type fileLoad struct {
	records int64
	logs    []string // the distinct logs, up to lightLogsMax+1 of them
}

// add counts a record.
func (l *fileLoad) add(entries []Entry) {
	l.records++
	for i := 0; i < len(entries) && len(l.logs) <= lightLogsMax; i++ {
		if !slices.Contains(l.logs, entries[i].Log) {
			l.logs = append(l.logs, entries[i].Log)
		}
	}
}

// isLight reports whether a full file of the given size is cheap to release.
func (l *fileLoad) isLight(fileBytes int64) bool {
	logsMax := min(max(fewLogs, l.records/recordsPerLog), lightLogsMax)
	return int64(len(l.logs)) <= logsMax && fileBytes <= l.records*lightRecordBytesMax
}

// adaptLocked is called when the current file f is full. After a light file, it requests the
// release at once, so that two files are enough. After any other file, it doubles the size of the
// next ones. The caller holds j.commit too.
func (j *Journal) adaptLocked(f *file) {
	isLight := j.commit.load.isLight(f.header.fileBytes)
	j.commit.load = fileLoad{}
	j.mu.awaitsRelease = isLight && j.mu.fileBytes < j.o.FileBytes
	if j.mu.awaitsRelease {
		j.requestReleaseLocked()
	} else {
		j.mu.fileBytes = min(2*j.mu.fileBytes, j.o.FileBytes)
	}
}

// stopAwaitingLocked lets prepareLoop create a file, because the release is late.
func (j *Journal) stopAwaitingLocked() {
	if j.mu.awaitsRelease {
		j.mu.awaitsRelease = false
		j.mu.changed.Broadcast()
	}
}

// mayGrow reports whether the disk has space to spare. A larger journal is only faster.
func (j *Journal) mayGrow() bool { return j.o.Reserve.Level() == space.Ample }

// isEnough reports whether a file that is being filled should stay at the given size, because a
// commit will soon need it. It grows further when it is recycled.
func (j *Journal) isEnough(size int64) bool {
	return !j.o.Manual && size >= j.o.FileBytesMin && j.isNearlyFull.Load()
}

// grow extends a free file to the given size, unless it is that large already. The new blocks are
// durable before a header includes them. On a full disk the file keeps its size, so that recycling
// a file never depends on free space.
func (j *Journal) grow(f *file, size int64) error {
	if size <= f.size || !j.mayGrow() {
		return nil
	}
	err := f.fill(size, j.o.Background, j.isEnough)
	if !vfs.IsShortage(err) {
		return err
	}
	j.o.Logger.Warn("cannot extend a commit journal file; reusing it as it is", zap.Error(err))
	if truncateErr := f.log.Truncate(f.size); truncateErr != nil {
		return errors.Join(err, fmt.Errorf("truncate %s: %w", f.path, truncateErr))
	}
	return nil
}
