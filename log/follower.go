package log

import (
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
)

// AppendAsFollower writes batches that lie back to back in p as another log has them, with their
// offsets and epochs, and returns the new end. p is not changed. The first batch begins at the
// log's end, and each next one where the one before it ends; only below gapsBelow, which is the
// other log's GapsBelow, may offsets be missing.
//
// The batches have been under way, so their checksums are checked: with ErrBadBatch nothing was
// written. After ErrNoSpace the first few may be there. It must not run beside another append.
func (l *Log) AppendAsFollower(p []byte, gapsBelow Offset) (end Offset, err error) {
	if end, err = checkCopies(p, l.End(), gapsBelow); err != nil {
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
		// A crash or a full disk has left the epoch of a batch behind a gap, and not the batch. These
		// come from a log that has no gap there.
		if err := l.forgetEpochsLocked(l.End()); err != nil {
			return noOffset, err
		}
	}
	for len(p) > 0 {
		b := batch.Batch(p[:batch.Batch(p).Length()])
		end = b.LastOffset() + 1
		// One by one, so that segments end where the other log's do.
		s := span{offsets: int64(end - l.End()), maxTime: b.MaxTimestamp()}
		if err := l.prepareAppendLocked(s, len(b), b.LeaderEpoch()); err != nil {
			return noOffset, err
		}
		if err := l.writeLocked(b, end); err != nil {
			return noOffset, err
		}
		p = p[len(b):]
	}
	return end, nil
}

// checkCopies makes sure that p is intact batches that may follow an offset, and returns their end.
func checkCopies(p []byte, next, gapsBelow Offset) (Offset, error) {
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
			return noOffset, fmt.Errorf("%w: offsets %d to %d cannot follow the end %d", ErrBadBatch,
				base, b.LastOffset(), next)
		}
		next, p = b.LastOffset()+1, rest
	}
	return next, nil
}

// allowGaps makes it durable that offsets may be missing below an offset, before any is.
func (l *Log) allowGaps(below Offset) error {
	l.swapping.Lock()
	defer l.swapping.Unlock()
	if err := l.makeFiles(); err != nil {
		return err
	}
	state := l.swapping.state
	state.gapsBelow = max(state.gapsBelow, below)
	if err := l.storeCompactionOwned(state); err != nil {
		return err
	}
	l.set.Load().active().gapsBelow.Store(int64(state.gapsBelow))
	return nil
}

// makeFiles makes the files of a log that has none, durably.
func (l *Log) makeFiles() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	return l.enterEpochLocked(l.LastEpoch())
}

// Rewrites counts how often segments were replaced by compacted ones since Open. Reads between two
// calls that return the same number are all of one state of the log's compaction.
func (l *Log) Rewrites() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.rewrites
}

// Reset removes all records and epochs, durably, and lets the log begin at start, which may lie
// above its end or below it: a follower's log that is to be a copy of one that begins there.
//
// A crash leaves the log as it was, or empty. An empty one begins at start, or behind the old end.
// It must not run beside an append.
func (l *Log) Reset(start Offset) error {
	l.swapping.Lock()
	defer l.swapping.Unlock()
	l.committing.Lock()
	defer l.committing.Unlock()
	l.flushing.Lock()
	defer l.flushing.Unlock()
	if start < 0 {
		return l.outOfRange(start)
	}
	if l.Size() > 0 || l.End() != start {
		// A new segment among the old ones would be damage to the next Open. So the way down leads over
		// a log that is empty.
		if err := l.beginAtOwned(max(start, l.End()+1)); err != nil {
			return err
		}
	}
	if err := l.forgetEpochs(0); err != nil {
		return err
	}
	if err := l.storeCompactionOwned(compactionState{}); err != nil || l.End() == start {
		return err
	}
	return l.beginAtOwned(start)
}

// beginAtOwned puts an empty segment in the place of all others: one above the log's end, or
// anywhere if the log is empty. The note decides. Before it, Open takes the new segment for one
// behind a hole, or below the start, and removes it; after it, it does so with the old ones. The
// caller owns swapping, committing and flushing.
func (l *Log) beginAtOwned(start Offset) error {
	if err := l.makeFiles(); err != nil {
		return err
	}
	if _, err := l.flushOwned(flushOptions{}); err != nil {
		return err
	}
	dir, err := openSwapDir(l.o.FS, l.dir)
	if err != nil {
		return l.judge(err)
	}
	defer dir.close()
	next := newSegment(l.o.FS, l.dir, start)
	next.maxKnown.Store(true)
	if _, err := next.file(); err != nil {
		return l.judge(err)
	}
	at := point{offset: start, segment: start, maxTime: noTime, firstTime: noTime}
	state := l.flushing.note.state
	state.start, state.flushed, state.recovery, state.journalFrom = start, start, at, l.journalEnd()
	// From here on an error is final: appends would meet the new segment's file.
	if err = dir.sync(); err == nil {
		err = l.replaceNoteOwned(state)
	}
	if err != nil {
		next.release()
		return l.fail(err)
	}
	if err = l.removeSegments(l.replaceSegmentsOwned(next, at)); err == nil {
		err = dir.sync() // or a power cut would bring them back among new ones
	}
	if err != nil {
		return l.fail(err)
	}
	return nil
}

// replaceSegmentsOwned makes an empty segment the only one, and returns the others.
func (l *Log) replaceSegmentsOwned(s *segment, at point) (old []*segment) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.truncations.Add(1)
	defer l.truncations.Add(1)
	old = l.set.Swap(&segmentSet{list: []*segment{s}}).list
	l.end.Store(int64(at.offset))
	l.flushed.Store(int64(at.offset))
	l.mu.sealedAt, l.mu.drainedAt, l.committing.at = at, at.mark(), at.mark()
	l.mu.dirty = nil
	return old
}
