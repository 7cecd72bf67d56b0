package log

import (
	"errors"
	"math"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
)

// errCompactionStale ends a compaction whose segments are not the log's any more. It is nobody's
// fault.
var errCompactionStale = errors.New("segments were deleted or truncated")

// compactor writes sealed segments anew, with what a filter leaves of their batches, and puts them
// in the place of the old ones. It serves one Compact or one Rewrite, which hold Log.compacting.
type compactor struct {
	l       *Log
	pace    func(bytes int) error
	changes int64 // truncations when it began
	began   time.Time

	filter BatchFilter
	// onReplaced is nil if nobody asks.
	onReplaced func(from, to Offset) error
	// readableTo is how far clients must get: the batch that ends there keeps a record. It is
	// noOffset if no client reads the log.
	readableTo Offset

	res               RewriteResult
	readBuf, writeBuf []byte // kept from segment to segment
}

func newCompactor(l *Log, pace func(bytes int) error) *compactor {
	if pace == nil {
		pace = func(int) error { return nil }
	}
	return &compactor{
		l: l, pace: pace, changes: l.truncations.Load(), began: l.o.Clock.Now(), readableTo: noOffset,
	}
}

// ended counts what was done, and tells what ended because it was reading what is not the log's any
// more from what failed.
func (c *compactor) ended(err error) (RewriteResult, error) {
	if c.isStale(err) {
		c.res.Stale, err = true, nil
	}
	c.res.Took = c.l.o.Clock.Now().Sub(c.began)
	n := &c.l.counters
	n.compactions.Add(1)
	n.compactedBytes.Add(c.res.BytesRead)
	n.compactionBytes.Add(c.res.BytesWritten)
	n.compactedRecords.Add(c.res.Counts.Records - c.res.Counts.RecordsKept)
	n.compactionNs.Add(int64(c.res.Took))
	return c.res, err
}

// isStale says whether an error comes of a deletion or a truncation. To a reader beside a
// truncation the segment looks damaged, or its index.
func (c *compactor) isStale(err error) bool {
	if errors.Is(err, ErrCorrupt) || errors.Is(err, errBadIndex) {
		if c.l.truncations.Load() != c.changes {
			return true
		}
	}
	return errors.Is(err, errCompactionStale) || errors.Is(err, ErrOffsetOutOfRange)
}

// fields are what the logger is told of any compaction.
func (c *compactor) fields() []zap.Field {
	return []zap.Field{
		zap.String("dir", c.l.dir),
		zap.Int64("records", c.res.Counts.Records), zap.Int64("kept", c.res.Counts.RecordsKept),
		zap.Int("segments", c.res.Segments), zap.Int("replacements", c.res.Replacements),
	}
}

// read pays for a batch before it is looked at.
func (c *compactor) read(b batch.Batch) error {
	if err := c.pace(len(b)); err != nil {
		return err
	}
	c.res.BytesRead += int64(len(b))
	return nil
}

// prepare makes durable what must be before the first segment below an offset is replaced: that no
// note of an earlier time names a place in it, that no entry of the journal does, and that there
// may be gaps. It returns the offset, lowered to the segment of the recovery point.
func (c *compactor) prepare(to Offset) (Offset, error) {
	l := c.l
	l.swapping.Lock()
	defer l.swapping.Unlock()
	to, err := c.prepareNote(to)
	if err != nil {
		return to, err
	}
	next := l.swapping.state
	next.gapsBelow = max(next.gapsBelow, to)
	return to, l.storeCompactionOwned(next)
}

// prepareNote is the part of prepare that commits and flushes wait for. The caller owns swapping.
func (c *compactor) prepareNote(to Offset) (Offset, error) {
	l := c.l
	l.committing.Lock()
	defer l.committing.Unlock()
	l.flushing.Lock()
	defer l.flushing.Unlock()
	if _, err := l.flushOwned(flushOptions{}); err != nil {
		return to, err
	}
	state := l.flushing.note.state
	state.journalFrom = l.journalEnd()
	// Both slots: with a damaged one, the note would be an older one that places the recovery point
	// in a segment that is gone.
	return min(to, state.recovery.segment), l.replaceNoteOwned(state)
}

// writable returns why the log takes no writes, if it does not.
func (l *Log) writable() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.writableLocked()
}

// group is neighbouring segments that become one. They are pinned.
type group struct {
	segments []*segment
	base     Offset
	end      Offset
}

// groups divides the chosen ones of the segments that begin below an offset into groups of
// neighbours that are no larger than a segment may be, as Kafka's Cleaner.groupSegmentsBySize does:
// else compaction would leave many small ones. bound is an end of a segment that none of them
// passes.
func (c *compactor) groups(to, bound Offset, choose func(s SealedSegment) bool) ([]group, error) {
	l := c.l
	l.mu.Lock()
	limit := l.mu.segmentBytes
	l.mu.Unlock()
	var all []group
	var size int64
	for _, s := range l.set.Load().list {
		if s.base >= to {
			break
		}
		sealed, ok := s.sealed()
		if ok && sealed.End <= bound && !choose(sealed) {
			continue
		}
		if !ok || sealed.End > bound || !s.acquire() {
			releaseGroups(all)
			return nil, errCompactionStale
		}
		n := len(all) - 1
		if n < 0 || all[n].end != s.base || size+sealed.Bytes > limit ||
			int64(sealed.End-all[n].base) > math.MaxInt32 {
			all, size, n = append(all, group{base: s.base}), 0, n+1
		}
		all[n].segments = append(all[n].segments, s)
		all[n].end = sealed.End
		size += sealed.Bytes
	}
	return all, nil
}

// compactGroups compacts one group after the other, and lets go of each when it is done: the disk
// has the space of an original until nobody has it open.
func (c *compactor) compactGroups(groups []group) error {
	for i, g := range groups {
		err := c.compactGroup(g)
		releaseGroups(groups[i : i+1])
		if err != nil {
			releaseGroups(groups[i+1:])
			return err
		}
	}
	return nil
}

func releaseGroups(groups []group) {
	for _, g := range groups {
		for _, s := range g.segments {
			s.release()
		}
	}
}
