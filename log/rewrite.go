package log

import (
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compaction"
)

// BatchFilter appends the retained part of b to dst and returns the result. It may append nothing,
// b itself, or a batch with the same base offset, last offset and leader epoch and no additional
// records, such as batch.AppendEmpty produces. floor is the minimum that must remain of b, for
// example its header if b is the last batch of a segment. b is valid only during the call. An error
// stops the rewrite.
type BatchFilter func(dst []byte, b batch.Batch, floor compaction.MinKeep) ([]byte, error)

// RewriteRequest selects the segments to rewrite and the records to retain.
type RewriteRequest struct {
	// Choose reports whether to rewrite a sealed segment. It is called once for each segment before
	// the recovery point's segment, oldest first, before anything is written. No lock that blocks
	// appends is held. Segments that are not chosen are neither read nor written.
	Choose func(s SealedSegment) bool
	// Filter receives every batch of the chosen segments in order, including batches that an earlier
	// rewrite has emptied. Its floor is compaction.Nothing or compaction.Header.
	Filter BatchFilter
	// OnReplaced, if set, is called each time the segments for the offsets [from, to) have been
	// durably replaced by one segment. If it returns an error, Rewrite stops and returns that error,
	// and completed replacements remain.
	OnReplaced func(from, to Offset) error
	// Pace, if set, is called with the size of each read and write. It may block to throttle the
	// rewrite. If it returns an error, Rewrite stops and returns that error.
	Pace func(bytes int) error
}

// RewriteResult describes a finished rewrite.
type RewriteResult struct {
	// Stale means that a concurrent deletion or truncation ended the pass early. Another pass does the
	// rest.
	Stale  bool
	Counts compaction.Counts // Counts has the records read and retained.

	BytesRead    int64
	BytesWritten int64
	Segments     int // Segments counts the replaced segments.
	Replacements int // Replacements counts the new segments.
	Took         time.Duration
}

// Rewrite compacts sealed segments with the caller's filter instead of by key. Records keep their
// offsets, and CleanTo does not change. Adjacent chosen segments are merged if together they fit
// the segment size limit. A single segment that loses nothing is not replaced. Reads in progress
// continue on the replaced segments.
//
// A rewritten segment keeps its end offset, if necessary through an empty batch. Kafka clients may
// be unable to advance past empty batches at the end of a log, so Rewrite is only for logs that
// clients do not read.
//
// Replacing a batch invalidates the byte positions of its records, shortly before OnReplaced is
// called, and ReadWithin cannot detect that. A caller that stores such positions must durably mark
// those in the chosen segments as unreliable beforehand. It must then read whole batches until it
// has corrected the positions in OnReplaced, or until Rewrite returns without replacing the
// segment.
//
// After a crash, each segment is either unchanged or fully rewritten, but OnReplaced may not have
// been called. ErrNoSpace leaves the current run of segments unchanged. ErrFailed is fatal.
//
// The caller must first persist any state that it derives from the records to be removed, and must
// not call Truncate or Close concurrently. Rewrite waits for a running Compact or Rewrite.
func (l *Log) Rewrite(r RewriteRequest) (RewriteResult, error) {
	l.compacting.Lock()
	defer l.compacting.Unlock()
	c := newCompactor(l, r.Pace)
	c.filter, c.onReplaced = r.Filter, r.OnReplaced
	res, err := c.finish(c.rewrite(r.Choose))
	if err != nil {
		return res, fmt.Errorf("rewrite segments of log %s: %w", l.dir, err)
	}
	return res, nil
}

func (c *compactor) rewrite(choose func(s SealedSegment) bool) error {
	bound := c.l.recovery.Load().segment
	runs, err := c.planRuns(bound, bound, choose)
	if err != nil || len(runs) == 0 {
		return err
	}
	// Allow gaps only up to the end of the last chosen segment.
	end := runs[len(runs)-1].end
	lowered, err := c.prepare(end)
	if err == nil && lowered < end {
		err = errCompactionStale
	}
	if err != nil {
		releaseRuns(runs)
		return err
	}
	if err := c.compactRuns(runs); err != nil {
		return err
	}
	c.l.o.Logger.Info("rewrote segments of the log", c.fields()...)
	return nil
}
