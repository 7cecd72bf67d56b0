package log

import (
	"fmt"
	"math"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/background"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// These are the suffixes of a segment's three files.
const (
	logSuffix   = ".log"
	indexSuffix = ".index"
	timesSuffix = ".timeindex"

	baseDigits = 20 // digits of the base offset in a file name, as in Kafka
)

// segment is one file of batches with its offset index and time index. Only the last segment of a
// log is active; the others are sealed and receive no appends.
//
// In a buffered log, the newest bytes may exist only in memory chunks, so reads go through readAt.
// A segment is reference counted. A reader that has pinned it with acquire can keep using its open
// file after retention or compaction has deleted the file.
type segment struct {
	fs   vfs.FS
	path string // path of the .log file
	base Offset // first offset

	// gapsBelow is the offset below which compaction may have left gaps between batches. It is set
	// before readers can see such a gap.
	gapsBelow atomic.Int64

	refs atomic.Int32 // 1 for the log and 1 for each reader; at 0 the file is closed
	size atomic.Int64 // bytes of whole batches; stored under Log.mu
	end  atomic.Int64 // first offset after a sealed segment; noOffset while it is active

	maxTime  atomic.Int64 // greatest timestamp, or noTime; stored under Log.mu while active
	maxKnown atomic.Bool  // whether maxTime has been computed

	index *table // base offset of a batch -> its position
	times *table // greatest timestamp before a batch -> its offset minus base

	// extents lists the ranges that are in shared files. It is nil if there never were any, and is
	// stored under Log.mu.
	extents atomic.Pointer[shared.Map]
	// limiter makes the reads of consumers take turns at the disk, through gate. It may be nil.
	limiter atomic.Pointer[background.Limiter]
	gate    background.Gate

	hint      atomic.Pointer[boundary] // where the last read ended; checked before use
	chunkList atomic.Pointer[[]*chunk] // bytes in memory, by position; nil if there are none
	ahead     atomic.Pointer[Buffers]  // holds the segment's windows; nil if it never had any
	// readAheadTo is the highest position at which a window has ended. It is stored under Buffers.mu.
	readAheadTo atomic.Int64

	repair lockorder.Mutex[lockorder.SegmentRepair] // serializes index rebuilds

	// open holds the segment file. The file is opened on demand and closed when idle, so that
	// thousands of old segments need no file descriptors. See Log.CloseUnused.
	open struct {
		lockorder.Mutex[lockorder.Files]
		file    vfs.LogFile
		used    bool // used since the last Log.CloseUnused
		removed bool // the file is deleted; opening it would create an empty file
		closed  bool // the log is closed, and its directory may have been deleted
	}

	// tail is the append state, guarded by Log.mu. Except for dirty, it is meaningful only while the
	// segment is active.
	tail struct {
		firstTime UnixMs // greatest timestamp of the first batch, or noTime
		indexed   int64  // position of the newest index entry
		dirty     bool   // the segment is in Log.mu.dirty
		zeroTail  bool   // the file has zeros after its last batch
		chunk     *chunk // receives the next append; nil if a new chunk is needed
		reserved  int64  // position up to which disk space is preallocated
		step      int64  // size of the last preallocation
		sharedTo  int64  // end of the last append that went to a shared file, or 0
	}
}

// boundary is a batch boundary in a segment: an offset and its byte position.
type boundary struct {
	offset Offset
	pos    int64
}

const (
	noOffset Offset = batch.NoOffset
	noTime   UnixMs = batch.NoTimestamp
)

// segmentPath returns the path of a segment's log file.
func segmentPath(fs vfs.FS, dir string, base Offset) string {
	return fs.PathJoin(dir, fmt.Sprintf("%0*d%s", baseDigits, base, logSuffix))
}

// newSegment returns a segment with one reference. It neither opens nor creates any file.
func newSegment(fs vfs.FS, dir string, base Offset) *segment {
	path := segmentPath(fs, dir, base)
	stem := path[:len(path)-len(logSuffix)]
	s := &segment{fs: fs, path: path, base: base}
	s.index = newTable(fs, stem+indexSuffix, offsetTable, base)
	s.times = newTable(fs, stem+timesSuffix, timeTable, base)
	s.refs.Store(1)
	s.end.Store(int64(noOffset))
	s.maxTime.Store(int64(noTime))
	s.tail.firstTime = noTime
	return s
}

// acquire pins the segment. It returns false if the last reference has already been released.
func (s *segment) acquire() bool { return addReference(&s.refs) }

// release drops a reference. The last release frees the chunks and closes the file, which frees the
// disk space of a deleted segment.
func (s *segment) release() {
	if s.refs.Add(-1) > 0 {
		return
	}
	s.dropChunks()
	s.dropWindows(0, math.MaxInt64)
	s.extents.Load().Release()
	s.open.Lock()
	defer s.open.Unlock()
	if s.open.file != nil {
		// The error can be ignored, because durability depends only on earlier syncs.
		_ = s.open.file.Close()
		s.open.file = nil
	}
}

// file returns the segment file, and opens or creates it if necessary. The caller holds a
// reference.
func (s *segment) file() (vfs.LogFile, error) {
	s.open.Lock()
	defer s.open.Unlock()
	if s.open.file == nil {
		switch { // OpenLog would recreate a deleted file
		case s.open.removed:
			return nil, errRemoved(s.path)
		case s.open.closed:
			return nil, fmt.Errorf("open segment %s: %w", s.path, ErrClosed)
		}
		f, err := s.fs.OpenLog(s.path)
		if err != nil {
			return nil, fmt.Errorf("open segment %s: %w", s.path, err)
		}
		s.open.file = f
	}
	s.open.used = true
	return s.open.file, nil
}

// corrupt returns a CorruptError for position pos of the segment file.
func (s *segment) corrupt(pos int64, err error) error {
	return &CorruptError{File: s.path, Position: pos, Err: s.extents.Load().Explain(pos, err)}
}

// mayHaveGaps reports whether compaction may have left gaps or empty batches in the segment.
func (s *segment) mayHaveGaps() bool { return int64(s.base) < s.gapsBelow.Load() }

// checkNext verifies that b may follow a batch that ends at offset want. b must start at want. In a
// compacted range it may start later, but must stay within the segment, because compaction
// preserves a segment's end offset.
func (s *segment) checkNext(b batch.Batch, want Offset) error {
	base, end := b.BaseOffset(), Offset(s.end.Load())
	switch {
	case base == want:
		return nil
	case base < want || int64(base) >= s.gapsBelow.Load():
		return fmt.Errorf("%w: base offset is %d, expected %d", batch.ErrCorrupt, base, want)
	case end != noOffset && b.LastOffset() >= end:
		return fmt.Errorf("%w: offsets %d to %d reach beyond the segment, which ends at %d",
			batch.ErrCorrupt, base, b.LastOffset(), end)
	}
	return nil
}

// close releases the log's reference when the log is closed. A reader that has pinned the segment
// can keep using an open file, but cannot reopen it.
func (s *segment) close() {
	s.open.Lock()
	s.open.closed = true
	s.open.Unlock()
	s.release()
}

// removeFiles deletes the segment's files. Readers that have the segment pinned and open can
// continue.
func (s *segment) removeFiles() error {
	s.open.Lock()
	s.open.removed = true
	s.open.Unlock()
	s.index.removed.Store(true)
	s.times.removed.Store(true)
	s.extents.Load().Retire()
	// Remove the .log file last. As long as it exists, recovery finds the segment and removes all
	// its files.
	for _, path := range s.paths() {
		if err := s.fs.Remove(path); err != nil && !isNotExist(err) {
			return fmt.Errorf("remove %s: %w", path, err)
		}
	}
	return nil
}

// paths returns the paths of the segment's files. The .log file is the last.
func (s *segment) paths() []string {
	if s.extents.Load() == nil {
		return []string{s.index.path, s.times.path, s.path}
	}
	return []string{s.index.path, s.times.path, s.mapPath(), s.path}
}

// errRemoved returns the error for reading a file that retention or a truncation has deleted.
func errRemoved(path string) error {
	return fmt.Errorf("%s has been deleted: %w", path, ErrOffsetOutOfRange)
}

// observeLocked updates the segment's timestamps for the batch at pos, and adds index entries every
// intervalBytes. It runs before size includes the batch. The caller holds Log.mu or has exclusive
// access to the segment.
func (s *segment) observeLocked(h batch.Batch, pos, intervalBytes int64) error {
	if pos == 0 {
		s.tail.firstTime = max(h.MaxTimestamp(), noTime)
	}
	if pos-s.tail.indexed >= intervalBytes {
		if err := s.addEntriesLocked(h.BaseOffset(), pos); err != nil {
			return err
		}
	}
	if t := h.MaxTimestamp(); t > UnixMs(s.maxTime.Load()) {
		s.maxTime.Store(int64(t))
	}
	return nil
}

// addEntriesLocked adds a batch boundary to both indexes. The time index gets an entry even if the
// greatest timestamp has not increased, because a lookup scans the headers between two entries.
func (s *segment) addEntriesLocked(base Offset, pos int64) error {
	if err := s.index.add(entry{key: int64(base), value: uint32(pos)}); err != nil {
		return err
	}
	s.tail.indexed = pos
	return s.times.add(entry{key: s.maxTime.Load(), value: uint32(base - s.base)})
}

// sealLocked seals the segment at offset end. It adds a final time index entry for that offset,
// which later proves that the index is complete.
func (s *segment) sealLocked(end Offset) error {
	err := s.times.add(entry{key: s.maxTime.Load(), value: uint32(end - s.base)})
	if err != nil {
		return err
	}
	s.maxKnown.Store(true)
	s.end.Store(int64(end))
	return nil
}
