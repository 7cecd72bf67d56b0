package log

import (
	"fmt"
	"hash/fnv"
	"math"

	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file appends batches and rolls segments. A buffered log (one with Options.Buffers) appends
// to memory chunks, which a later write-back makes durable in the segment file. An unbuffered log
// writes through the page cache. A shortage is a transient lack of disk space, file descriptors or
// kernel memory.

// appendSummary describes the batches of one append.
type appendSummary struct {
	offsets int64  // number of offsets that the batches occupy
	maxTime UnixMs // greatest timestamp
}

// summarize walks the batches in p. It trusts their content, which was validated on arrival. It
// still checks that every batch is complete, because a malformed append would stay in the log
// permanently.
func summarize(p []byte) (appendSummary, error) {
	s := appendSummary{maxTime: noTime}
	if len(p) == 0 {
		return s, fmt.Errorf("%w: no bytes", ErrBadBatch)
	}
	if len(p) > AppendBytesMax {
		return s, fmt.Errorf("append of %d bytes exceeds the limit of %d: %w", len(p), AppendBytesMax,
			ErrTooLarge)
	}
	for len(p) > 0 {
		b, rest, err := batch.Next(p)
		if err != nil {
			return s, fmt.Errorf("%w: %w", ErrBadBatch, err)
		}
		if b.Magic() != 2 || b.LastOffsetDelta() < 0 {
			return s, fmt.Errorf("%w: magic %d, last offset delta %d", ErrBadBatch, b.Magic(),
				b.LastOffsetDelta())
		}
		if invariant.Enabled {
			err := b.CheckCRC()
			invariant.Check(err == nil, "append of a batch with a bad CRC: %v", err)
		}
		s.offsets += int64(b.LastOffsetDelta()) + 1
		s.maxTime = max(s.maxTime, b.MaxTimestamp())
		p = rest
	}
	return s, nil
}

// stamp sets the base offset and the leader epoch of each batch in place. The CRC covers neither
// field.
func stamp(p []byte, next Offset, epoch LeaderEpoch) {
	for len(p) > 0 {
		b := batch.Batch(p[:batch.Batch(p).Length()])
		b.SetBaseOffset(next)
		b.SetLeaderEpoch(epoch)
		next = b.LastOffset() + 1
		p = p[len(b):]
	}
}

// Append adds the complete, valid batches in p to the log, and returns the offset of the first
// record and the new end offset. It writes the offsets and the epoch into p, and does not retain p.
// The records are readable immediately, and durable after a Flush or a commit.
//
// If the disk is full, Append returns ErrNoSpace and leaves the log unchanged. After any other
// write error, this append and all later appends return ErrFailed.
func (l *Log) Append(p []byte, epoch LeaderEpoch) (first, end Offset, err error) {
	s, err := summarize(p)
	if err != nil {
		return noOffset, noOffset, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.prepareAppendLocked(s, len(p), epoch); err != nil {
		return noOffset, noOffset, err
	}
	first = l.End()
	end = first + Offset(s.offsets)
	stamp(p, first, epoch)
	if err := l.writeLocked(p, end); err != nil {
		return noOffset, noOffset, err
	}
	return first, end, nil
}

// prepareAppendLocked checks that the log accepts writes, records a new leader epoch, and rolls the
// active segment if the append of n bytes requires it.
func (l *Log) prepareAppendLocked(s appendSummary, n int, epoch LeaderEpoch) error {
	if err := l.writableLocked(); err != nil {
		return err
	}
	if err := l.o.Buffers.shortageErr(); err != nil {
		return fmt.Errorf("append to log %s: %w", l.dir, err)
	}
	if err := l.enterEpochLocked(epoch); err != nil {
		return err
	}
	if l.mustRollLocked(s, n) {
		return l.rollLocked()
	}
	return nil
}

// mustRollLocked reports whether the next append must start a new segment. As in Kafka, the age of
// a segment is measured by record timestamps, so a restart does not change the decision.
func (l *Log) mustRollLocked(s appendSummary, n int) bool {
	active := l.set.Load().active()
	size := active.size.Load()
	if size == 0 {
		return false
	}
	if size+int64(n) > l.mu.segmentBytes {
		return true
	}
	if int64(l.End()-active.base)+s.offsets > math.MaxInt32 {
		return true // a time index entry holds the offset in 32 bits
	}
	first := active.tail.firstTime
	return first >= 0 && s.maxTime >= 0 &&
		int64(s.maxTime-first) >= l.mu.segmentMs-l.jitterLocked(active)
}

// jitterLocked returns the milliseconds to subtract from the age at which s is rolled. The value is
// a hash of the segment's path, so it is the same after a restart.
func (l *Log) jitterLocked(s *segment) int64 {
	limit := min(l.mu.jitterMs, l.mu.segmentMs)
	if limit == 0 {
		return 0
	}
	h := fnv.New64a()
	_, _ = h.Write([]byte(s.path)) // It cannot fail.
	return int64(h.Sum64() % uint64(limit))
}

// Roll seals the active segment and starts a new one. It does nothing if the active segment is
// empty.
func (l *Log) Roll() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	if l.set.Load().active().size.Load() == 0 {
		return nil
	}
	return l.rollLocked()
}

func (l *Log) rollLocked() error {
	set := l.set.Load()
	old := set.active()
	next := newSegment(l.o.FS, l.dir, l.End())
	// A follower that replicates a compacted log may append more batches with gaps, so the new
	// segment must allow them too.
	next.gapsBelow.Store(l.gapsBelow.Load())
	// Run the steps that can hit a full disk or the file descriptor limit first. A failed roll must
	// leave no new file: the next append may fit into the old segment, which would then overlap the
	// new one.
	if err := l.prepareRollLocked(old, next); err != nil {
		next.release()
		return l.handleErrorLocked(fmt.Errorf("roll to segment %s: %w", next.path, err))
	}
	if l.o.Buffers != nil {
		// Direct writes pad the file to a block boundary. The next write-back truncates it to its exact
		// length.
		old.tail.chunk = nil
		l.markDirtyLocked(old)
	}
	if err := old.sealLocked(l.End()); err != nil {
		return l.failLocked(err)
	}
	next.maxKnown.Store(true)
	l.set.Store(set.with(next))
	// A crash could keep the new segment's data and lose its directory entry. The next flush therefore
	// syncs the directory before it reports any of that data as durable.
	l.mu.dirDirty = true
	return nil
}

// prepareRollLocked creates the file of the next segment. In an unbuffered log it also trims the
// old segment, because no write-back will do so.
func (l *Log) prepareRollLocked(old, next *segment) error {
	if l.o.Buffers == nil {
		if err := l.trimZerosLocked(old); err != nil {
			return err
		}
	}
	f, err := next.file()
	if err != nil {
		return err
	}
	n, err := f.Size()
	if isRetryable(err) {
		// A concurrent directory sync may have made the file durable, so its removal needs a sync too.
		l.mu.dirDirty = true
		if removeErr := next.removeFiles(); removeErr != nil {
			return removeErr
		}
	}
	if err == nil && n != 0 {
		err = fmt.Errorf("the file already contains %d bytes", n)
	}
	return err
}

// trimZerosLocked removes the zeros that a crash or padding left after the last batch. The file of
// a sealed segment must end with its last batch.
func (l *Log) trimZerosLocked(s *segment) error {
	if !s.tail.zeroTail {
		return nil
	}
	f, err := s.file()
	if err != nil {
		return err
	}
	if err := f.Truncate(s.size.Load()); err != nil {
		return fmt.Errorf("truncate segment %s: %w", s.path, err)
	}
	s.tail.zeroTail = false
	l.markDirtyLocked(s)
	return nil
}

// writeLocked appends stamped batches to the active segment and makes them visible to readers.
func (l *Log) writeLocked(p []byte, end Offset) error {
	active := l.set.Load().active()
	put, isShared := l.writeThroughLocked, l.sharesAppendsLocked()
	if isShared {
		put = l.copyLocked
	} else if l.o.Buffers != nil {
		put = l.bufferLocked
	}
	if err := put(active, p); err != nil {
		return err
	}
	pos := active.size.Load()
	if isShared {
		l.awaitSharingLocked(active, int64(len(p)), end)
	}
	for rest := p; len(rest) > 0; {
		b := batch.Batch(rest[:batch.Batch(rest).Length()])
		if err := active.observeLocked(b, pos, l.mu.indexBytes); err != nil {
			return l.failLocked(err)
		}
		pos += int64(len(b))
		rest = rest[len(b):]
	}
	l.markDirtyLocked(active)
	l.counters.appendedBytes.Add(int64(len(p)))
	// Store the size first, so that a reader that sees the new end offset also finds the bytes.
	active.size.Store(pos)
	l.end.Store(int64(end))
	return nil
}

// writeThroughLocked appends p to the segment file through the page cache.
func (l *Log) writeThroughLocked(s *segment, p []byte) error {
	f, err := s.file()
	if err != nil {
		return l.handleErrorLocked(err)
	}
	if _, err := f.WriteAt(p, s.size.Load()); err != nil {
		return l.writeFailedLocked(s, err)
	}
	return nil
}

// writeFailedLocked handles a failed append. It undoes a partial write to a full disk. Any error
// other than a shortage is fatal.
func (l *Log) writeFailedLocked(s *segment, err error) error {
	err = fmt.Errorf("append to segment %s: %w", s.path, err)
	if vfs.IsOutOfFDs(err) {
		return l.handleErrorLocked(err) // nothing was written
	}
	if !vfs.IsNoSpace(err) {
		return l.failLocked(err)
	}
	f, openErr := s.file()
	if openErr != nil {
		return l.failLocked(openErr)
	}
	// The truncation needs no sync. A crash would leave an ordinary torn tail after the flushed end.
	if cutErr := f.Truncate(s.size.Load()); cutErr != nil {
		return l.failLocked(fmt.Errorf("truncate segment %s after the disk filled up: %w", s.path,
			cutErr))
	}
	s.tail.zeroTail = false
	l.markDirtyLocked(s)
	return fmt.Errorf("%w: %w", ErrNoSpace, err)
}

// markDirtyLocked adds s to the segments that the next flush syncs.
func (l *Log) markDirtyLocked(s *segment) {
	if s.tail.dirty {
		return
	}
	s.tail.dirty = true
	l.mu.dirty = append(l.mu.dirty, s)
}
