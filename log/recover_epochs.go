package log

import (
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// recoverEpochs publishes the leader epoch history, with its start offsets clamped to the recovered
// end. If the file is missing or corrupt, it rebuilds the history from the batches.
func (r *recovery) recoverEpochs() error {
	l := r.l
	if !r.epochsKnown && len(r.segments) > 0 && r.next > r.segments[0].base {
		// The file is created before the recovery point first advances, and is replaced atomically.
		// Otherwise it was deleted or corrupted. Epochs without records cannot be restored.
		if r.hasEpochsFile || r.state.recovery.offset > r.segments[0].base {
			l.o.Logger.Warn("the leader-epochs file is missing or corrupt; rebuilding it from the batches",
				zap.String("dir", l.dir))
		}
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
	err := l.o.FS.WriteFileAtomic(path, r.epochs.encode())
	if vfs.IsShortage(err) {
		// A full disk must not prevent startup. The next checkpoint writes the file before it advances
		// the recovery point, and until then each Open finds the epochs in the batches.
		l.mu.epochsDirty = true
	} else if err != nil {
		return fmt.Errorf("store leader epochs: %w", err)
	}
	return nil
}

// epochsFromBatches rebuilds the epoch history from the batch headers of all segments.
func (r *recovery) epochsFromBatches() error {
	r.epochs = nil
	for i, s := range r.segments {
		end := r.next
		if i+1 < len(r.segments) {
			end = r.segments[i+1].base
		}
		c := newCursor(s, boundary{offset: s.base}, end)
		for {
			h, _, ok, err := c.next()
			if err != nil {
				return err
			}
			if !ok {
				break
			}
			if e := h.LeaderEpoch(); e > r.epochs.last() && r.isPossible(e) {
				r.epochs = r.epochs.with(e, h.BaseOffset())
			}
		}
	}
	return nil
}

// learnsEpoch reports whether a batch may legitimately have epoch e, which is not in the file yet.
// If the file is written before the first batch of each epoch, a newer epoch is corruption, which
// the CRC does not detect. Adopting that epoch would make the log reject every append.
func (r *recovery) learnsEpoch(e LeaderEpoch) bool {
	o := &r.l.o
	return (o.EpochsWithBatches || o.EpochLimit > 0 || len(r.epochs) == 0) && r.isPossible(e)
}

// isPossible reports whether Options.EpochLimit allows a batch to have epoch e.
func (r *recovery) isPossible(e LeaderEpoch) bool {
	return r.l.o.EpochLimit <= 0 || e < r.l.o.EpochLimit
}
