package timer

import (
	"errors"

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

// catchUp brings an index that follows the logs up to a to their ends.
func (s *Schedule) catchUp(a index.Applied) error {
	if err := s.finishRelocation(&a); err != nil {
		return err
	}
	c := catcher{s: s, a: a, loaded: a, applier: newApplier(s.o.Index, s.o.Partition)}
	c.applier.paused = a.Paused
	from := max(a.Staging, s.o.Staging.Start())
	if mutant.On(mutant.ReplayFromZero) {
		from = s.o.Staging.Start()
	}
	if err := s.o.Staging.Batches(from, s.o.Staging.End(), c.staging); err != nil {
		return err
	}
	c.a.Staging = s.o.Staging.End()
	if err := c.apply(); err != nil {
		return err
	}
	if err := eachMarked(s.o.Visible, a.Visible, s.o.Visible.End(), c.visible); err != nil {
		return err
	}
	c.a.Visible = s.o.Visible.End()
	if err := c.apply(); err != nil {
		return err
	}
	s.step.applied = c.a
	return c.findDueNow()
}

// catcher replays the ends of both logs into the index: first all staged batches, then all
// deliveries, so that a delivery always finds what it removes.
type catcher struct {
	s       *Schedule
	a       index.Applied // as of the changes so far
	loaded  index.Applied // as found at the start
	applier *applier
	change  index.Change
	finder  positionFinder
	flight  landing       // of the delivered batch that is replayed
	dueNow  []entry.Entry // of the staged batches replayed: those due at their append

	namesRead bool
}

// staging replays one batch of the staging log.
func (c *catcher) staging(b batch.Batch) error {
	switch b.Kind() {
	case batch.KindStaged:
		before := len(c.applier.add)
		if _, err := c.applier.staged(b); err != nil {
			return err
		}
		for _, e := range c.applier.add[before:] {
			if e.Flags.Has(entry.DueNow) && !e.Flags.Has(entryGone) {
				c.dueNow = append(c.dueNow, e)
			}
		}
	case batch.KindSettlement:
		if err := c.settlement(b); err != nil {
			return err
		}
	case batch.KindMessageIDs, batch.KindTransaction: // nothing of the schedule's
	case batch.KindCommand:
		if err := c.command(b); err != nil {
			return err
		}
	default:
		return staging.UnknownKind(b)
	}
	c.a.Staging = b.LastOffset() + 1
	if c.applier.length() >= recoverOperationsMax {
		return c.apply()
	}
	return c.readNames()
}

// readNames has the index read its ids if that is cheaper than the look-ups that are to come: as
// many for each record as so far.
func (c *catcher) readNames() error {
	if c.namesRead || c.applier.lookUps < lookUpsMin || c.loaded.Pending > readNamesMax {
		return nil
	}
	done, left := c.a.Staging-c.loaded.Staging, c.s.o.Staging.End()-c.a.Staging
	if c.applier.lookUps*int64(left)/int64(max(done, 1)) <= c.loaded.Pending/readsPerNamed {
		return nil
	}
	c.namesRead = true
	return c.s.o.Index.ReadNames(c.s.o.Partition, c.loaded.Pending)
}

// command replays a command batch.
func (c *catcher) command(b batch.Batch) error {
	must, err := c.applier.mustApply(b)
	if err == nil && must {
		err = c.apply()
	}
	if err != nil {
		return err
	}
	_, err = c.applier.commands(b)
	return err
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
	c.a.SettledTo = max(c.a.SettledTo, settled.SettledTo)
	taken := max(c.s.o.Visible.Start(), c.s.o.Visible.GapsBelow())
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

// visible replays one delivered batch.
func (c *catcher) visible(b batch.Batch) error {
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
	c.a.Visible = b.LastOffset() + 1
	if c.applier.length() >= recoverOperationsMax {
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
	if c.a.Pending == 0 {
		return nil
	}
	stagingLog := c.s.o.Staging
	from := max(c.loaded.DueNowFrom, stagingLog.Start())
	if from < c.loaded.Staging {
		var entries []entry.Entry
		err := stagingLog.Batches(from, c.loaded.Staging, func(b batch.Batch) (err error) {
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
		e, ok, err := c.s.o.Index.Get(c.s.o.Partition, entries[i].Key)
		if err != nil {
			return err
		}
		if ok && e.Flags.Has(entry.DueNow) && !e.Flags.Has(entry.Doomed) {
			c.s.expectDueNow(entries[i].Base(), e.Due)
		}
	}
	return nil
}

// apply makes the changes collected so far.
func (c *catcher) apply() error {
	c.change.Reset()
	c.applier.take(&c.change, &c.a)
	c.a.Paused = c.applier.paused
	entry.Sort(c.change.Add) // The index takes them faster in order.
	for i := range c.change.Add {
		c.a.Low = entry.Min(c.a.Low, c.change.Add[i].Key)
	}
	applied := c.s.step.awaiting.replayed(c.a)
	c.change.Applied = &applied
	return c.s.o.Index.Apply(c.s.o.Partition, &c.change)
}
