package staging

import (
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// What a producer schedules in a transaction is txn-staged: it lies in the staging log as a batch
// of its own kind, which a schedule passes over. When the transaction commits, it is released:
// appended again, as a staged batch that acts from there on. What was aborted goes with the next
// cleaning.

// stageForTxn changes the decision about a record of a transaction into one that waits for its end.
// A record that is only to be shown goes to the partition log, where its transaction is as well: of
// it nothing is kept here but its message id. Without one, kept is false.
func stageForTxn(
	rec batch.Record, d Decision, info *Info,
) (_ batch.Record, _ Decision, kept bool, err error) {
	d.Flags &^= FlagDueNow // No answer waits for what is delivered after the commit.
	if !d.isPlain() {
		return rec, d, true, nil
	}
	info.Plain++
	if !d.hasMessageID() {
		return rec, d, false, nil
	}
	rec, d, err = spent(rec, &d)
	return rec, d, true, err
}

// EarlierInTxn returns the other partitions in which the transaction of a txn-staged batch had
// named one of its ids before, each once.
func EarlierInTxn(txnStaged batch.Batch) (earlier []Elsewhere, err error) {
	if !txnStaged.EndsElsewhere() {
		return nil, nil
	}
	seen := map[int32]bool{}
	err = eachTerms(txnStaged, func(t Terms) {
		for _, e := range t.Elsewhere {
			if !seen[e.Partition] {
				seen[e.Partition] = true
				earlier = append(earlier, e)
			}
		}
	})
	return earlier, err
}

// Commit says when a transaction has committed.
type Commit struct {
	Now UnixMs
	// Released says how many batches of the transaction were released before; it takes the place of
	// the sequence.
	Released int
	Line     uint8 // the line of Now, as in Plan
	// Late puts off what was counted while the clock was off; nil: nothing was.
	Late      Lateness
	Elsewhere func(id string) []Elsewhere // that of Plan
	Running   map[string]Running          // that of Plan
}

// Release appends to dst the staged batch that a txn-staged one becomes when its transaction
// commits: what was due before is due then.
func Release(dst []byte, txnStaged batch.Batch, c Commit) (batch.Batch, Info, error) {
	start := len(dst)
	dst = beginBatch(slices.Grow(dst, len(txnStaged)))
	info := Info{MaxDue: entry.MinKey.Due}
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
		rec.OffsetDelta = int32(info.Count)
		if err := info.released(&d, &c); err != nil {
			return nil, info, err
		}
		dst = appendStaged(dst, rec, &d)
	}
	f := stagedFrame(txnStaged, &info)
	f.attributes |= batch.AttrTransactional
	f.sequence = batch.Sequence(c.Released)
	return f.seal(dst[start:]), info, nil
}

// released makes the decision about a record anew, and counts it.
func (i *Info) released(d *Decision, c *Commit) error {
	terms, err := d.Terms()
	if err != nil {
		return err
	}
	if d.line() != 0 && c.Late != nil {
		all, _ := c.Late(d.line(), d.Appended)
		d.Due = d.Due.Add(onGrid(all, terms.Recur.Every))
		d.countedOn(c.Line) // as if it had been sent now, with what is left of the delay
	}
	d.Appended, d.Due = c.Now, max(d.Due, c.Now)
	if job, ok := c.Running[string(terms.ID)]; ok {
		if err := d.continueJob(job, &terms); err != nil {
			return err
		}
	}
	i.doubt(d)
	terms.Elsewhere = nil // Those of a txn-staged record are done with: see EarlierInTxn.
	if terms.lookElsewhere(c.Elsewhere); len(terms.Elsewhere) > 0 || d.endsElsewhere() {
		i.Elsewhere = i.Elsewhere || len(terms.Elsewhere) > 0
		if err := d.setTerms(terms); err != nil {
			return err
		}
	}
	i.Count++
	i.MaxDue = max(i.MaxDue, d.Due)
	switch d.Action {
	case ActionCancel:
		i.Cancels++
		i.IDs = append(i.IDs, HashID(terms.Cancel))
	case ActionDrop:
		i.Duplicates++
	case ActionDeliver:
		if terms.ID != nil {
			i.IDs = append(i.IDs, HashID(terms.ID))
		}
	}
	return nil
}

// NoneOpen is where the open transactions of a staging log begin if there are none: behind every
// offset.
const NoneOpen batch.Offset = math.MaxInt64
