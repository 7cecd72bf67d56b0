package staging

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file has the effect of a cancellation or replacement on records that are already delivered,
// which share groups see as jobs. See entry.Cutoffs.

// Voids is a bit set of the places in which a record voids the earlier jobs with its ID.
type Voids uint8

// These values are stored in the staging log.
const (
	// VoidsHere makes the record's own position a cutoff in its partition.
	VoidsHere Voids = 1 << iota
	// VoidsElsewhere makes each SupersededRef.Before a cutoff in that partition.
	VoidsElsewhere
)

// FindVoids returns the Voids of a record that cancels an ID, or that replaces the record with it.
type FindVoids func(id []byte) Voids

// findVoids sets opts.Voids. find may be nil.
func (opts *ScheduleOptions) findVoids(find FindVoids) {
	switch {
	case find == nil:
	case opts.Cancel != nil:
		opts.Voids = find(opts.Cancel)
	case opts.ID != nil:
		opts.Voids = find(opts.ID)
	}
	if len(opts.Superseded) == 0 {
		opts.Voids &^= VoidsElsewhere
	}
}

// Cutoff returns the command that voids the jobs before a position on behalf of the record.
func (opts *ScheduleOptions) Cutoff(before entry.Position) Command {
	if opts.Cancel != nil {
		return Command{Op: OpCancelJobs, ID: opts.Cancel, Key: entry.Key{Position: before}}
	}
	return Command{Op: OpReplaceJobs, ID: opts.JobName(), Key: entry.Key{Position: before}}
}

// OperatorCancellation returns a staged batch with which an operator cancels a schedule ID. Its one
// record lacks FlagControl, because no producer has sent it. Of p, it uses Now, QuotedIDs,
// IsLocal, FindSuperseded and FindVoids.
func OperatorCancellation(id string, p Plan) (batch.Batch, Info, error) {
	options := optionsFrom(&batch.Control{Cancel: []byte(id)}, p.FindSuperseded)
	options.findVoids(p.FindVoids)
	d := Decision{Action: ActionCancel, Appended: p.Now, Due: p.Now, Timestamp: p.Now}
	if p.QuotedIDs {
		d.Flags |= FlagQuotedIDs
	}
	if p.IsLocal {
		d.Flags |= flagLocal
	}
	if err := d.setOptions(options); err != nil {
		return nil, Info{}, err
	}
	info := Info{
		Count: 1, Cancels: 1, IDHashes: []uint64{HashID(d.id)}, Supersedes: d.hasSuperseded(),
		Voids: options.Voids,
	}
	f := singleFrame(batch.KindStaged, p.Now)
	if info.Supersedes {
		f.attributes |= batch.AttrSupersedes
	}
	return f.seal(appendStaged(beginBatch(nil), batch.Record{}, &d)), info, nil
}

// IsByOperator reports whether the decision is that of OperatorCancellation.
func (d *Decision) IsByOperator() bool {
	return d.Action == ActionCancel && d.Flags&FlagControl == 0
}
