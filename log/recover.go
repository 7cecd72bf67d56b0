package log

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/journal"
)

// This file drives the recovery of a log. The recovery state is the content of the recovery-point
// file: the start offset, the flushed end (below which all records are durable), and the recovery
// point at which Open starts to scan. The commit journal is the write-ahead log that all logs of a
// node share.

// Open opens and recovers the log in dir, and creates dir if necessary. If the scan finds
// corruption below the recorded flushed end, Open returns a CorruptError and does not truncate the
// log. DESIGN.md describes recovery.
func Open(dir string, o Options) (*Log, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}
	l := &Log{dir: dir, o: o}
	l.mu.segmentBytes, l.mu.segmentMs = o.SegmentBytes, o.SegmentMs
	l.mu.indexBytes = o.IndexIntervalBytes
	l.set.Store(&segmentSet{})
	l.epochs.Store(&epochs{})
	r := &recovery{l: l}
	if err := r.run(); err != nil {
		return nil, fmt.Errorf("open log %s: %w", dir, errors.Join(err, r.abandon()))
	}
	return l, nil
}

// run performs the steps of recovery, each of which is in a recover_*.go file. create.go has the
// two shortcuts for logs without records.
func (r *recovery) run() error {
	// Load the recovery state, the leader epochs and the list of segments.
	if err := r.load(); err != nil {
		return err
	}
	if r.untouched {
		return r.openUntouched()
	}
	// Replay the commit journal into the segments. This precedes the scan, so that a corrupt segment
	// does not cause the loss of journaled data.
	if err := r.replayJournal(); err != nil {
		return err
	}
	empty, err := r.isEmpty()
	if err != nil {
		return err
	}
	if empty {
		if err := r.checkUnused(); err != nil && !r.hasState {
			return err
		}
		return r.create()
	}
	// Validate every batch from the recovery point on, and truncate a torn tail.
	if err := r.scan(); err != nil {
		return err
	}
	// Make sure that no leader epoch starts beyond the recovered end.
	if err := r.recoverEpochs(); err != nil {
		return err
	}
	// Make the result durable, and only then publish it.
	return r.finish()
}

// recovery is the state of one Open or Replay call. It has exclusive access to the log, so it takes
// no locks of its own.
//
// Recovery cannot assume that the data it reads is durable. If the previous process was killed, its
// unsynced writes are visible in the page cache, and a later power failure can still undo them.
// Each step therefore syncs the state that it relies on before it deletes or publishes anything.
type recovery struct {
	l        *Log
	segments []*segment

	state    recoveryState
	hasState bool // the recovery-point file has an intact slot
	// stateCorrupt means that the recovery-point file has data but no intact slot. A crash can cause
	// this only before the log's first append.
	stateCorrupt bool
	// fresh means that there is neither a recovery state nor a segment. The log is new, and journal
	// entries with its name belong to a deleted log.
	fresh bool
	// untouched means that the directory has no log files, because nothing was ever appended.
	untouched  bool
	hasEntries bool   // the commit journal is known to have entries of this log
	unreplayed string // the path of the file with saved journal entries, if there is one
	// orphanMaps has the paths of the extent maps without a segment. They cannot be rebuilt, so they
	// stay until the log has proved complete without them.
	orphanMaps []string
	// unreplayedBad means that the unreplayed file is corrupt or unreadable.
	unreplayedBad bool
	// confirmed is the journal sequence up to which all directly written data is known to have been
	// durable.
	confirmed journal.Sequence

	epochs        epochs
	hasEpochsFile bool
	epochsKnown   bool // whether the epochs file was intact
	newEpochs     bool // whether the epochs file must be rewritten

	next    Offset // the offset that must come next in the scan
	changed bool   // whether files were truncated, removed or rewritten
	// redo maps a segment's base offset to the position from which makeDurable rewrites it.
	redo map[Offset]int64
}

// abandon closes the files that recovery has opened.
func (r *recovery) abandon() error {
	for _, s := range r.segments {
		s.release()
	}
	if r.l.flushing.file == nil {
		return nil
	}
	return r.l.flushing.file.close()
}

// noStateError explains why there is no recovery state.
func (r *recovery) noStateError() error {
	if r.stateCorrupt {
		return errors.New("all slots of the recovery-point file are corrupt")
	}
	return errors.New("the recovery-point file is missing")
}

// syncStateBeforeDelete makes the recovery state durable before recovery deletes data because of
// it, that is, below a raised start offset or above a lowered flushed end. The state may exist only
// in the page cache, if the previous process died before the sync or the sync failed. A power
// failure would then restore an older state that requires the deleted data.
func (r *recovery) syncStateBeforeDelete() error {
	file := r.l.flushing.file
	if !r.hasState || r.state == file.synced {
		return nil
	}
	if err := file.write(r.state, true); err != nil {
		return err
	}
	r.state = file.state
	return nil
}
