package log

import (
	"errors"
	"fmt"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// Log is the segmented log of one partition.
//
// Appends go to the active segment, either into memory chunks or through the page cache. They are
// readable at once, and become durable through Flush or a Committer. The offsets, the segment set
// and the epoch history are published through atomics, so readers do not wait for appends or syncs.
// Writers use separate locks for separate stages, so that appends continue during a sync and
// commits continue during a compaction. The package comment gives the lock order.
//
// All methods may be called from any goroutine. The Log serializes appends, but a caller that needs
// a particular order must use its own lock.
type Log struct {
	dir string  // constant after Open
	o   Options // constant after Open; the current segment limits are in mu

	// The atomic fields can be loaded without a lock.
	start      atomic.Int64                  // stored under flushing
	recovery   atomic.Pointer[recoveryPoint] // stored under flushing
	dirtyBytes atomic.Int64                  // memory of the chunks that await write-back
	// awaitedBytes is the size of the appends that wait for a shared file; stored under mu.
	awaitedBytes atomic.Int64
	lastBlock    atomic.Pointer[lastBlock] // stored under flushing; may be nil or outdated
	// lastBlockFails is set if the last append failed because the segment's last block was unreadable.
	lastBlockFails atomic.Bool
	flushed        atomic.Int64               // lowered only by Truncate and Reset
	cleanTo        atomic.Int64               // stored under swapping
	gapsBelow      atomic.Int64               // stored under swapping
	end            atomic.Int64               // stored under mu
	set            atomic.Pointer[segmentSet] // stored under mu
	epochs         atomic.Pointer[epochs]     // stored under mu

	// consumerAt is the offset that the most recent consumer will read next; see ReadRequest.Consumer.
	// It holds that offset plus one, so that zero means no consumer.
	consumerAt atomic.Int64

	// truncations is a sequence lock for readers. Truncate and Reset increment it before and after
	// they change readable bytes, so it is odd during the change.
	truncations atomic.Int64

	counters counters

	committing struct { // serializes journaled commits of this log
		lockorder.Mutex[lockorder.LogCommitting]
		at position // end of the last finished commit
	}

	compacting lockorder.Mutex[lockorder.LogCompacting] // serializes Compact and Rewrite

	// swapping is held while segments are replaced or removed, until their files are deleted: by a
	// compaction swap, AdvanceStart, Truncate and Reset. CheckpointTo holds it to exclude those.
	// Commits never wait for it.
	swapping struct {
		lockorder.Mutex[lockorder.LogSwapping]
		state  compactionState
		stored bool // the compaction file matches state
	}

	flushing struct { // serializes write-backs and writes of the recovery-point file
		lockorder.Mutex[lockorder.LogFlushing]
		file *recoveryFile
	}

	mu struct { // held briefly; spans a sync only in rare cases, such as a new epoch or Truncate
		lockorder.Mutex[lockorder.Log]
		segmentBytes int64
		segmentMs    int64
		jitterMs     int64         // see SetTopicPacing
		indexBytes   int64         // bytes of log between new index entries
		dirty        []*segment    // written since the last flush, oldest first
		dirDirty     bool          // the directory needs a sync
		sealedAt     recoveryPoint // log end when a chunk was last sealed
		sealedBytes  int64         // bytes appended between Open and sealedAt
		syncedTo     position      // the segment files are durable up to here
		journaled    journalUsage  // the log's entries in the commit journal
		inJournalTo  endPosition   // end of the last commit that was copied into the journal
		sharing      logSharing    // the appends on their way to shared files
		epochsDirty  bool          // the epochs file is stale; see Options.EpochsWithBatches
		rewrites     int64         // see Rewrites
		instance     string        // identifies this Open in Frozen.Generation; set on first use
		frozen       []*Frozen     // not released yet; their owner bounds their number
		detached     bool          // the log is closed and needs no journal entries
		failed       error         // the first fatal write or sync error
		closed       bool
	}
}

// journaling reports whether commits go through the journal. A log without Buffers writes through
// the page cache, and uses a journal only to replay the entries of a previous run.
func (l *Log) journaling() bool { return l.o.Journal != nil && l.o.Buffers != nil }

// Start returns the first offset that can be read.
func (l *Log) Start() Offset { return Offset(l.start.Load()) }

// End returns the log end offset, which the next record will get.
func (l *Log) End() Offset { return Offset(l.end.Load()) }

// FlushedEnd returns the first offset that a power failure could lose.
func (l *Log) FlushedEnd() Offset { return Offset(l.flushed.Load()) }

// RecoveryPoint returns the offset from which the next Open scans the log and calls OnRecover. An
// owner whose saved state, such as a producer snapshot, is older must read the missing range with
// Batches.
func (l *Log) RecoveryPoint() Offset { return l.recovery.Load().offset }

// TailBytes returns the number of bytes from the recovery point to the end, which Open would scan
// after a crash. The owner uses it to decide when to checkpoint.
func (l *Log) TailBytes() int64 {
	p, set := l.recovery.Load(), l.set.Load()
	sum := -p.pos
	for _, s := range set.list[max(0, set.find(p.segment)):] {
		sum += s.size.Load()
	}
	return max(0, sum) // the point and the set are not loaded atomically
}

// Size returns the total size of all batches in bytes.
func (l *Log) Size() int64 { return l.set.Load().sizeBytes() }

// Segments returns the number of segments; it is at least 1.
func (l *Log) Segments() int { return len(l.set.Load().list) }

// FirstSegment returns the base offset of the first segment.
func (l *Log) FirstSegment() Offset { return l.set.Load().list[0].base }

// SetTopicLimits sets the size and age at which a segment is rolled, from the next append on. A
// value that is not positive leaves that limit unchanged. The size is capped at SegmentBytesMax.
func (l *Log) SetTopicLimits(segmentBytes, segmentMs int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if segmentBytes > 0 {
		l.mu.segmentBytes = min(segmentBytes, SegmentBytesMax)
	}
	if segmentMs > 0 {
		l.mu.segmentMs = segmentMs
	}
}

// SetTopicPacing sets the maximum jitter that is subtracted from a segment's roll age, and the
// number of bytes between index entries. Both apply from the next append on. The interval is capped
// at Options.IndexIntervalBytes, because lookups treat a sparser index as corrupt.
func (l *Log) SetTopicPacing(jitterMs, indexIntervalBytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.jitterMs = max(jitterMs, 0)
	l.mu.indexBytes = min(max(indexIntervalBytes, 1), l.o.IndexIntervalBytes)
}

// Close flushes the log, moves the recovery point to the end, and closes the files, so that the
// next Open scans no batches. The owner must first save the state that it derives from the batches,
// because OnRecover will not see them again. If the log has failed, Close only closes the files and
// returns ErrFailed. A second Close returns ErrClosed.
func (l *Log) Close() error {
	err := l.Checkpoint()
	if errors.Is(err, ErrClosed) {
		return err
	}
	safe := err == nil
	if IsTransient(err) {
		// The indexes could not be written or read, so the next Open scans more. The journaled data must
		// still reach the segments, because a closed log gets no further write-back.
		_, flushErr := l.flush(flushOptions{syncState: true})
		safe = flushErr == nil
	}
	l.committing.Lock()
	defer l.committing.Unlock()
	l.lockFlushing()
	defer l.flushing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.closed {
		return ErrClosed
	}
	l.mu.closed = true
	l.dropRunsLocked()
	l.mu.detached = safe && !l.mu.journaled.needs(l.mu.journaled.newest)
	l.trimActiveLocked(err)
	for _, s := range l.set.Load().list {
		s.close()
	}
	l.dirtyBytes.Store(0) // releasing the segments also frees the chunks of a failed log
	return errors.Join(err, l.flushing.file.close())
}

// Forget marks a closed log as deleted, even if its files still exist. The journal then need not
// keep data that Close failed to write back, and no commit waits for that data.
func (l *Log) Forget() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.detached = l.mu.closed
}

