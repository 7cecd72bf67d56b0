package log

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/chronosdb/chronosdb/log/batch"
)

// ErrNoPatch means that no other replica can replace the corrupt batches. The other replicas'
// copies are missing, belong to a divergent history, or were compacted differently. Nothing was
// written.
var ErrNoPatch = errors.New("no other replica has matching batches")

// errPatchShort means that the fetched batches match so far, but do not cover the whole corrupt
// range.
var errPatchShort = errors.New("the corruption extends beyond the fetched batches")

// patchBytesMax limits the bytes fetched for one Patch. The last response may exceed the limit.
const patchBytesMax = 64 << 20

// A batch stores its CRC in the bytes [crcFrom, crcTo). The CRC covers all bytes from crcTo on.
const crcFrom, crcTo = 17, 21

// Patch repairs the corrupt or unreadable batches that stopped Scrub. It durably overwrites them
// with copies from other replicas. It returns the number of bytes written, which is 0 if the
// batches turn out to be intact. fetch returns the result of Copy on another replica, or nothing.
// It is called without locks held.
//
// Only corrupt batches are overwritten, so a crash during Patch loses no intact data.
func (s Stored) Patch(from Offset, fetch func(from Offset) []byte) (written int, err error) {
	for fetched := []byte(nil); ; {
		var next Offset
		err = s.withSegment(from, func(t *storedSegment) error {
			corruptAt, err := t.walk(func(batch.Batch) bool { return false })
			if !errors.Is(err, ErrCorrupt) && !IsReadError(err) {
				return err
			}
			var patch []byte
			if patch, next, err = t.fit(corruptAt, fetched); err != nil {
				return err
			}
			written = len(patch)
			return s.overwrite(t, corruptAt, patch)
		})
		if errors.Is(err, io.EOF) { // The batches have since been deleted or truncated.
			return 0, nil
		}
		if !errors.Is(err, errPatchShort) {
			return written, err
		}
		more := fetch(next)
		if len(more) == 0 || len(fetched) >= patchBytesMax {
			return 0, fmt.Errorf("%w: offset %d is needed", ErrNoPatch, next)
		}
		fetched = append(fetched, more...)
	}
}

// fit selects the fetched batches that exactly fill the corrupt range at boundary at. They must end
// at an intact batch or at the segment's end. errPatchShort asks the caller for more batches, from
// offset next.
func (t *storedSegment) fit(at boundary, fetched []byte) (patch []byte, next Offset, _ error) {
	for next = at.offset; len(fetched) > 0; {
		b, rest, err := batch.Next(fetched)
		if err == nil {
			err = batch.CheckStored(b)
		}
		if err != nil || b.BaseOffset() < next || b.BaseOffset() >= t.end {
			return nil, next, fmt.Errorf("%w: the batches fetched for offset %d are invalid or out of range",
				ErrNoPatch, next)
		}
		fetched, next = rest, b.LastOffset()+1
		local, _ := t.read(at.pos, int64(len(b))) // nil if the local bytes are unreadable
		if !t.hasContentOf(b, local) {
			// Local compaction may have removed this batch. If it has not, the next batch will not fit.
			continue
		}
		if err := t.check(b, at); err != nil {
			return nil, next, fmt.Errorf("%w: %v", ErrNoPatch, err.Error())
		}
		if t.contradictsEpochs(b) {
			return nil, next, fmt.Errorf("%w: offset %d has a different leader epoch", ErrNoPatch, at.offset)
		}
		patch, at = append(patch, b...), boundaryAfter(b, at)
		following, isEnd := t.resumesAt(at)
		if !isEnd {
			continue
		}
		if !t.matchesEpoch(b, local, following) {
			return nil, next, fmt.Errorf("%w: the leader epoch of offset %d is unknown", ErrNoPatch,
				b.BaseOffset())
		}
		return patch, next, nil
	}
	return nil, next, errPatchShort
}

// hasContentOf reports whether b, a batch from the same history, has the same records as the
// corrupt local batch. Replicas compact independently, so if either side is compacted, the local
// bytes must resemble b.
func (t *storedSegment) hasContentOf(b batch.Batch, local []byte) bool {
	if int64(b.BaseOffset()) >= t.gapsBelow.Load() && b.Count() == int(b.LastOffsetDelta())+1 {
		return true
	}
	return local != nil && looksLike(b, local)
}

// looksLike reports whether the local bytes match b in the CRC field or in all bytes that the CRC
// covers.
func looksLike(b, local []byte) bool {
	return bytes.Equal(local[crcFrom:crcTo], b[crcFrom:crcTo]) ||
		bytes.Equal(local[crcTo:], b[crcTo:])
}

// resumesAt reports whether the corrupt range ends at boundary at, and returns the intact batch
// there, if any.
func (t *storedSegment) resumesAt(at boundary) (_ batch.Batch, isEnd bool) {
	if at.offset >= t.end {
		return nil, t.hasTail || at.pos == t.size
	}
	b, err := t.batchAt(at)
	return b, err == nil
}

// matchesEpoch reports whether this log is known to have had b's leader epoch at b's offset. The
// leader of an epoch writes each offset once, so both logs are then identical up to that offset.
func (t *storedSegment) matchesEpoch(b, local, following batch.Batch) bool {
	_, isKnown := t.epochOf(b)
	if isKnown || following != nil && following.LeaderEpoch() == b.LeaderEpoch() {
		return true
	}
	// Trust the epoch in the corrupt bytes only if they still resemble b, and so are not just zeros.
	return local != nil && local.LeaderEpoch() == b.LeaderEpoch() && looksLike(b, local)
}

// overwrite writes a patch, syncs it, and reads it back from the disk.
func (s Stored) overwrite(t *storedSegment, at boundary, patch []byte) error {
	if s.l != nil {
		// Roll the active segment first. An append copies the last block of the active segment into
		// memory, and its write-back could restore the corrupt bytes.
		if t.segment == s.l.set.Load().active() {
			if err := s.l.Roll(); err != nil {
				return err
			}
		}
		if _, err := s.l.Flush(); err != nil {
			return err
		}
	}
	f, err := s.fs.OpenLog(t.path)
	if err == nil {
		if _, err = f.WriteAt(patch, at.pos); err == nil {
			err = f.SyncData()
		}
		err = errors.Join(err, f.Close())
	}
	if err == nil {
		err = t.extents.Load().Repair(patch, at.pos)
	}
	if err != nil {
		return fmt.Errorf("repair segment %s at byte %d: %w", t.path, at.pos, err)
	}
	t.window = nil
	stored, err := t.read(at.pos, int64(len(patch)))
	if err == nil && !bytes.Equal(stored, patch) {
		err = errors.New("the repaired bytes differ when read back from the disk")
	}
	if err != nil {
		return scanError(t.segment, at.pos, err)
	}
	return nil
}
