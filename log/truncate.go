package log

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file removes batches from the end of a log. The recovery state is the content of the
// recovery-point file: the start offset, the flushed end (below which all records are durable), and
// the recovery point at which Open starts to scan. A shortage is a transient lack of disk space,
// file descriptors or kernel memory.

// Truncate durably removes every batch that contains the given offset or a higher one. A follower
// uses it to discard records that its leader does not have. The new end is the start of the batch
// that contains the offset. An offset below Start is rejected. Records that are appended
// concurrently may be removed too.
//
// Truncate also removes the epochs that start at or after the new end, even if it removes no
// records. Otherwise a replica that led an epoch without appending could never accept its leader's
// batches from an older epoch.
func (l *Log) Truncate(to Offset) error {
	l.swapping.Lock()
	defer l.swapping.Unlock()
	if to < l.Start() {
		return l.outOfRange(to)
	}
	// Read the disk before blocking commits. The point stays valid while l.swapping is held.
	cut, isEnd, err := l.findPoint(to)
	if err != nil && !isEnd { // A closed log may be asked to remove nothing.
		return err
	}
	l.committing.Lock()
	defer l.committing.Unlock()
	l.lockFlushing()
	defer l.flushing.Unlock()
	if isEnd {
		return l.truncateEpochs(l.End())
	}
	// Open the files before changing anything, because the truncation cannot stop halfway if file
	// descriptors run out.
	files, err := l.openForTruncation(cut)
	if err != nil {
		return err
	}
	defer files.close()
	// Write back the retained data. All chunks of the segment are dropped, because a chunk can span
	// the truncation point.
	if _, err := l.flushLocked(flushOptions{}); err != nil {
		return err
	}
	files.extents, err = files.segment.extents.Load().PrepareCut(cut.pos)
	if err != nil {
		return fmt.Errorf("truncate log %s: %w", l.dir, wrapMapError(err))
	}
	// New records will reuse these offsets, and must not count as compacted.
	clean := l.swapping.state
	clean.cleanTo = min(clean.cleanTo, cut.offset)
	if err := l.storeCompactionLocked(clean); err != nil {
		return err
	}
	// Store the recovery state first, so that it never lists removed records as flushed. After a crash
	// at this point the records still exist, and recovery may keep them as if Truncate had not been
	// called.
	if err := l.lowerState(cut); err != nil {
		return err
	}
	if err := l.truncateTo(files, cut); err != nil {
		return err
	}
	// Lower gapsBelow last, because an earlier crash could keep the batches with gaps.
	clean.gapsBelow = min(clean.gapsBelow, cut.offset)
	return l.storeCompactionLocked(clean)
}

// truncationFiles holds the open files that a truncation needs.
type truncationFiles struct {
	segment *segment // contains the truncation point; pinned
	file    vfs.LogFile
	dir     *swapDir
	extents *shared.Replacement // the segment's map without the removed bytes; may be nil
}

