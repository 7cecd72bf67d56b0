package log

import (
	"errors"
	"fmt"

	"go.uber.org/zap"
)

// This file is the last stage of recovery. The recovery state is the content of the recovery-point
// file: the start offset, the flushed end (below which all records are durable), and the recovery
// point at which Open starts to scan. gapsBelow is the offset below which compaction may have
// removed batches.

// finish makes the recovered data and state durable, and publishes them.
func (r *recovery) finish() error {
	if err := r.removeOrphanMaps(r.orphanMaps...); err != nil {
		return err
	}
	if err := r.cutExtents(); err != nil {
		return err
	}
	if err := r.makeDurable(); err != nil {
		return err
	}
	r.state.flushed = r.next
	if !r.hasState {
		if err := r.createRecoveryFile(); err != nil {
			return err
		}
	} else if err := r.storeRecovered(); err != nil {
		return err
	}
	if err := r.removeUnreplayed(); err != nil {
		return err
	}
	if err := r.lowerGaps(); err != nil {
		return err
	}
	r.publish()
	return nil
}

// lowerGaps durably clamps gapsBelow to the recovered end.
//
// gapsBelow can exceed the end after a crash between allowGaps and the append, after a crash during
// a truncation, or if the compaction file is corrupt. The log would then report possible gaps in
// records that are appended later.
//
// A full disk must not prevent startup. In that case the stored value stays in effect, so that this
// run and the next agree, and a Raft snapshot transfer empties the log before it continues.
func (r *recovery) lowerGaps() error {
	l := r.l
	state := l.swapping.state
	if state.gapsBelow <= r.next {
		return nil
	}
	state.gapsBelow = r.next
	if err := l.storeCompactionLocked(state); !errors.Is(err, ErrNoSpace) {
		return err
	}
	if !l.swapping.stored { // A corrupt compaction file has no value to keep.
		l.swapping.state = state
	}
	return nil
}

// makeDurable rewrites and syncs the batches that were recovered beyond the recorded flushed end.
//
// After a process crash, these bytes may exist only in the page cache. If the process exited
// because an fdatasync failed, Linux has also marked the pages clean, so another sync would succeed
// without writing them. Rewriting the bytes makes the pages dirty again.
func (r *recovery) makeDurable() error {
	for _, s := range r.segments {
		from, ok := r.redo[s.base]
		if !ok {
			continue
		}
		if err := rewrite(s, from); err != nil {
			return err
		}
		r.changed = true
	}
	for _, s := range r.segments {
		if r.isClean() || s.base < r.state.recovery.segment {
			continue
		}
		// A power failure could undo an unsynced truncation. In the last segment of a log without a
		// journal, recovery would accept the restored bytes as records. In any other segment it would
		// report them as corruption.
		if err := syncLength(s); err != nil {
			return err
		}
	}
	if !r.changed {
		return nil
	}
	return r.l.o.FS.SyncDir(r.l.dir)
}

// syncLength makes the current length of a segment file durable. The previous process may have
// truncated the file without a successful sync. A power failure would then restore records whose
// offsets have been reused. The directory is synced later, before the recovery state.
func syncLength(s *segment) error {
	f, err := s.file()
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err != nil {
		return err
	}
	if err := f.Truncate(size); err != nil {
		return fmt.Errorf("truncate segment %s to its current length: %w", s.path, err)
	}
	return syncRecovered(s)
}

// rewrite overwrites a segment with its own bytes from position from on, and syncs it.
func rewrite(s *segment, from int64) error {
	if err := rewriteRange(s, from, s.size.Load()); err != nil {
		return err
	}
	return syncRecovered(s)
}

// syncRecovered syncs a segment that recovery has written to.
func syncRecovered(s *segment) error {
	f, err := s.file()
	if err != nil {
		return err
	}
	if err := f.SyncData(); err != nil {
		return fmt.Errorf("fdatasync segment %s: %w", s.path, err)
	}
	return nil
}

