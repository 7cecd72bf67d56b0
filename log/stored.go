package log

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/background"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// Stored gives access to a log's segment files for scrubbing and repair. It works on an open log
// and on a log that could not be opened. Its reads bypass the page cache and the log's chunks, so
// they return the bytes that are really on disk.
type Stored struct {
	fs  vfs.FS
	dir string
	l   *Log // nil if the log is not open
}

// Stored returns the on-disk view of the log. Its operations return ErrClosed once the log is
// closed.
func (l *Log) Stored() Stored { return Stored{l.o.FS, l.dir, l} }

// StoredIn returns the on-disk view of a log that is not open.
func StoredIn(fs vfs.FS, dir string) Stored { return Stored{fs: fs, dir: dir} }

// Dir returns the log's directory.
func (s Stored) Dir() string { return s.dir }

// Holds reports whether path is in the log's directory. base is the base offset if path is a
// segment file, and -1 otherwise.
func (s Stored) Holds(path string) (base Offset, ok bool) {
	if base, ok = parseSegmentName(s.fs.PathBase(path)); !ok {
		base = noOffset
	}
	return base, s.fs.PathDir(path) == s.dir
}

// storedSegment is the durable part of one segment file.
type storedSegment struct {
	*segment
	from Offset // first requested offset
	end  Offset // offset after the last durable batch
	size int64  // size of the durable batches, or of the file if hasTail is set
	// hasTail means that other bytes may follow the last durable batch.
	hasTail bool
	// epochs are complete for the offsets below epochsEnd.
	epochs    epochs
	epochsEnd Offset

	hasIndex  bool
	disk      *vfs.Uncached
	limiter   *background.Limiter // nil except in a scrub
	window    []byte              // bytes of the file from windowPos on
	windowPos int64
}

// withSegment calls fn with the segment that contains from, or the start offset if that is higher.
// No segment is truncated, replaced or removed during the call. It returns io.EOF if the segment
// files have no durable data at that offset.
func (s Stored) withSegment(from Offset, fn func(t *storedSegment) error) (err error) {
	find := s.findInDir
	if s.l != nil {
		s.l.swapping.Lock()
		defer s.l.swapping.Unlock()
		find = s.l.findStored
	}
	t, err := find(from)
	if err != nil {
		return err
	}
	t.disk, err = vfs.OpenUncached(s.fs, t.path)
	if err == nil {
		defer t.disk.Close()
		err = fn(t)
	} else if isNotExist(err) {
		err = t.corrupt(0, errors.New("the segment is missing"))
	} else {
		err = wrapReadError(err)
	}
	if err != nil && s.l != nil && errors.Is(s.l.writable(), ErrClosed) {
		return ErrClosed // The log's files may have been deleted.
	}
	return err
}

// findStored finds the segment for withSegment in an open log. The caller holds l.swapping.
func (l *Log) findStored(from Offset) (*storedSegment, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.closed {
		return nil, ErrClosed
	}
	from, synced, set := max(from, l.Start()), l.mu.syncedTo, l.set.Load()
	if from >= synced.offset {
		return nil, io.EOF
	}
	t := &storedSegment{
		segment: set.list[set.find(from)], from: from, end: synced.offset, size: synced.pos,
		epochs: *l.epochs.Load(), epochsEnd: math.MaxInt64, hasIndex: true,
	}
	if t.base < synced.segment {
		t.end, t.size = Offset(t.segment.end.Load()), t.segment.size.Load()
	}
	return t, nil
}

// findInDir finds the segment for withSegment in a log that is not open.
func (s Stored) findInDir(from Offset) (*storedSegment, error) {
	names, err := s.fs.List(s.dir)
	if isNotExist(err) {
		return nil, io.EOF
	} else if err != nil {
		return nil, wrapReadError(err)
	}
	slots, err := s.fs.ReadFile(s.fs.PathJoin(s.dir, recoveryPointName))
	if err != nil && !isNotExist(err) {
		return nil, wrapReadError(err)
	}
	_, state, _ := readSlots(slots) // Without a recovery state, nothing is known to be durable.
	t := &storedSegment{from: max(from, state.start), end: state.flushed, hasTail: true}
	base := noOffset
	for _, name := range names {
		switch b, ok := parseSegmentName(name); {
		case ok && b <= t.from:
			base = max(base, b)
		case ok && b < t.end:
			t.end, t.hasTail = b, false
		}
	}
	if t.from >= t.end || base == noOffset {
		return nil, io.EOF
	}
	t.segment = newSegment(s.fs, s.dir, base)
	if slices.Contains(names, s.fs.PathBase(t.mapPath())) {
		t.ensureExtents(nil)
	}
	compacted, _, err := loadCompaction(s.fs, s.dir)
	if err != nil {
		return nil, err
	}
	t.gapsBelow.Store(int64(compacted.gapsBelow))
	// The file may lack the epochs from the recovery point on; see Options.EpochsWithBatches.
	t.epochs, _, err = loadEpochs(s.fs, s.dir)
	if err != nil {
		return nil, err
	}
	info, err := s.fs.Stat(t.path)
	if err != nil {
		return nil, wrapReadError(err)
	}
	t.epochsEnd, t.size = state.recovery.offset, info.Size()
	return t, nil
}

