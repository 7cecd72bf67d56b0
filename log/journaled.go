package log

import "github.com/chronosdb/chronosdb/log/journal"

// This file tracks which commit journal entries a log still needs. The commit journal is the
// write-ahead log that all logs of a node share. A chunk is a memory buffer for appended bytes, and
// a write-back makes dirty chunks durable in their segment file. The recovery state is the content
// of the recovery-point file: the start offset, the flushed end (below which all records are
// durable), and the recovery point at which Open starts to scan.

// position identifies a batch boundary in a log by its offset and its location on disk.
type position struct {
	offset  Offset
	segment Offset // base offset of the segment
	pos     int64  // byte position in the segment
}

// position returns the position of the recovery point.
func (p recoveryPoint) position() position {
	return position{offset: p.offset, segment: p.segment, pos: p.pos}
}

// journalUsage tracks one log's entries in the commit journal, and determines which of them the
// journal must keep. An entry is needed until its bytes have been written back to the segment. The
// log's newest entry also establishes the flushed end, so it is needed until a synced recovery
// state records that end. Log.mu guards the struct.
type journalUsage struct {
	pending     []journalEntry   // entries that await write-back, in sequence order
	writtenBack journal.Sequence // newest entry that has been written back
	newest      journal.Sequence // newest entry, whose write may be in progress
	durable     journal.Sequence // newest entry that is durable in the journal
	covered     journal.Sequence // newest entry covered by a synced recovery state
}

// journalEntry is the sequence of a journal entry and the log offset at which its data ends.
type journalEntry struct {
	seq journal.Sequence
	end Offset
}

// add records an entry that is about to be written to the journal.
func (j *journalUsage) add(seq journal.Sequence, end Offset) {
	j.newest = seq
	j.pending = append(j.pending, journalEntry{seq: seq, end: end})
}

// markWrittenBack removes the pending entries that end at or below offset end.
func (j *journalUsage) markWrittenBack(end Offset) {
	n := 0
	for n < len(j.pending) && j.pending[n].end <= end {
		j.writtenBack = j.pending[n].seq
		n++
	}
	if n == len(j.pending) {
		j.pending = nil
		return
	}
	j.pending = j.pending[n:]
}

// markCovered records that a synced recovery state makes the entries below seq unnecessary.
func (j *journalUsage) markCovered(seq journal.Sequence) {
	if seq > j.covered+1 {
		j.covered = seq - 1
	}
	n := 0
	for n < len(j.pending) && j.pending[n].seq < seq {
		n++
	}
	j.pending = j.pending[n:]
}

// needs reports whether the journal must keep an entry with a sequence at or below upTo.
func (j *journalUsage) needs(upTo journal.Sequence) bool {
	return j.needsWriteBack(upTo) || j.needsStateSync(upTo)
}

// needsWriteBack reports whether an entry at or below upTo has not been written back.
func (j *journalUsage) needsWriteBack(upTo journal.Sequence) bool {
	return len(j.pending) > 0 && j.pending[0].seq <= upTo
}

// needsStateSync reports whether releasing the entries up to upTo would lose the log's flushed end,
// because neither a later durable entry nor a synced recovery state records it.
func (j *journalUsage) needsStateSync(upTo journal.Sequence) bool {
	if j.durable > upTo {
		return false
	}
	return j.durable > j.covered || (j.newest <= upTo && j.newest > j.covered)
}

// journalNeeds reports whether the log needs a journal entry at or below upTo. A cleanly closed log
// needs none.
func (l *Log) journalNeeds(upTo journal.Sequence) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.mu.detached && l.mu.journaled.needs(upTo)
}

// needsWriteBack reports whether a journal entry at or below upTo has not been written back.
func (l *Log) needsWriteBack(upTo journal.Sequence) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.journaled.needsWriteBack(upTo)
}

// beginWriteBack writes the dirty chunks that the goal requires, without syncing them. On success
// it returns with l.flushing held, and writeBack.finish unlocks it.
func (l *Log) beginWriteBack(goal writeBackGoal) (_ *writeBack, err error) {
	wb := &writeBack{log: l, upTo: goal.upTo, before: l.dirtyBytes.Load()}
	if goal.upTo > 0 && l.needsWriteBack(goal.upTo) {
		if err := l.spillInSteps(); err != nil {
			return nil, err
		}
	}
	l.flushing.Lock()
	isDone := false
	switch {
	case goal.maySpill:
		isDone, err = l.spillLocked()
		isDone = isDone || l.awaitedBytes.Load() > 0 // A write-back would write those bytes twice.
	case goal.upTo > 0: // finish may still have to sync the recovery state
		isDone = !l.needsWriteBack(goal.upTo)
	}
	if err == nil && !isDone {
		wb.work, err = l.beginFlushLocked(flushOptions{limiter: l.o.Buffers.limiter()})
	}
	if err != nil {
		l.flushing.Unlock()
		return nil, err
	}
	return wb, nil
}

// writeBack is a write-back of one log in progress.
type writeBack struct {
	log    *Log
	upTo   journal.Sequence
	work   *flushWork // nil if no data has to be synced
	before int64      // the log's dirty memory at the start
}

// finish syncs the written data and unlocks Log.flushing. It also syncs the recovery state if that
// is necessary to release the journal entries up to wb.upTo.
func (wb *writeBack) finish() error {
	l := wb.log
	defer l.flushing.Unlock()
	if wb.work != nil {
		if err := l.finishFlushLocked(wb.work, flushOptions{}); err != nil {
			return err
		}
	}
	l.mu.Lock()
	needsSync := wb.upTo > 0 && l.mu.journaled.needsStateSync(wb.upTo)
	l.mu.Unlock()
	if !needsSync {
		return nil
	}
	// The newest entry needs no write-back, but is still the only durable record of the flushed end.
	_, err := l.flushLocked(flushOptions{syncState: true})
	return err
}