// trimActiveLocked frees the active segment's preallocated space, unless the closing checkpoint
// failed with err. This is best effort, because recovery accepts trailing zeros.
func (l *Log) trimActiveLocked(err error) {
	s := l.set.Load().active()
	if err != nil || s.tail.reserved == 0 {
		return
	}
	f, err := s.file()
	if err == nil {
		err = f.Truncate(s.size.Load())
	}
	if err != nil {
		l.o.Logger.Warn("cannot free the preallocated space of a segment", zap.String("segment", s.path),
			zap.Error(err))
	}
}

// writableLocked returns an error if the log is closed or has failed.
func (l *Log) writableLocked() error {
	if l.mu.closed {
		return fmt.Errorf("log %s: %w", l.dir, ErrClosed)
	}
	if l.mu.failed != nil {
		return l.mu.failed
	}
	return nil
}

// fail marks the log as permanently failed, and returns the error that all later writes return.
func (l *Log) fail(err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failLocked(err)
}

func (l *Log) failLocked(err error) error {
	if l.mu.failed == nil {
		l.mu.failed = fmt.Errorf("%w: %w", ErrFailed, err)
		l.o.Logger.Error("log failed; rejecting writes until a restart",
			zap.String("dir", l.dir), zap.Error(err))
	}
	return l.mu.failed
}

// outOfRange returns the error for an offset that the log does not have.
func (l *Log) outOfRange(o Offset) error {
	return fmt.Errorf("offset %d in log %s, which has %d to %d: %w", o, l.dir, l.Start(), l.End(),
		ErrOffsetOutOfRange)
}
