package log

import (
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/log/space"
)

// This file erases the head of a log: the batches of its first segment that lie entirely below the
// start offset. They would otherwise stay for as long as the segment's last record.

// head describes the batches to erase.
type head struct {
	seg  *segment
	last boundary // of the last of them
	end  Offset
}

// findHead returns the head below an offset, with its segment pinned. It returns nil if there is
// nothing to erase.
func (l *Log) findHead(below Offset) (found *head, err error) {
	below = min(below, l.Start())
	s := l.set.Load().list[0]
	end := l.endOf(s)
	if below <= s.base || below >= end || !s.acquire() {
		return nil, nil //nolint:nilnil // Most logs have no head.
	}
	defer func() {
		if found == nil {
			s.release()
		}
	}()
	kept, err := l.locate(s, below, end)
	if err != nil || kept.pos == 0 {
		return nil, err
	}
	last, err := l.locate(s, kept.offset-1, end)
	if err != nil {
		return nil, err
	}
	if last.pos == 0 && kept.pos == batch.HeaderBytes { // An earlier erasure has left this header.
		return nil, nil //nolint:nilnil // See above.
	}
	return &head{s, last, kept.offset}, nil
}

// SealHead reports whether EraseHead has anything to erase, and then rolls the first segment if it
// is active. The error is space.ErrFull if the copy would take more than room bytes.
func (l *Log) SealHead(below Offset, room int64) (hasHead bool, err error) {
	c := newCompactor(l, nil)
	h, err := l.findHead(below)
	if c.isStale(err) {
		return true, nil // EraseHead looks again.
	} else if h == nil {
		return false, err
	}
	defer h.seg.release()
	if h.seg.size.Load()-h.last.pos > room {
		return true, space.ErrFull
	}
	if _, isSealed := h.seg.sealed(); !isSealed {
		err = l.Roll()
	}
	return true, err
}

// EraseHead rewrites the first segment without the batches that lie entirely below both an offset
// and the start offset. All other batches keep their bytes, and GapsBelow does not rise above the
// start, so to replicas and backups the log is the same as before.
//
// The result is Stale unless the recovery point is in a later segment. Crashes, errors, pace and
// concurrent calls are as for Rewrite.
func (l *Log) EraseHead(below Offset, pace func(bytes int) error) (RewriteResult, error) {
	l.compacting.Lock()
	defer l.compacting.Unlock()
	c := newCompactor(l, pace)
	res, err := c.finish(c.eraseHead(below))
	if err != nil {
		return res, fmt.Errorf("erase deleted records of log %s: %w", l.dir, err)
	}
	return res, nil
}

func (c *compactor) eraseHead(below Offset) error {
	h, err := c.l.findHead(below)
	if h == nil {
		return err
	}
	defer h.seg.release()
	sealed, ok := h.seg.sealed()
	if !ok || c.l.recovery.Load().segment < sealed.End {
		return errCompactionStale
	}
	if lowered, err := c.prepare(h.end); err != nil {
		return err
	} else if lowered < h.end {
		return errCompactionStale
	}
	// The last header stays, because a batch that follows a gap must begin below GapsBelow. The
	// batches before it are not even read, so corruption there cannot stop their erasure.
	c.filter = func(dst []byte, b batch.Batch, _ compaction.MinKeep) ([]byte, error) {
		if b.LastOffset() < h.end {
			return batch.AppendEmpty(dst, b), nil
		}
		return append(dst, b...), nil
	}
	err = c.compactRun(segmentRun{[]*segment{h.seg}, sealed.Base, sealed.End, h.last})
	if err == nil {
		c.l.o.Logger.Info("erased the deleted records of a segment", zap.String("dir", c.l.dir),
			zap.Int64("below", int64(h.end)))
	}
	return err
}
