package log

import (
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
)

// This file has the operations with which a follower replicates another log. A gap is a range of
// offsets that compaction has removed. The recovery state is the content of the recovery-point
// file: the start offset, the flushed end (below which all records are durable), and the recovery
// point at which Open starts to scan.

// AppendAsFollower appends batches replicated from another log, keeps their offsets and epochs, and
// returns the new end offset. It does not modify p. The batches must be contiguous and start at the
// log's end. Offsets may be missing only below gapsBelow, which is the source log's GapsBelow.
//
// The batches have crossed the network, so their CRCs are checked. After ErrBadBatch nothing was
// written. After ErrNoSpace a prefix of the batches may have been appended. The call must not run
// concurrently with another append.
func (l *Log) AppendAsFollower(p []byte, gapsBelow Offset) (end Offset, err error) {
	if end, err = checkReplicated(p, l.End(), gapsBelow); err != nil {
		return noOffset, fmt.Errorf("append to log %s: %w", l.dir, err)
	}
	if l.End() < gapsBelow {
		if err := l.allowGaps(min(gapsBelow, end)); err != nil {
			return noOffset, err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if batch.Batch(p).LeaderEpoch() < l.epochs.Load().last() {
		// A crash or a full disk can record the epoch of a batch that follows a gap, and lose the batch.
		// The current source has older batches within that gap, so drop the empty epoch.
		if err := l.truncateEpochsLocked(l.End()); err != nil {
			return noOffset, err
		}
	}
	for len(p) > 0 {
		b := batch.Batch(p[:batch.Batch(p).Length()])
		// Decide for each batch, so that segments roll at the same offsets as in the source log.
		if err := l.prepareAppendLocked(l.summaryUpTo(b), len(b), b.LeaderEpoch()); err != nil {
			return noOffset, err
		}
		var n int
		n, end = l.nextWriteLocked(p)
		if err := l.writeLocked(p[:n], end); err != nil {
			return noOffset, err
		}
		p = p[n:]
	}
	return end, nil
}

// summaryUpTo describes an append that ends with the replicated batch b.
func (l *Log) summaryUpTo(b batch.Batch) appendSummary {
	return appendSummary{offsets: int64(b.LastOffset() + 1 - l.End()), maxTime: b.MaxTimestamp()}
}

// nextWriteLocked returns the length and the end offset of the batches at the start of p that share
// one write. In an unbuffered log each write is a system call, so it takes all batches that need no
// new epoch or segment. A segment's first batch is written alone, because it sets the segment's
// age.
func (l *Log) nextWriteLocked(p []byte) (n int, end Offset) {
	first := batch.Batch(p)
	n, end = first.Length(), first.LastOffset()+1
	for n < len(p) && l.o.Buffers == nil && l.set.Load().active().size.Load() > 0 {
		b := batch.Batch(p[n:])
		if b.LeaderEpoch() != first.LeaderEpoch() || l.mustRollLocked(l.summaryUpTo(b), n+b.Length()) {
			break
		}
		n, end = n+b.Length(), b.LastOffset()+1
	}
	return n, end
}

// checkReplicated verifies that p holds intact batches that may follow offset next, and returns
// their end offset.
func checkReplicated(p []byte, next, gapsBelow Offset) (Offset, error) {
	if len(p) == 0 {
		return noOffset, fmt.Errorf("%w: no bytes", ErrBadBatch)
	}
	for len(p) > 0 {
		b, rest, err := batch.Next(p)
		if err == nil {
			err = batch.CheckStored(b)
		}
		if err != nil {
			return noOffset, fmt.Errorf("%w: at offset %d: %w", ErrBadBatch, next, err)
		}
		base := b.BaseOffset()
		if base < next || base > next && base >= gapsBelow || b.LastOffset()-next >= math.MaxInt32 {
			return noOffset, fmt.Errorf("%w: offsets %d to %d cannot follow end offset %d", ErrBadBatch,
				base, b.LastOffset(), next)
		}
		next, p = b.LastOffset()+1, rest
	}
	return next, nil
}

// allowGaps durably records that offsets may be missing below the given offset. It must run before
// such a gap is written.
func (l *Log) allowGaps(below Offset) error {
	l.swapping.Lock()
	defer l.swapping.Unlock()
	if err := l.makeFiles(); err != nil {
		return err
	}
	state := l.swapping.state
	state.gapsBelow = max(state.gapsBelow, below)
	if err := l.storeCompactionLocked(state); err != nil {
		return err
	}
	l.set.Load().active().gapsBelow.Store(int64(state.gapsBelow))
	return nil
}

// makeFiles durably creates the log's files if they do not exist yet.
func (l *Log) makeFiles() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	// Entering the current leader epoch again has no effect other than creating the files.
	return l.enterEpochLocked(l.LastEpoch())
}

// Rewrites returns how often compaction has replaced segments since Open. If two calls return the
// same number, no compaction changed the data that was read between them.
func (l *Log) Rewrites() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.rewrites
}

