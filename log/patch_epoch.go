package log

import (
	"bytes"
	"fmt"
	"slices"
	"sort"

	"github.com/chronosdb/chronosdb/log/batch"
)

// No CRC covers a batch's leader epoch, and Open learns the newest epochs from the batches after
// the recovery point. If corruption has raised the epoch of such a batch, the epoch history adopts
// the wrong value. Scrub then accepts that batch, and rejects the intact batches after it.

// CorrectEpoch repairs the entry of the epoch history that covers offset at, if Open has learned
// it from a corrupt batch. That is the case if another replica has the entry's first batch with the
// same bytes and a lower epoch. It reports whether it has changed the log. fetch is as for Patch.
//
// The caller must not append to or truncate the log meanwhile, and must reopen it afterwards. The
// batch is written before the history, so a call after a crash in between completes the repair.
func (s Stored) CorrectEpoch(at Offset, fetch func(from Offset) []byte) (bool, error) {
	if s.l == nil {
		return false, nil
	}
	history := *s.l.epochs.Load()
	i := sort.Search(len(history), func(i int) bool { return history[i].start > at }) - 1
	if i < 0 {
		return false, nil
	}
	wrong, earlier, later := history[i], history[:i], history[i+1:]
	intact, _, err := batch.Next(fetch(wrong.start))
	if err != nil || batch.CheckStored(intact) != nil || intact.BaseOffset() != wrong.start ||
		intact.LeaderEpoch() >= wrong.epoch || intact.LeaderEpoch() < earlier.last() {
		return false, nil
	}
	if _, err := s.l.Flush(); err != nil {
		return false, err
	}
	if err := s.overwriteEpoch(intact); err != nil {
		return false, err
	}
	end := s.l.End()
	if len(later) > 0 {
		end = later[0].start
	}
	corrected, err := s.relearnEpochs(earlier, wrong, end)
	if err != nil {
		return false, err
	}
	s.l.mu.Lock()
	defer s.l.mu.Unlock()
	if err := s.l.writableLocked(); err != nil {
		return false, err
	}
	err = s.l.storeEpochsLocked(slices.Concat(corrected, later))
	return err == nil, err
}

// overwriteEpoch replaces the local copy of a batch, which may differ from it only in its epoch.
func (s Stored) overwriteEpoch(intact batch.Batch) error {
	return s.withSegment(intact.BaseOffset(), func(t *storedSegment) error {
		t.epochsEnd = t.from
		isSame := false
		after, err := t.walk(func(b batch.Batch) bool {
			isSame = b.BaseOffset() == intact.BaseOffset() && bytes.Equal(b[crcFrom:], intact[crcFrom:])
			return false
		})
		if err != nil {
			return err
		}
		if !isSame {
			return fmt.Errorf("%w: offset %d has different records", ErrNoPatch, intact.BaseOffset())
		}
		return s.overwrite(t, boundary{intact.BaseOffset(), after.pos - int64(len(intact))}, intact)
	})
}

// relearnEpochs extends a history with the epochs of the batches from wrong.start to end. Open has
// ignored those epochs, because they are not above wrong.epoch.
func (s Stored) relearnEpochs(history epochs, wrong epochStart, end Offset) (epochs, error) {
	for next := wrong.start; next < end; {
		err := s.withSegment(next, func(t *storedSegment) error {
			t.epochsEnd, next = wrong.start, t.end
			_, err := t.walk(func(b batch.Batch) bool {
				if e := b.LeaderEpoch(); b.BaseOffset() < end && e > history.last() && e <= wrong.epoch {
					history = history.with(e, b.BaseOffset())
				}
				return b.BaseOffset() < end
			})
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return history, nil
}
