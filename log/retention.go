package log

import (
	"errors"
	"fmt"

	"go.uber.org/zap"
)

// RetentionPoint returns the offset below which the policy allows deletion, to be passed to
// AdvanceStart as the new log start offset. It deletes nothing itself. The result is the end of the
// longest prefix of deletable segments, none of which may extend beyond bound. The active segment
// is included only if all its records have expired, and AdvanceStart then rolls it.
//
// A segment expires when its greatest timestamp is older than p.Ms. A segment without timestamps
// has no known age and never expires.
func (l *Log) RetentionPoint(p RetentionPolicy, now UnixMs, bound Offset) Offset {
	set := l.set.Load()
	point, excess := l.Start(), set.sizeBytes()-p.Bytes
	expiring, shrinking := p.Ms >= 0, p.Bytes >= 0
	for i, s := range set.list {
		active := i == len(set.list)-1
		end := l.endOf(s)
		if end > bound || end == s.base || !s.acquire() {
			break
		}
		expiring = expiring && l.expired(s, p.Ms, now)
		s.release()
		shrinking = shrinking && !active && excess >= s.size.Load()
		if !expiring && !shrinking {
			break
		}
		excess -= s.size.Load()
		point = max(point, end)
	}
	return point
}

// HasSegmentBelow reports whether AdvanceStart to the given offset would delete any batches' files.
func (l *Log) HasSegmentBelow(to Offset) bool {
	first := l.set.Load().list[0]
	return first.size.Load() > 0 && l.Start() < to && l.endOf(first) <= to
}

// expired reports whether all records of a pinned segment are older than keepMs. It returns false
// if the timestamps cannot be read.
func (l *Log) expired(s *segment, keepMs int64, now UnixMs) bool {
	t, err := l.maxTimeOf(s)
	if errors.Is(err, errReplaced) { // the next retention check sees the compacted segment
		return false
	}
	if err != nil {
		l.o.Logger.Warn("cannot read the timestamps of a segment; retention by time keeps it",
			zap.String("segment", s.path), zap.Error(err))
		return false
	}
	return t >= 0 && now > t && int64(now-t) > keepMs
}

// AdvanceStart durably raises the log start offset to the given offset, and then deletes the
// segments that are entirely below it. If the offset is the log's end, the active segment is rolled
// first. An offset at or below the current start has no effect.
func (l *Log) AdvanceStart(to Offset) error {
	// Deleting files can be slow. The only lock held during the deletion is l.swapping, which commits
	// do not take.
	l.swapping.Lock()
	defer l.swapping.Unlock()
	removed, err := l.raiseStartLocked(to)
	if err != nil {
		return err
	}
	l.o.Inventory.Save() // An older recovery state would bring deleted records back.
	return l.removeSegments(removed)
}

// raiseStartLocked durably stores the new start offset. It removes the segments below it from the
// set and returns them. The caller holds l.swapping.
func (l *Log) raiseStartLocked(to Offset) ([]*segment, error) {
	l.committing.Lock()
	defer l.committing.Unlock()
	l.lockFlushing()
	defer l.flushing.Unlock()
	if to <= l.Start() {
		return nil, nil
	}
	if to > l.End() {
		return nil, l.outOfRange(to)
	}
	if to == l.End() {
		if err := l.Roll(); err != nil {
			return nil, err
		}
	}
	// The remaining segments and their directory entries must be durable before older segments are
	// deleted. Journaled data must be written back too, or a replay would recreate the deleted
	// segments.
	if to > l.FlushedEnd() || l.isDirDirty() || l.journaling() {
		if _, err := l.flushLocked(flushOptions{}); err != nil {
			return nil, err
		}
	}
	state := l.flushing.file.state
	state.start, state.journalFrom = to, l.journalEnd()
	set := l.set.Load()
	firstKept := set.find(to)
	if first := set.list[firstKept].base; state.recovery.segment < first {
		state.recovery = recoveryPoint{offset: first, segment: first, maxTime: noTime, firstTime: noTime}
	}
	if err := l.replaceStateLocked(state); err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.set.Store(l.set.Load().from(firstKept))
	l.keepForFrozenLocked(set.list[:firstKept])
	return set.list[:firstKept], nil
}

// isDirDirty reports whether a segment's directory entry still needs a sync.
func (l *Log) isDirDirty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.dirDirty
}

// removeSegments deletes the files of segments that are no longer in the set. If a crash interrupts
// it, the next Open removes the rest.
func (l *Log) removeSegments(segments []*segment) error {
	if len(segments) == 0 {
		return nil
	}
	var err error
	for _, s := range segments {
		if removeErr := s.removeFiles(); removeErr != nil && err == nil {
			err = fmt.Errorf("delete old segments of log %s: %w", l.dir, removeErr)
		}
		s.release()
	}
	l.o.Logger.Info("deleted segments below the log start offset", zap.String("dir", l.dir),
		zap.Int64("start", int64(l.Start())), zap.Int("segments", len(segments)), zap.Error(err))
	return err
}