// Reset durably removes all records and epochs and restarts the log at offset start, which may be
// above or below the current end. A follower uses it before it replicates a log that begins at
// start.
//
// After a crash the log is either unchanged or empty. An empty log begins at start, or at the old
// end offset plus one. Reset must not run concurrently with an append.
func (l *Log) Reset(start Offset) error {
	l.swapping.Lock()
	defer l.swapping.Unlock()
	l.committing.Lock()
	defer l.committing.Unlock()
	l.lockFlushing()
	defer l.flushing.Unlock()
	if start < 0 {
		return l.outOfRange(start)
	}
	if l.Size() > 0 || l.End() != start {
		// After a crash, Open would treat a new segment within the old offset range as corruption. To
		// reach a lower offset, first empty the log at an offset above its end.
		if err := l.restartAtLocked(max(start, l.End()+1)); err != nil {
			return err
		}
	}
	if err := l.truncateEpochs(0); err != nil {
		return err
	}
	if err := l.storeCompactionLocked(compactionState{}); err != nil || l.End() == start {
		return err
	}
	return l.restartAtLocked(start)
}

// restartAtLocked replaces all segments with an empty segment at start. start must be above the
// log's end, unless the log is empty. The caller holds l.swapping, l.committing and l.flushing.
//
// The change takes effect when the new recovery state is durable. After an earlier crash, Open
// removes the new segment, because it follows a hole or is below the start offset. After a later
// crash, Open removes the old segments by the same rules.
func (l *Log) restartAtLocked(start Offset) error {
	if err := l.makeFiles(); err != nil {
		return err
	}
	if _, err := l.flushLocked(flushOptions{}); err != nil {
		return err
	}
	dir, err := openSwapDir(l.o.FS, l.dir)
	if err != nil {
		return l.handleError(err)
	}
	defer dir.close()
	next := newSegment(l.o.FS, l.dir, start)
	next.maxKnown.Store(true)
	if _, err := next.file(); err != nil {
		return l.handleError(err)
	}
	at := recoveryPoint{offset: start, segment: start, maxTime: noTime, firstTime: noTime}
	state := l.flushing.file.state
	state.start, state.flushed, state.recovery, state.journalFrom = start, start, at, l.journalEnd()
	// From here on every error is fatal, because further appends could overlap the new segment file.
	if err = dir.sync(); err == nil {
		err = l.replaceStateLocked(state)
	}
	if err != nil {
		next.release()
		return l.fail(err)
	}
	if err = l.removeSegments(l.replaceSegmentsLocked(next, at)); err == nil {
		err = dir.sync() // otherwise a power failure could restore the old segments
	}
	if err != nil {
		return l.fail(err)
	}
	return nil
}

// replaceSegmentsLocked makes the empty segment s the only segment, and returns the previous
// segments. The caller holds l.swapping, l.committing and l.flushing.
func (l *Log) replaceSegmentsLocked(s *segment, at recoveryPoint) (old []*segment) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.truncations.Add(1)
	defer l.truncations.Add(1)
	old = l.set.Swap(&segmentSet{list: []*segment{s}}).list
	l.end.Store(int64(at.offset))
	l.flushed.Store(int64(at.offset))
	l.mu.sealedAt, l.mu.syncedTo, l.committing.at = at, at.position(), at.position()
	l.mu.dirty = nil
	l.dropRunsLocked()
	return old
}
