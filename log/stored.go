package log

import (
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// Stored is what the segment files of a log hold on the disk, whether the log is open or could not
// be opened. It is read past the page cache and past the log's own memory.
type Stored struct {
	fs  vfs.FS
	dir string
	l   *Log // nil if the log is not open
}

// Stored returns the files of the log. Their methods return ErrClosed once the log is closed.
func (l *Log) Stored() Stored { return Stored{l.o.FS, l.dir, l} }

// StoredIn returns the files of a log that is not open.
func StoredIn(fs vfs.FS, dir string) Stored { return Stored{fs: fs, dir: dir} }

// Dir returns the log's folder.
func (s Stored) Dir() string { return s.dir }

// Holds reports whether a file lies in the log's folder. base is its first offset if it is a
// segment, and else -1.
func (s Stored) Holds(path string) (base Offset, ok bool) {
	if base, ok = parseSegmentName(s.fs.PathBase(path)); !ok {
		base = noOffset
	}
	return base, s.fs.PathDir(path) == s.dir
}

// storedSegment is the durable part of one segment file.
type storedSegment struct {
	*segment
	from Offset // the first offset that is wanted
	end  Offset // behind the last durable batch
	size int64  // of the durable batches; with hasTail, of the file
	// hasTail says that other bytes may follow the last durable batch.
	hasTail bool
	// epochs are complete for the offsets below epochsEnd.
	epochs    epochs
	epochsEnd Offset

	hasIndex  bool
	disk      *vfs.Uncached
	window    []byte // bytes of the file from windowPos on
	windowPos int64
}

// withSegment calls fn for the segment that holds an offset, or the log's start if that is higher.
// No segment is cut, replaced or removed meanwhile. The error is io.EOF if nothing durable is
// there.
func (s Stored) withSegment(from Offset, fn func(t *storedSegment) error) (err error) {
	find := s.findInFolder
	if s.l != nil {
		s.l.swapping.Lock()
		defer s.l.swapping.Unlock()
		find = s.l.findStored
	}
	t, err := find(from)
	if err != nil {
		return err
	}
	if t.disk, err = vfs.OpenUncached(s.fs, t.path); err == nil {
		defer t.disk.Close()
		err = fn(t)
	} else if isNotExist(err) {
		err = t.corrupt(0, errors.New("the segment is missing"))
	} else {
		err = refused(err)
	}
	if err != nil && s.l != nil && errors.Is(s.l.writable(), ErrClosed) {
		return ErrClosed // Its files may have been deleted.
	}
	return err
}

// findStored is the lookup of withSegment in an open log. The caller owns swapping.
func (l *Log) findStored(from Offset) (*storedSegment, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.closed {
		return nil, ErrClosed
	}
	from, drained, set := max(from, l.Start()), l.mu.drainedAt, l.set.Load()
	if from >= drained.offset {
		return nil, io.EOF
	}
	t := &storedSegment{
		segment: set.list[set.find(from)], from: from, end: drained.offset, size: drained.pos,
		epochs: *l.epochs.Load(), epochsEnd: math.MaxInt64, hasIndex: true,
	}
	if t.base < drained.segment {
		t.end, t.size = Offset(t.segment.end.Load()), t.segment.size.Load()
	}
	return t, nil
}

// findInFolder is the lookup of withSegment in a log that is not open.
func (s Stored) findInFolder(from Offset) (*storedSegment, error) {
	names, err := s.fs.List(s.dir)
	if isNotExist(err) {
		return nil, io.EOF
	} else if err != nil {
		return nil, refused(err)
	}
	slots, err := s.fs.ReadFile(s.fs.PathJoin(s.dir, noteName))
	if err != nil && !isNotExist(err) {
		return nil, refused(err)
	}
	_, note, _ := readSlots(slots) // Without a note nothing is known to be durable.
	t := &storedSegment{from: max(from, note.start), end: note.flushed, hasTail: true}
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
	compacted, _, err := loadCompaction(s.fs, s.dir)
	if err != nil {
		return nil, err
	}
	t.gapsBelow.Store(int64(compacted.gapsBelow))
	// The file may lack the epochs behind the recovery point: see Options.EpochsWithBatches.
	if t.epochs, _, err = loadEpochs(s.fs, s.dir); err != nil {
		return nil, err
	}
	info, err := s.fs.Stat(t.path)
	if err != nil {
		return nil, refused(err)
	}
	t.epochsEnd, t.size = note.recovery.offset, info.Size()
	return t, nil
}

// read returns n bytes at a position.
func (t *storedSegment) read(pos, n int64) (p []byte, err error) {
	if pos < t.windowPos || pos+n > t.windowPos+int64(len(t.window)) {
		t.windowPos = pos
		if t.window, err = t.disk.Read(pos, max(n, min(scanBlockBytes, t.size-pos))); err != nil {
			t.window, err = t.disk.Read(pos, n) // The bad sector may lie behind what is needed.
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

// batchAt returns the batch at a place, if it is intact and belongs there.
func (t *storedSegment) batchAt(at place) (batch.Batch, error) {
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
	if err == nil && t.contradictsEpochs(b) && !mutant.On(mutant.ScrubIgnoresEpochs) {
		err = wrongEpoch(b)
	}
	if err != nil {
		return nil, scanError(t.segment, at.pos, err)
	}
	return b, nil
}

// check makes sure that a batch is intact, and that its offsets and its length fit at a place.
func (t *storedSegment) check(b batch.Batch, at place) error {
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

// seek returns the place of a batch at or before the first wanted offset. It uses an entry of the
// index only if an intact batch lies there.
func (t *storedSegment) seek() place {
	if t.hasIndex {
		_, e, err := t.index.search(func(e entry) bool { return e.key >= int64(t.from) })
		if at := (place{Offset(e.key), int64(e.value)}); err == nil && at.pos > 0 {
			if b, err := t.batchAt(at); err == nil && b.BaseOffset() == at.offset {
				return at
			}
		}
	}
	return place{offset: t.base}
}

// walk passes the wanted batches to fn until that returns false. It returns the place at which it
// has stopped: with an error, that of the batch which is corrupt or cannot be read.
func (t *storedSegment) walk(fn func(b batch.Batch) bool) (place, error) {
	at := t.seek()
	for more := true; more && at.offset < t.end; {
		b, err := t.batchAt(at)
		if err != nil {
			return at, err
		}
		at = behind(b, at)
		more = at.offset <= t.from || fn(b)
	}
	return at, nil
}

// behind returns the place that follows a batch.
func behind(b batch.Batch, at place) place {
	return place{offset: b.LastOffset() + 1, pos: at.pos + int64(len(b))}
}

// Scrubbed says how far one call of Scrub has come.
type Scrubbed struct {
	// Next is the offset behind the intact batches, and SegmentEnd the one behind their segment.
	Next, SegmentEnd Offset
	Bytes            int64
}

// Scrub checks the CRC, offsets and leader epoch of the batches from an offset on: about bytesMax
// of them, within one segment. A log that is not open has no index to resume by, so its segment is
// checked to the end. The error is io.EOF behind the last durable batch, a CorruptError, or one
// that IsTransient.
func (s Stored) Scrub(from Offset, bytesMax int64) (Scrubbed, error) {
	done := Scrubbed{Next: from, SegmentEnd: math.MaxInt64}
	err := s.withSegment(from, func(t *storedSegment) error {
		at, err := t.walk(func(b batch.Batch) bool {
			done.Bytes += int64(len(b))
			return done.Bytes < bytesMax || !t.hasIndex
		})
		done.Next, done.SegmentEnd = at.offset, t.end
		return err
	})
	return done, err
}

// Copy returns intact batches from an offset on, for the Patch of another replica: about bytesMax
// of them, within one segment. They may come with the error that has ended them.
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
