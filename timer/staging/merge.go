package staging

import (
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file merges a recurring record with those that its declaration has missed, because their
// partitions were offline. See "Unmerged records" in ../DESIGN.md.

// MergeQueries returns the declarations with which a pending recurring record looks up its own
// state, and that of the records which it has missed. One that has asked for a new first run
// continues none of those.
func (r *Record) MergeQueries() (own, missed Declaration, _ error) {
	options, err := r.Decision.Options()
	if err != nil {
		return own, missed, err
	}
	own, missed = declarationsOf(withoutDecision(r.Record, &r.Decision), &options)
	if missed.First != entry.Never && missed.First.Add(missed.Times.Every) > r.Decision.Appended {
		missed = Restarting
	}
	return own.Changed(), missed.Changed(), nil
}

// mergeMargin is the difference between two brokers' clocks that a merge allows for.
const mergeMargin = time.Minute

// IsNewest reports whether r was certainly appended after the other pending records with its ID.
// One of them may instead be its successor, which has missed it in turn. found includes r.
func (r *Record) IsNewest(found []Running) bool {
	candidates := 0
	for _, job := range found {
		isOlder := job.Appended > 0 && job.Appended.Add(mergeMargin) < r.Decision.Appended
		if !isOlder && !job.HasEnded {
			candidates++
		}
	}
	return candidates == 1
}

// Merge returns the state with which the record that has d goes on. It keeps its own run times, and
// the fewest runs that any record has left. A sum could count an inherited run twice.
func (d Declaration) Merge(own Running, missed []Running, now UnixMs) Running {
	for _, job := range missed {
		if d.Count > 0 && !job.Restarts {
			own.Left = min(own.Left, job.Left)
		}
	}
	if d.Count > 0 && own.Left == 0 {
		own.Ends, own.Memory = true, d.End(d.Count, now)
	}
	return own
}

// Restage returns a staged batch with a successor of a pending recurring record, which goes on with
// c.Running.
func (r *Record) Restage(c Commit) (_ batch.Batch, info Info, _ error) {
	d, rec := r.Decision, withoutDecision(r.Record, &r.Decision)
	options, err := d.Options()
	if err != nil {
		return nil, info, err
	}
	// The record has used its message ID and voided its jobs already.
	options.MessageID, options.Voids, d.owner = nil, 0, options.Owner.Copy(Owner{})
	d.Flags &^= FlagPaused
	rec.OffsetDelta, rec.TimestampDelta, c.series = 0, 0, c.newSeries()
	if err = d.setOptions(options); err == nil {
		err = info.release(&rec, &d, &c)
	}
	if err != nil {
		return nil, info, err
	}
	f := singleFrame(batch.KindStaged, c.Now)
	if info.Supersedes {
		f.attributes |= batch.AttrSupersedes
	}
	return f.seal(appendStaged(beginBatch(nil), rec, &d)), info, nil
}