// openForTruncation opens the log's directory and the segment that contains cut, the truncation
// point. If file descriptors have run out, it returns ErrNoSpace and the truncation can be retried.
// The caller holds l.swapping, so the segment stays in the log.
func (l *Log) openForTruncation(cut recoveryPoint) (*truncationFiles, error) {
	set := l.set.Load()
	files := &truncationFiles{segment: set.list[set.find(cut.segment)]}
	if !files.segment.acquire() {
		return nil, ErrClosed
	}
	var err error
	files.file, err = files.segment.file()
	if err == nil {
		files.dir, err = openSwapDir(l.o.FS, l.dir)
	}
	if err == nil {
		return files, nil
	}
	files.segment.release()
	if vfs.IsShortage(err) {
		err = fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return nil, fmt.Errorf("truncate log %s: %w", l.dir, err)
}

func (files *truncationFiles) close() {
	files.extents.Abandon()
	files.dir.close()
	files.segment.release()
}

// truncateTo removes the epochs and batches after the truncation point.
func (l *Log) truncateTo(files *truncationFiles, cut recoveryPoint) error {
	s := files.segment
	s.repair.Lock() // a concurrent index rebuild would restore entries of removed batches
	defer s.repair.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	// This is the last step that can be retried after a shortage. After a crash right after it, the
	// batches still exist, and their headers still carry their epochs.
	if err := l.truncateEpochsLocked(cut.offset); err != nil {
		return err
	}
	if err := l.truncateLocked(files, cut); err != nil {
		return l.failLocked(err)
	}
	l.o.Logger.Info("truncated the log", zap.String("dir", l.dir),
		zap.Int64("end", int64(cut.offset)))
	return nil
}

// lowerState durably lowers the offsets in the recovery state to the truncation point.
func (l *Log) lowerState(cut recoveryPoint) error {
	state := l.flushing.file.state
	state.flushed = min(state.flushed, cut.offset)
	state.start = min(state.start, cut.offset) // the start may be inside the first removed batch
	if state.recovery.offset > cut.offset || state.recovery.segment > cut.segment {
		state.recovery = cut
	}
	state.journalFrom = l.journalEnd()
	was := l.flushed.Swap(int64(state.flushed))
	err := l.replaceStateLocked(state)
	if err != nil {
		l.flushed.Store(was)
	}
	return err
}

// truncateLocked removes the bytes after the truncation point. Concurrent readers see l.truncations
// change and retry. A crash leaves a hole or a shorter log, but only beyond the recorded flushed
// end.
func (l *Log) truncateLocked(files *truncationFiles, cut recoveryPoint) error {
	l.truncations.Add(1)
	defer l.truncations.Add(1)
	set := l.set.Load()
	keep, s := set.find(cut.segment)+1, files.segment
	l.set.Store(set.upTo(keep))
	l.end.Store(int64(cut.offset))
	s.size.Store(cut.pos)
	s.end.Store(int64(noOffset))
	s.dropChunks()
	l.dropRunsLocked()
	l.mu.sealedAt = cut
	if l.committing.at.offset >= cut.offset { // if equal, it may be the start of a removed segment
		l.committing.at = cut.position()
	}
	l.mu.syncedTo = cut.position()
	for i := len(set.list) - 1; i >= keep; i-- {
		if err := set.list[i].removeFiles(); err != nil {
			return fmt.Errorf("truncate log %s: %w", l.dir, err)
		}
		set.list[i].release()
	}
	if err := files.file.Truncate(cut.pos); err != nil {
		return fmt.Errorf("truncate segment %s: %w", s.path, err)
	}
	if err := files.file.SyncData(); err != nil {
		return fmt.Errorf("fdatasync segment %s: %w", s.path, err)
	}
	if err := s.cutExtentsLocked(files.extents, cut.pos, files.dir); err != nil {
		return err
	}
	l.dropDirtyLocked(s)
	l.resumeLocked(s, cut)
	return s.truncateTables(cut.offset)
}

// dropDirtyLocked removes s and all later segments from the dirty list, because the truncation has
// synced or deleted them.
func (l *Log) dropDirtyLocked(s *segment) {
	kept := l.mu.dirty[:0:0]
	for _, d := range l.mu.dirty {
		if d.base < s.base {
			kept = append(kept, d)
		}
	}
	l.mu.dirty = kept
	s.tail.dirty = false
}

// truncateTables removes the index entries beyond the new end. It searches for them instead of
// using the truncation point's counts, because a reader may have rebuilt the indexes since. An
// index that is corrupt or cannot be opened is emptied, which costs the next reader a longer scan
// or a rebuild.
func (s *segment) truncateTables(end Offset) error {
	rel := uint32(end - s.base)
	if err := truncateTable(s.index, func(e entry) bool { return e.key >= int64(end) }); err != nil {
		return err
	}
	return truncateTable(s.times, func(e entry) bool { return e.value > rel })
}

// truncateTable removes the entries from the first one that satisfies beyond.
func truncateTable(t *table, beyond func(e entry) bool) error {
	n, _, err := t.search(beyond)
	if errors.Is(err, errBadIndex) || isRetryable(err) {
		n, err = 0, nil
	}
	if err != nil {
		return err
	}
	return t.truncate(n)
}

// resumeLocked resets the append state of s to recovery point p, so that s can be the active
// segment.
func (l *Log) resumeLocked(s *segment, p recoveryPoint) {
	s.hint.Store(nil)
	s.maxTime.Store(int64(p.maxTime))
	s.maxKnown.Store(true)
	s.tail.firstTime = p.firstTime
	s.tail.zeroTail = false
	s.tail.chunk, s.tail.reserved, s.tail.step, s.tail.sharedTo = nil, 0, 0, 0
	// Force an index entry for the next batch, wherever the last entry is. An extra entry is harmless.
	s.tail.indexed = p.pos - l.o.IndexIntervalBytes
	if p.pos == 0 {
		s.tail.indexed = 0
	}
}
