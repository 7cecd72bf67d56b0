package log

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// ErrNoPatch means that the batches of other replicas cannot replace the corrupt ones: they are
// missing, of another history, or compacted otherwise. Nothing was written.
var ErrNoPatch = errors.New("no other replica has batches that fit")

// errPatchShort means that the batches fit so far, and that the corruption goes on behind them.
var errPatchShort = errors.New("the corruption goes on")

// patchBytesMax bounds what is fetched for one Patch, beside the last response.
const patchBytesMax = 64 << 20

// The CRC of a batch lies in these bytes, and covers all behind them.
const crcFrom, crcTo = 17, 21

// Patch overwrites the corrupt or unreadable batches at which Scrub has stopped with those of other
// replicas, durably, and returns the bytes written: 0 if the batches are intact by now. fetch
// returns what Copy does on another replica, or nothing; it is called without a lock.
//
// Only corrupt batches are overwritten, so a crash leaves the segment no worse than it was.
func (s Stored) Patch(from Offset, fetch func(from Offset) []byte) (written int, err error) {
	for offered := []byte(nil); ; {
		var next Offset
		err = s.withSegment(from, func(t *storedSegment) error {
			hole, err := t.walk(func(batch.Batch) bool { return false })
			if !errors.Is(err, ErrCorrupt) && !IsReadError(err) {
				return err
			}
			var patch []byte
			if patch, next, err = t.fit(hole, offered); err != nil {
				return err
			}
			written = len(patch)
			return s.overwrite(t, hole, patch)
		})
		if errors.Is(err, io.EOF) { // The batches were deleted or cut meanwhile.
			return 0, nil
		}
		if !errors.Is(err, errPatchShort) {
			return written, err
		}
		more := fetch(next)
		if len(more) == 0 || len(offered) >= patchBytesMax {
			return 0, fmt.Errorf("%w: offset %d is needed", ErrNoPatch, next)
		}
		offered = append(offered, more...)
	}
}

// fit selects the offered batches that fill a hole exactly: an intact batch must follow them, or
// the segment's end. With errPatchShort more are needed, from the offset next on.
func (t *storedSegment) fit(at place, offered []byte) (patch []byte, next Offset, _ error) {
	for next = at.offset; len(offered) > 0; {
		b, rest, err := batch.Next(offered)
		if err == nil {
			err = batch.CheckStored(b)
		}
		if err != nil || b.BaseOffset() < next || b.BaseOffset() >= t.end {
			return nil, next, fmt.Errorf("%w: those at offset %d are not the ones needed", ErrNoPatch, next)
		}
		offered, next = rest, b.LastOffset()+1
		remains, _ := t.read(at.pos, int64(len(b))) // nil if they cannot be read
		if !t.hasContentOf(b, remains) {
			continue // Compaction may have removed it here. If not, the next one does not fit.
		}
		if err := t.check(b, at); err != nil {
			return nil, next, fmt.Errorf("%w: %v", ErrNoPatch, err.Error())
		}
		if t.contradictsEpochs(b) && !mutant.On(mutant.PatchOfOtherHistory) {
			return nil, next, fmt.Errorf("%w: offset %d is of another leader epoch", ErrNoPatch, at.offset)
		}
		patch, at = append(patch, b...), behind(b, at)
		following, isEnd := t.resumesAt(at)
		if !isEnd && !mutant.On(mutant.PatchOverruns) {
			continue
		}
		if !t.provesEpoch(b, remains, following) && !mutant.On(mutant.PatchOfOtherHistory) {
			return nil, next, fmt.Errorf("%w: the leader epoch of offset %d is unknown", ErrNoPatch,
				b.BaseOffset())
		}
		return patch, next, nil
	}
	return nil, next, errPatchShort
}

// hasContentOf reports whether a batch of the same history has the records that the corrupt one
// had. Each replica compacts by itself. So where either has, the remains must show it.
func (t *storedSegment) hasContentOf(b batch.Batch, remains []byte) bool {
	if !t.sparse() && b.Count() == int(b.LastOffsetDelta())+1 ||
		mutant.On(mutant.PatchOfOtherCompaction) {
		return true
	}
	return remains != nil && looksLike(b, remains)
}

// looksLike reports whether remains have the CRC of a batch, or the bytes that its CRC covers.
func looksLike(b, remains []byte) bool {
	return bytes.Equal(remains[crcFrom:crcTo], b[crcFrom:crcTo]) ||
		bytes.Equal(remains[crcTo:], b[crcTo:])
}

// resumesAt reports whether the corruption ends at a place, and returns the batch there, if any.
func (t *storedSegment) resumesAt(at place) (_ batch.Batch, isEnd bool) {
	if at.offset >= t.end {
		return nil, t.hasTail || at.pos == t.size
	}
	b, err := t.batchAt(at)
	return b, err == nil
}

// provesEpoch reports whether this log had a batch of b's leader epoch at b's offset. One leader
// writes each offset of an epoch once, so then both logs are the same up to there.
func (t *storedSegment) provesEpoch(b, remains, following batch.Batch) bool {
	_, isKnown := t.epochOf(b)
	if isKnown || following != nil && following.LeaderEpoch() == b.LeaderEpoch() {
		return true
	}
	// The remains count if they still look like this batch, and so are not just zeros.
	return remains != nil && remains.LeaderEpoch() == b.LeaderEpoch() && looksLike(b, remains)
}

// overwrite writes a patch, syncs it, and reads it back from the disk.
func (s Stored) overwrite(t *storedSegment, at place, patch []byte) error {
	if s.l != nil {
		// An append carries the last block of the active segment on, and would write it again.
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
	if err != nil {
		return fmt.Errorf("repair segment %s at byte %d: %w", t.path, at.pos, err)
	}
	t.window = nil
	stored, err := t.read(at.pos, int64(len(patch)))
	if err == nil && !bytes.Equal(stored, patch) {
		err = errors.New("the disk does not keep what is written there")
	}
	if err != nil {
		return scanError(t.segment, at.pos, err)
	}
	return nil
}
