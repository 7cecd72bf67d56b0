package timer

import (
	"errors"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

const (
	// readsPerNamed is how many ids of the index are read in about the time of one look-up. If more
	// look-ups are to come than reading them all takes, they are read.
	readsPerNamed = 40
	// lookUpsMin is after how many look-ups the replay knows how many are to come.
	lookUpsMin = 4096
	// readNamesMax is up to how many pending records that is worth it: for many more ids the filter
	// has no room.
	readNamesMax = 20_000_000
)

// catchUp brings an index that has followed the logs as far as found says up to the high
// watermarks.
func (s *Schedule) catchUp(found index.Applied, to ends) error {
	// A crash may have cut a cleaning off: entries must point at their records before one is read. A
	// pass since the start still runs, or may have failed in a swap that only the next start finishes.
	if !s.step.hasCleaned {
		if err := s.finishRelocation(&found); err != nil {
			return err
		}
	}
	c := s.newCatcher(found, to)
	c.ownApplier()
	if err := c.run(); err != nil {
		return err
	}
	return c.findDueNow()
}

// catcher replays the ends of both logs into the index.
type catcher struct {
	replay
	loaded index.Applied // as found at the start
	finder positionFinder
	flight landing       // of the delivered batch that is replayed
	dueNow []entry.Entry // of the staged batches replayed: those due at their append

	namesRead bool
	// isAgain says that a follower goes on from its last catch-up: it knows which records are due now
	// and which are awaiting, and keeps that true.
	isAgain bool
}

// newCatcher returns one without an applier. An index that is further than to stays there: what it
// has taken in was committed, too.
func (s *Schedule) newCatcher(found index.Applied, to ends) *catcher {
	to = ends{max(to.staging, found.Staging), max(to.visible, found.Visible)}
	return &catcher{replay: s.newReplay(found, to), loaded: found}
}

// run takes all staged batches before all deliveries, so that a delivery finds what it removes.
func (c *catcher) run() error {
	steps := []func() error{c.replayStagingLog, c.replayDeliveries}
	if c.isAgain && mutant.On(mutant.VisibleBeforeStaging) {
		slices.Reverse(steps)
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	c.s.step.applied = c.applied
	return nil
}

// replayStagingLog takes in what the index has not seen of the staging log.
func (c *catcher) replayStagingLog() error {
	from := max(c.loaded.Staging, c.stagingLog.Start())
	if mutant.On(mutant.ReplayFromZero) {
		from = c.stagingLog.Start()
	}
	if err := c.stagingLog.Batches(from, c.to.staging, c.stagingBatch); err != nil {
		return err
	}
	c.applied.Staging = c.to.staging
	return c.apply()
}

// replayDeliveries takes out what was delivered where the index has not seen the partition log.
func (c *catcher) replayDeliveries() error {
	if c.applied.Pending > 0 {
		err := eachMarked(c.partitionLog, c.loaded.Visible, c.to.visible, c.deliveredBatch)
		if err != nil {
			return err
		}
	}
	c.applied.Visible = c.to.visible
	return c.apply()
}

// stagingBatch replays one batch of the staging log.
func (c *catcher) stagingBatch(b batch.Batch) error {
	switch b.Kind() {
	case batch.KindStaged:
		if err := c.staged(b); err != nil {
			return err
		}
	case batch.KindSettlement:
		if err := c.settlement(b); err != nil {
			return err
		}
	case batch.KindMessageIDs, batch.KindTransaction: // nothing of the schedule's
	case batch.KindCommand:
		if err := c.commands(b, c.apply); err != nil {
			return err
		}
	default:
		return staging.UnknownKind(b)
	}
	c.applied.Staging = b.LastOffset() + 1
	if c.isFull() {
		return c.apply()
	}
	return c.readNames()
}

// staged replays a staged batch.
func (c *catcher) staged(b batch.Batch) error {
	before := len(c.applier.add)
	dueNow, err := c.applier.staged(b)
	if err != nil {
		return err
	}
	if c.isAgain {
		c.s.expectDueNow(b.BaseOffset(), dueNow, c.applier.dueNowAt)
		return nil
	}
	for _, e := range c.applier.add[before:] {
		if e.Flags.Has(entry.DueNow) && !e.Flags.Has(entryGone) {
			c.dueNow = append(c.dueNow, e)
		}
	}
	return nil
}

// readNames has the index read its ids if that is cheaper than the look-ups that are to come: as
// many for each record as so far.
func (c *catcher) readNames() error {
	if c.isAgain || c.namesRead || c.applier.lookUps < lookUpsMin ||
		c.loaded.Pending > readNamesMax {
		return nil
	}
	done, left := c.applied.Staging-c.loaded.Staging, c.to.staging-c.applied.Staging
	if c.applier.lookUps*int64(left)/int64(max(done, 1)) <= c.loaded.Pending/readsPerNamed {
		return nil
	}
	c.namesRead = true
	return c.index.ReadNames(c.partition, c.loaded.Pending)
}

// settlement replays a settlement. Usually the deliveries that it names are still in the partition
// log, or were applied before. But retention or compaction may have taken them while the index had
// not written out that they are gone: then they are removed here, in the change that takes the
// settlement in, because no later start would see it again.
func (c *catcher) settlement(b batch.Batch) error {
	settled, err := staging.ReadSettlement(b)
	if err != nil {
		return err
	}
	c.applied.SettledTo = max(c.applied.SettledTo, settled.SettledTo)
	taken := max(c.partitionLog.Start(), c.partitionLog.GapsBelow())
	if settled.SettledTo <= c.loaded.Visible || taken <= c.loaded.Visible {
		return nil
	}
	if err := c.apply(); err != nil {
		return err
	}
	for _, r := range settled.Ranges {
		if r.Occurrence > 0 {
			p := entry.Position{Epoch: r.Epoch, Offset: r.First, Occurrence: r.Occurrence}
			_, err = c.landed(entry.Key{Due: r.Due, Position: p})
		} else {
			err = c.s.eachStagedKey(r, func(k entry.Key) error { _, err := c.landed(k); return err })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// deliveredBatch replays one delivered batch.
func (c *catcher) deliveredBatch(b batch.Batch) error {
	c.flight = landingOf(b)
	defer func() { c.flight = landing{} }()
	err := staging.EachDelivered(b, func(d staging.Delivered) error {
		// Without a due time, or with one that a producer made up, it may still have a place.
		found, err := c.landed(entry.Key{Due: d.Due, Position: d.Position})
		if found || err != nil {
			return err
		}
		// No due time in the delivery, or one that a producer made up: the decision has it.
		k, ok, err := c.finder.find(c.s, d.Position)
		if err != nil || !ok {
			return err
		}
		_, err = c.landed(k)
		return err
	})
	if err != nil {
		return err
	}
	c.applied.Visible = b.LastOffset() + 1
	if c.isFull() {
		return c.apply()
	}
	return nil
}

// landed takes a delivery, if its entry is there: a replay may meet what was removed before. The
// due time may be one that the record had before it was moved.
func (c *catcher) landed(k entry.Key) (found bool, err error) {
	e, ok, err := c.applier.find(k)
	if err != nil || !ok {
		return false, err
	}
	if !e.Flags.Has(entry.Doomed) {
		c.applier.forgo(e) // Nobody waits for it any more.
	}
	if !e.Flags.Has(entry.Named | entry.Recurs) {
		c.applier.land(e)
		return true, nil
	}
	if e.Flags.Has(entry.Doomed) {
		return true, c.applier.landed(e, "", true) // its id is another's, or nobody's
	}
	d, err := c.s.decisionAt(e)
	if err != nil {
		return true, err
	}
	terms, err := d.Terms()
	if err != nil {
		return true, err
	}
	if e.Flags.Has(entry.Recurs) && c.flight.known {
		r := keptTerms{id: string(terms.ID), recur: terms.Recur, landing: c.flight}
		if !e.Flags.Has(entry.Moved) {
			r.scheduled, err = c.s.scheduledFor(e, &d)
			r.known = true
		}
		c.s.landedBefore(e, r, k.Due)
	}
	return true, errors.Join(err, c.applier.landed(e, string(terms.ID), false))
}

// findDueNow finds the records that were due at their append and are still pending: what lies below
// the replayed staged batches is read again from the first that may be one. Usually that is
// nothing.
func (c *catcher) findDueNow() error {
	if c.applied.Pending == 0 {
		return nil
	}
	from := max(c.loaded.DueNowFrom, c.stagingLog.Start())
	if from < c.loaded.Staging {
		var entries []entry.Entry
		err := c.stagingLog.Batches(from, c.loaded.Staging, func(b batch.Batch) (err error) {
			if b.Kind() != batch.KindStaged {
				return nil
			}
			if entries, err = staging.AppendEntries(entries[:0], b); err != nil {
				return err
			}
			return c.expectThose(entries)
		})
		if err != nil {
			return err
		}
	}
	return c.expectThose(c.dueNow)
}

// expectThose expects those of the entries that were due at their append and are in the index.
func (c *catcher) expectThose(entries []entry.Entry) error {
	for i := range entries {
		if !entries[i].Flags.Has(entry.DueNow) {
			continue
		}
		e, ok, err := c.index.Get(c.partition, entries[i].Key)
		if err != nil {
			return err
		}
		if ok && e.Flags.Has(entry.DueNow) && !e.Flags.Has(entry.Doomed) {
			c.s.expectDueNow(entries[i].Base(), 1, e.Due)
		}
	}
	return nil
}

// apply makes the changes collected so far, and notes how far they go: the next start goes on
// there.
func (c *catcher) apply() error {
	if c.isAgain && c.applier.length() == 0 { // The index need not be told before it changes anyway.
		c.applied.Paused = c.applier.paused
		return nil
	}
	change := c.takeChange()
	if c.isAgain {
		c.applied.DueNowFrom = c.s.step.dueNowUnlanded.Low(c.applied.Staging)
	}
	applied := c.s.step.awaiting.replayed(c.applied)
	change.Applied = &applied
	return c.index.Apply(c.partition, change)
}
