package log

import (
	"fmt"

	"go.uber.org/zap"
)

// recoverEpochs takes the history of epochs from the file, or from the batches if it is damaged,
// and lowers what begins beyond the end.
func (r *recovery) recoverEpochs() error {
	l := r.l
	if !r.epochsKnown && len(r.segments) > 0 && r.next > r.segments[0].base {
		// The file was replaced atomically before the first append of each epoch, so no crash
		// leads here: it was deleted or has rotted. Epochs without records are lost with it.
		l.o.Logger.Warn("rebuilding damaged leader epochs from the batches", zap.String("dir", l.dir))
		if err := r.epochsFromBatches(); err != nil {
			return err
		}
		r.newEpochs = true
	}
	r.epochs = r.epochs.lowerTo(r.next)
	l.epochs.Store(&r.epochs)
	if !r.newEpochs {
		return nil
	}
	path := l.o.FS.PathJoin(l.dir, epochsName)
	if err := l.o.FS.WriteFileAtomic(path, r.epochs.encode()); err != nil {
		return fmt.Errorf("store leader epochs: %w", err)
	}
	return nil
}

// epochsFromBatches walks all headers of the recovered segments.
func (r *recovery) epochsFromBatches() error {
	r.epochs = nil
	for i, s := range r.segments {
		end := r.next
		if i+1 < len(r.segments) {
			end = r.segments[i+1].base
		}
		c := newCursor(s, place{offset: s.base}, end)
		for {
			h, _, ok, err := c.next()
			if err != nil {
				return err
			}
			if !ok {
				break
			}
			if e := h.LeaderEpoch(); e > r.epochs.last() {
				r.epochs = r.epochs.with(e, h.BaseOffset())
			}
		}
	}
	return nil
}

// learnsEpochs reports whether a batch may have a newer epoch than the file. If the file is written
// before the first batch of each epoch, such a batch is corrupt instead: no CRC covers that field.
// The log would refuse every append if it believed the batch.
func (r *recovery) learnsEpochs() bool { return r.l.o.EpochsWithBatches || len(r.epochs) == 0 }