// read returns n bytes at a position.
func (t *storedSegment) read(pos, n int64) (p []byte, err error) {
	if pos < t.windowPos || pos+n > t.windowPos+int64(len(t.window)) {
		t.windowPos = pos
		t.window, err = t.readDisk(pos, max(n, min(scanBlockBytes, t.size-pos)))
		if err != nil {
			t.window, err = t.readDisk(pos, n) // The bad sector may be in the read-ahead only.
		}
		if err != nil {
			return nil, &readError{fmt.Errorf("read segment %s at byte %d: %w", t.path, pos, err)}
		}
		if int64(len(t.window)) < n {
			return nil, fmt.Errorf("%w: the file ends at byte %d", batch.ErrShort,
				pos+int64(len(t.window)))
		}
	}
	return t.window[pos-t.windowPos:][:n:n], nil
}

// readDisk returns n bytes at a position, or fewer if the file ends.
func (t *storedSegment) readDisk(pos, n int64) ([]byte, error) {
	p, length := make([]byte, n), 0
	err := t.limiter.Do(int(n), func(from, to int) error {
		got, err := t.extents.Load().ReadAt(t.disk, p[from:to], pos+int64(from), shared.Uncached)
		length += got
		return err
	})
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return p[:length], err
}

// batchAt reads and validates the batch at boundary at.
func (t *storedSegment) batchAt(at boundary) (batch.Batch, error) {
	b, err := t.read(at.pos, batch.HeaderBytes)
	if err == nil {
		err = checkHeader(t.segment, b, at, t.size)
	}
	if err == nil {
		b, err = t.read(at.pos, int64(batch.Batch(b).Length()))
	}
	if err == nil {
		err = t.check(b, at)
	}
	if err == nil && t.contradictsEpochs(b) {
		err = wrongEpoch(b)
	}
	if err != nil {
		return nil, scanError(t.segment, at.pos, err)
	}
	return b, nil
}

// check verifies that b is intact, and that its offsets and length fit at boundary at.
func (t *storedSegment) check(b batch.Batch, at boundary) error {
	if err := checkBatch(t.segment, b, at.offset); err != nil {
		return err
	}
	if b.LastOffset() >= t.end || at.pos+int64(len(b)) > t.size {
		return fmt.Errorf("%w: the batch of offset %d reaches beyond the segment", batch.ErrCorrupt,
			b.BaseOffset())
	}
	return nil
}

// epochOf returns the leader epoch that a batch must have. No CRC covers that field.
func (t *storedSegment) epochOf(b batch.Batch) (_ LeaderEpoch, isKnown bool) {
	epoch, isKnown := t.epochs.at(b.BaseOffset())
	return epoch, isKnown && b.BaseOffset() < t.epochsEnd
}

func (t *storedSegment) contradictsEpochs(b batch.Batch) bool {
	epoch, isKnown := t.epochOf(b)
	return isKnown && epoch != b.LeaderEpoch()
}

// seek returns a batch boundary at or before t.from. It uses an index entry only if the entry
// points to an intact batch.
func (t *storedSegment) seek() boundary {
	if t.hasIndex {
		_, e, err := t.index.search(func(e entry) bool { return e.key >= int64(t.from) })
		if at := (boundary{Offset(e.key), int64(e.value)}); err == nil && at.pos > 0 {
			if b, err := t.batchAt(at); err == nil && b.BaseOffset() == at.offset {
				return at
			}
		}
	}
	return boundary{offset: t.base}
}

// walk calls fn for each batch from t.from on, until fn returns false. It returns the boundary at
// which it stopped. On error, that is the start of the corrupt or unreadable batch.
func (t *storedSegment) walk(fn func(b batch.Batch) bool) (boundary, error) {
	at := t.seek()
	for more := true; more && at.offset < t.end; {
		b, err := t.batchAt(at)
		if err != nil {
			return at, err
		}
		at = boundaryAfter(b, at)
		more = at.offset <= t.from || fn(b)
	}
	return at, nil
}

// boundaryAfter returns the boundary after batch b, which starts at boundary at.
func boundaryAfter(b batch.Batch, at boundary) boundary {
	return boundary{offset: b.LastOffset() + 1, pos: at.pos + int64(len(b))}
}

// Scrubbed reports the progress of one Scrub call.
type Scrubbed struct {
	// Next is the offset after the verified batches. SegmentEnd is the end offset of their segment.
	Next, SegmentEnd Offset
	Bytes            int64
}

// Scrub checks the CRC, offsets and leader epoch of about bytesMax bytes of batches in one segment,
// starting at offset from. If the log is not open, it checks the rest of the segment, because there
// is no index to resume from. The error is io.EOF after the last durable batch, a CorruptError, or
// a transient error. The result is also set on error, and shows where the check stopped.
func (s Stored) Scrub(from Offset, bytesMax int64) (Scrubbed, error) {
	done := Scrubbed{Next: from, SegmentEnd: math.MaxInt64}
	err := s.withSegment(from, func(t *storedSegment) error {
		if s.l != nil {
			t.limiter = s.l.o.Buffers.limiter()
		}
		at, err := t.walk(func(b batch.Batch) bool {
			done.Bytes += int64(len(b))
			return done.Bytes < bytesMax || !t.hasIndex
		})
		done.Next, done.SegmentEnd = at.offset, t.end
		return err
	})
	return done, err
}

// Copy returns about bytesMax bytes of intact batches from one segment, starting at offset from,
// for another replica's Patch. On error it also returns the batches read so far.
func (s Stored) Copy(from Offset, bytesMax int) (batches []byte, err error) {
	if s.l != nil {
		if _, err := s.l.Flush(); err != nil {
			return nil, err
		}
	}
	err = s.withSegment(from, func(t *storedSegment) error {
		_, err := t.walk(func(b batch.Batch) bool {
			batches = append(batches, b...)
			return len(batches) < bytesMax
		})
		return err
	})
	return batches, err
}