// rewriteRange overwrites the range [from, size) of a segment with its own bytes, without a sync.
func rewriteRange(s *segment, from, size int64) error {
	f, err := s.file()
	if err != nil {
		return err
	}
	buf := make([]byte, min(scanBlockBytes, size-from))
	for pos := from; pos < size; pos += int64(len(buf)) {
		p := buf[:min(int64(len(buf)), size-pos)]
		if err := readFull(s, p, pos); err != nil {
			return err
		}
		if _, err := f.WriteAt(p, pos); err != nil {
			return fmt.Errorf("rewrite segment %s: %w", s.path, err)
		}
	}
	return nil
}

// storeRecovered writes the recovered state to the recovery-point file, with the commit mode of
// this run.
func (r *recovery) storeRecovered() error {
	file := r.l.flushing.file
	syncedWrites := 0
	if !r.isClean() {
		// The previous process may have been killed before it synced the directory entry of a new segment
		// or of the epochs file. The next append would find its epoch already recorded, and would not
		// sync again.
		if err := r.l.o.FS.SyncDir(r.l.dir); err != nil {
			return err
		}
		// The journal entries that record the flushed end are about to be recycled, and the newest state
		// may exist only in the page cache, even for a new log. It must be durable before readers see the
		// recovered records.
		syncedWrites = 1
	}
	if r.setMode() {
		syncedWrites = checkpointSlots // the change invalidates older states
	}
	if syncedWrites == 0 && r.state.flushed != file.state.flushed {
		return file.write(r.state, false)
	}
	for range syncedWrites {
		if err := file.write(r.state, true); err != nil {
			return err
		}
	}
	return nil
}

// isClean reports whether the log was closed cleanly and recovery has changed nothing.
func (r *recovery) isClean() bool {
	return r.l.o.CleanShutdown && !r.changed && r.state == r.l.flushing.file.synced
}

// setMode adapts the recovery state to the journal of this run, or to the absence of one. It
// reports whether that invalidates older states.
func (r *recovery) setMode() bool {
	was := r.state
	r.state.strictEnd = r.l.journaling()
	if j := r.l.o.Journal; j != nil && (!r.hasState || r.state.journalFrom > j.Next()) {
		// A recovery state whose journal sequence is ahead of the journal means that the journal or the
		// recovery-point file was deleted. However, being ahead by one is normal: a write-back during a
		// commit can record a sequence whose journal record a crash then loses.
		if r.hasState && r.state.journalFrom > j.Next()+1 {
			r.l.o.Logger.Error("the commit journal is older than the log: it was deleted or replaced, and "+
				"records that existed only in the journal are lost", zap.String("dir", r.l.dir),
				zap.Uint64("journal_next", uint64(j.Next())),
				zap.Uint64("expected_at_least", uint64(r.state.journalFrom)))
		}
		r.state.journalFrom = j.Next()
	}
	return was.strictEnd != r.state.strictEnd || was.journalFrom != r.state.journalFrom
}

// publish installs the recovered offsets and segments in the Log.
func (r *recovery) publish() {
	l := r.l
	l.gapsBelow.Store(int64(l.swapping.state.gapsBelow))
	l.start.Store(int64(r.state.start))
	l.flushed.Store(int64(r.next))
	l.end.Store(int64(r.next))
	l.recovery.Store(&r.state.recovery)
	l.set.Store(&segmentSet{list: r.segments})
	last := r.segments[len(r.segments)-1]
	end := position{offset: r.next, segment: last.base, pos: last.size.Load()}
	l.committing.at, l.mu.syncedTo = end, end
	if at := r.state.journalFrom; l.journaling() && at > 0 {
		l.mu.journaled.markCovered(at)
	}
	// The previous process may have died between a roll and its directory sync, so the next flush
	// syncs the directory.
	l.mu.dirDirty = r.hasState && !l.journaling() && last.base != r.state.recovery.segment
	if !r.untouched {
		l.noteState(l.flushing.file.synced)
		l.noteMapsLocked()
	}
}
