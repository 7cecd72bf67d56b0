package staging

import (
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// Records that a producer schedules in a transaction are txn-staged: they are written to the
// staging log in a special kind of batch, which the schedule ignores. When the transaction commits,
// each batch is released, meaning that it is appended again as a normal staged batch. Cleaning
// deletes the batches of aborted transactions.

// stageForTxn adapts a record and its decision for a txn-staged batch. With split, an unscheduled
// record goes to the partition log as part of the transaction, and leaves only a stub with its
// message ID here. If it has no message ID, kept is false.
func stageForTxn(
	rec batch.Record, d Decision, split bool, info *Info,
) (_ batch.Record, _ Decision, kept bool, err error) {
	d.Flags &^= FlagDueNow // The produce response cannot wait for a delivery after the commit.
	if !split || !d.isPlain() {
		return rec, d, true, nil
	}
	info.Plain++
	if !d.hasMessageID() {
		return rec, d, false, nil
	}
	rec, d, err = stubOf(rec, &d)
	return rec, d, true, err
}

// EarlierInTxn returns the other partitions in which the batch's transaction used one of the
// batch's schedule IDs earlier. Each partition is listed once.
func EarlierInTxn(txnStaged batch.Batch) (earlier []SupersededRef, err error) {
	if !txnStaged.Supersedes() {
		return nil, nil
	}
	seen := map[int32]bool{}
	err = eachOptions(txnStaged, func(opts ScheduleOptions) {
		for _, e := range opts.Superseded {
			if !seen[e.Partition] {
				seen[e.Partition] = true
				earlier = append(earlier, e)
			}
		}
	})
	return earlier, err
}

// Commit holds the parameters of Release.
type Commit struct {
	Now UnixMs
	// Released is the number of the transaction's batches that were released earlier. It is stored as
	// the base sequence.
	Released   int
	ClockEpoch uint8 // see Plan.ClockEpoch
	// Postpone, if set, corrects due times that were computed from an untrusted clock.
	Postpone       Postponement
	FindSuperseded func(id string) []SupersededRef // as in Plan
	FindVoids      FindVoids                       // as in Plan
	Running        map[string]Running              // as in Plan
	Declarations   Declarations                    // as in Plan
	// IsLookedUp is set if Running is known. Otherwise the declarations stay as they were sent.
	IsLookedUp bool
	// KeepsTimes is set in a topic that waits for a relay. A record then keeps a due time that has
	// passed, and a series that has ended since its acceptance gets its late run.
	KeepsTimes bool
	// DueFrom is as in Plan. It rises to the append time of each record that was due at once, up to
	// DueFromMax. If the clock has gone back since, such a record would otherwise fall behind the
	// later ones.
	DueFrom, DueFromMax UnixMs

	series series
}

// Release converts a txn-staged batch to a staged batch when its transaction commits, and appends
// it to dst. Records that were due before the commit become due at the commit time. A single record
// that was due when it was produced gets FlagDueNow.
func Release(dst []byte, txnStaged batch.Batch, c Commit) (batch.Batch, Info, error) {
	start := len(dst)
	dst = beginBatch(slices.Grow(dst, len(txnStaged)))
	info := Info{MaxDue: entry.MinKey.Due}
	c.series = c.newSeries()
	w := Walk(txnStaged)
	for {
		e, d, ok, err := w.Next()
		if err != nil {
			return nil, info, err
		}
		if !ok {
			break
		}
		rec, _, err := batch.ParseRecord(txnStaged[e.At : e.At+e.Length])
		if err != nil {
			return nil, info, err
		}
		rec = withoutDecision(rec, &d)
		info.Recurs = info.Recurs || e.Flags.Has(entry.Recurs)
		info.HasDue = info.HasDue || d.wasDue()
		rec.OffsetDelta = int32(info.Count)
		if err := info.release(&rec, &d, &c); err != nil {
			return nil, info, err
		}
		dst = appendStaged(dst, rec, &d)
	}
	f := stagedFrame(txnStaged, &info)
	f.attributes |= batch.AttrTransactional
	f.sequence = batch.Sequence(c.Released)
	return f.seal(dst[start:]), info, nil
}

// appendTime returns the new append time of the next record.
func (c *Commit) appendTime(d *Decision) UnixMs {
	if !d.wasDue() {
		return c.Now
	}
	if d.Appended <= c.DueFromMax {
		c.DueFrom = max(c.DueFrom, d.Appended)
	}
	return max(c.Now, c.DueFrom)
}

// release updates a record's decision for the commit and counts the record in i.
func (i *Info) release(rec *batch.Record, d *Decision, c *Commit) error {
	options, err := d.Options()
	if err != nil {
		return err
	}
	d.owner = options.Owner.Copy(Owner{}) // The options may be encoded again.
	now := c.appendTime(d)
	isDueNow := d.Due <= min(d.Appended, now) && !options.Recur.recurs()
	if d.clockEpoch() != 0 && c.Postpone != nil {
		all, _ := c.Postpone(d.clockEpoch(), d.Appended)
		d.Due = d.Due.Add(roundToInterval(all, options.Recur.Every))
		d.setClockEpoch(c.ClockEpoch) // Treat the record as sent now with its remaining delay.
	}
	if c.KeepsTimes && d.Action == ActionDeliver {
		c.series.acceptedAt = d.Appended
	} else {
		d.Due = max(d.Due, now)
	}
	d.Appended = now
	id, recurs := options.ID, options.Recur.recurs()
	if options.Cancel != nil {
		id = options.Cancel
	}
	job, continues := c.series.next(rec, &options)
	if job.HasOwnTime && !job.Ends {
		if err := d.dropDelay(rec, &options); err != nil {
			return err
		}
	}
	if continues {
		if err := d.continueJob(job, &options); err != nil {
			return err
		}
	}
	i.Effects.add(id, d, &job)
	job.storeMemory(rec)
	d.inheritPause(&job, &options)
	c.series.note(id, d, &options, &job, isDueNow)
	i.countUntrusted(d)
	options.Superseded = nil // The txn-staged references only served EarlierInTxn.
	options.findSuperseded(c.FindSuperseded)
	if !recurs {
		options.findVoids(c.FindVoids)
	}
	if len(options.Superseded) > 0 || d.hasSuperseded() || options.Voids != 0 {
		i.Supersedes, i.Voids = i.Supersedes || len(options.Superseded) > 0, i.Voids|options.Voids
		if err := d.setOptions(options); err != nil {
			return err
		}
	}
	i.countReleased(d, &options, isDueNow)
	return nil
}

func (i *Info) countReleased(d *Decision, options *ScheduleOptions, isDueNow bool) {
	i.Count++
	i.MaxDue = max(i.MaxDue, d.Due)
	switch d.Action {
	case ActionKeep, ActionForget: // Only the server writes them, and not in a transaction.
	case ActionRequest:
		i.countDecision(d, &Plan{})
	case ActionCancel:
		i.countDecision(d, &Plan{})
		i.IDHashes = append(i.IDHashes, HashID(options.Cancel))
	case ActionDrop:
		i.Duplicates++
	case ActionDeliver:
		if options.ID != nil {
			i.IDHashes = append(i.IDHashes, HashID(options.ID))
		}
		if isDueNow {
			d.Flags |= FlagDueNow
			i.countDueNow(d, &Plan{})
		}
	}
}

// MaxOffset is greater than every real offset. It stands for the first offset of an empty set of
// batches, for example when no transaction is open.
const MaxOffset batch.Offset = math.MaxInt64
