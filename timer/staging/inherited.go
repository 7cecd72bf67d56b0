package staging

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file has what an edit inherits beyond its next run and its count: the partition of its
// series, and the time from which an operator has moved that run. Both need decision version 7.
// See "The partition of a series" in ../DESIGN.md.

func (opts *ScheduleOptions) hasInherited() bool { return opts.Home != nil || opts.Scheduled != 0 }

func (opts *ScheduleOptions) appendInherited(dst []byte) []byte {
	home := uint64(0)
	if opts.Home != nil {
		home = uint64(*opts.Home) + 1
	}
	return binary.AppendVarint(binary.AppendUvarint(dst, home), int64(opts.Scheduled))
}

func (opts *ScheduleOptions) readInherited(d *varint.Reader) {
	if home := d.Unsigned(math.MaxInt32); home > 0 {
		opts.Home = new(int32(home - 1))
	}
	opts.Scheduled = UnixMs(d.Signed())
}

// firstScheduled returns the time by the rule of the record's first run.
func (d Decision) firstScheduled() UnixMs {
	if d.version == decisionVersionInherited {
		// Whoever needs the time has decoded the options too, and has reported their error.
		if options, err := d.Options(); err == nil && options.Scheduled != 0 {
			return options.Scheduled
		}
	}
	return d.Due
}

// stayHome makes a record wait for the partition of its series, unless it has another key.
func (d *Decision) stayHome(job *Running, options *ScheduleOptions) {
	if job.Home != nil && !job.ChangesKey {
		options.Home = job.Home
		d.Flags &^= FlagDueNow // Nothing here may wait for its delivery.
	}
}

// Stored returns the record as the staging log has it.
func (r *Record) Stored() []byte {
	return appendStaged(nil, withoutDecision(r.Record, &r.Decision), &r.Decision)
}

// Away is a recurring record that waits in another partition than that of its series.
type Away struct {
	Record
	ID string
	// Query is the declaration with which the adopting partition looks up the record's state.
	Query Declaration
}

// ParseAway checks and parses the result of Record.Stored. The record aliases p.
func ParseAway(p []byte) (a Away, err error) {
	a.Decision, err = CheckRecord(p)
	if err != nil {
		return a, err
	}
	a.Record.Record, _, err = batch.ParseRecord(p)
	if err != nil {
		return a, err
	}
	options, err := a.Decision.Options()
	if err != nil || options.Home == nil || options.ID == nil || !options.Recur.recurs() {
		return a, fmt.Errorf("%w: the record does not wait for another partition", ErrBadDecision)
	}
	a.ID = string(options.ID)
	a.Query = declarationOrNone(withoutDecision(a.Record.Record, &a.Decision), &options)
	a.Query.Adopts = true
	return a, nil
}

// Restage returns a staged batch with a successor of each of some pending recurring records. They
// go on with c.Running.
func Restage(records []Record, c Commit) (_ batch.Batch, info Info, _ error) {
	dst := beginBatch(nil)
	c.series = c.newSeries()
	for i := range records {
		d, rec := records[i].Decision, withoutDecision(records[i].Record, &records[i].Decision)
		options, err := d.Options()
		if err != nil {
			return nil, info, err
		}
		// The record has used its message ID and voided its jobs already.
		options.MessageID, options.Voids, d.owner = nil, 0, options.Owner.Copy(Owner{})
		options.Home, options.Scheduled = nil, 0
		d.Flags &^= FlagPaused
		rec.OffsetDelta, rec.TimestampDelta = int32(i), 0
		if err = d.setOptions(options); err == nil {
			err = info.release(&rec, &d, &c)
		}
		if err != nil {
			return nil, info, err
		}
		dst = appendStaged(dst, rec, &d)
	}
	f := singleFrame(batch.KindStaged, c.Now)
	f.count = len(records)
	if info.Supersedes {
		f.attributes |= batch.AttrSupersedes
	}
	return f.seal(dst), info, nil
}
