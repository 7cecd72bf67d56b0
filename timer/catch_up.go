package timer

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file brings an existing index up to date with the logs. A position identifies a record by
// leader epoch, staging offset and occurrence. A due-now record is a scheduled record that is
// already due when it is appended. A deferred entry is set aside until a cancellation or command
// for it has been applied.

// advancedMax bounds catchUpReplay.advanced. The deliveries of further runs cost a few reads each.
const advancedMax = 1 << 18

// catchUp replays both logs into the index, from the offsets in found up to the high watermarks.
func (s *Schedule) catchUp(found index.Applied, to ends) error {
	if err := s.loadJournal(&found); err != nil {
		return err
	}
	// A crash may have interrupted cleaning, so correct the entries' byte positions before reading any
	// record. Skip the correction if this process began it, because its cleaning pass is still
	// running, or has failed in a segment swap that only a restart completes.
	if !s.step.hasCleaned {
		if err := s.finishRelocation(&found); err != nil {
			return err
		}
	}
	c := s.newCatchUpReplay(found, to)
	c.initApplier()
	if err := c.run(); err != nil {
		return err
	}
	return c.findDueNow()
}

// catchUpReplay replays the parts of both logs that the index has not applied. It runs during
// recovery, and in every step of a follower.
type catchUpReplay struct {
	replay
	loaded  index.Applied // index progress before the replay
	finder  positionFinder
	current deliveryInfo  // the delivery batch being replayed
	dueNow  []entry.Entry // due-now entries of the replayed batches

	unread []replayedDelivery // of the current batch
	// advanced has the runs whose commands the replay has applied. Their deliveries have no entry.
	advanced map[entry.Position]struct{}

	// incremental is set when a follower continues from its previous catch-up. The schedule then
	// already tracks the due-now and deferred records, and the replay updates them.
	incremental bool
}

// newCatchUpReplay returns a replay whose applier the caller must set. An index that is beyond the
// target offsets is not rewound, because it only contains committed batches.
func (s *Schedule) newCatchUpReplay(found index.Applied, to ends) *catchUpReplay {
	to = ends{max(to.staging, found.Staging), max(to.partitionLog, found.PartitionLog)}
	return &catchUpReplay{replay: s.newReplay(found, to), loaded: found}
}

// run replays the staging log before the partition log, so that each delivery finds the entry to
// remove.
func (c *catchUpReplay) run() error {
	c.applier.advanced = c.noteAdvanced
	defer func() { c.applier.advanced = nil }()
	if err := c.replayStagingLog(); err != nil {
		return err
	}
	if err := c.replayDeliveries(c.to.partitionLog); err != nil {
		return err
	}
	c.applier.journal.Decide()
	if err := c.apply(); err != nil {
		return err
	}
	c.s.step.applied = c.applied
	return nil
}

func (c *catchUpReplay) noteAdvanced(p entry.Position) {
	if c.advanced == nil {
		c.advanced = map[entry.Position]struct{}{}
	}
	if len(c.advanced) < advancedMax {
		c.advanced[p] = struct{}{}
	}
}

// replayStagingLog applies the staging-log batches that the index lacks.
func (c *catchUpReplay) replayStagingLog() error {
	from := max(c.loaded.Staging, c.stagingLog.Start())
	if err := c.stagingLog.Batches(from, c.to.staging, c.stagingBatch); err != nil {
		return err
	}
	c.applied.Staging = c.to.staging
	return c.apply()
}

// replayDeliveries applies the deliveries below an offset that the index lacks.
func (c *catchUpReplay) replayDeliveries(to Offset) error {
	if c.applied.Pending > 0 || c.applier.journal.IsUndecided() {
		err := eachDeliveryBatch(c.partitionLog, c.applied.PartitionLog, to, c.deliveredBatch)
		if err != nil {
			return err
		}
	}
	c.applied.PartitionLog = max(c.applied.PartitionLog, to)
	return nil
}

// stagingBatch replays one batch of the staging log.
func (c *catchUpReplay) stagingBatch(b batch.Batch) error {
	if err := c.s.checkInterrupted(); err != nil {
		return err
	}
	switch b.Kind() {
	case batch.KindStaged:
		if err := c.staged(b); err != nil {
			return err
		}
	case batch.KindSettlement:
		if err := c.settlement(b); err != nil {
			return err
		}
	case batch.KindMessageIDs, batch.KindTransaction: // These do not affect the schedule.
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
	return nil
}

// staged replays a staged batch.
func (c *catchUpReplay) staged(b batch.Batch) error {
	before := len(c.applier.add)
	dueNow, err := c.applier.applyStaged(b)
	if err != nil {
		return err
	}
	if c.incremental {
		c.s.expectDueNow(b.BaseOffset(), dueNow, c.applier.dueNowAt)
		return nil
	}
	for _, e := range c.applier.add[before:] {
		if e.Flags.Has(entry.DueNow) && !e.Flags.Has(entryDropped) {
			c.dueNow = append(c.dueNow, e)
		}
	}
	return nil
}

// settlement replays a settlement, which lists delivered positions. Their entries must be gone with
// the change that advances past it, because no later recovery reads it again, and the deliveries
// may be deleted before the index flushes. If some are deleted already, the list replaces them.
func (c *catchUpReplay) settlement(b batch.Batch) error {
	settled, err := staging.ReadSettlement(b)
	if err != nil {
		return err
	}
	if err := c.noteSettlement(b, &settled); err != nil {
		return err
	}
	c.applied.SettledTo = max(c.applied.SettledTo, settled.SettledTo)
	deletedBelow := max(c.partitionLog.Start(), c.partitionLog.GapsBelow())
	if settled.SettledTo <= c.applied.PartitionLog {
		return nil
	}
	if err := c.apply(); err != nil {
		return err
	}
	if deletedBelow <= c.applied.PartitionLog {
		return c.replayDeliveries(min(settled.SettledTo, c.to.partitionLog))
	}
	for _, r := range settled.Ranges {
		if r.Occurrence > 0 {
			p := entry.Position{Epoch: r.Epoch, Offset: r.First, Occurrence: r.Occurrence}
			_, err = c.applyDelivery(entry.Key{Due: r.Due, Position: p}, nil)
		} else {
			err = c.s.eachStagedKey(r, func(k entry.Key) error {
				_, err := c.applyDelivery(k, nil)
				return err
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// deliveredBatch replays one delivery batch.
func (c *catchUpReplay) deliveredBatch(b batch.Batch) error {
	if err := c.s.checkInterrupted(); err != nil {
		return err
	}
	c.current = deliveryInfoOf(b)
	defer func() { c.current = deliveryInfo{} }()
	err := c.applier.inOrder(func() error { return staging.EachDelivered(b, c.delivered) })
	if err == nil {
		err = c.finishDeliveries()
	}
	if err != nil {
		return err
	}
	c.applied.PartitionLog = b.LastOffset() + 1
	if c.isFull() {
		return c.apply()
	}
	return nil
}

// delivered replays one record of a delivery batch.
func (c *catchUpReplay) delivered(d staging.Delivered) error {
	c.applier.noteDelivered(&d, c.current.at)
	if _, isAdvanced := c.advanced[d.Position]; isAdvanced {
		return nil
	}
	// Even if the due-time header is missing or came from the producer, a due-time override may
	// locate the entry.
	found, err := c.applyDelivery(entry.Key{Due: d.Due, Position: d.Position}, d.ID)
	if found || err != nil {
		return err
	}
	// The header did not lead to the entry, so read the due time from the staging log.
	k, ok, err := c.finder.find(c.s, d.Position)
	if err != nil || !ok {
		return err
	}
	_, err = c.applyDelivery(k, d.ID)
	return err
}

// applyDelivery applies a committed delivery and reports whether its entry was found. A replay can
// see deliveries whose entries are already removed. k.Due may be the due time from before a move.
// id is the schedule ID in the delivery, or nil.
func (c *catchUpReplay) applyDelivery(k entry.Key, id []byte) (found bool, err error) {
	e, ok, err := c.applier.find(k)
	if err != nil || !ok {
		return false, err
	}
	if !e.Flags.Has(entry.CancelledInFlight) {
		c.applier.releaseDueNow(e)
	}
	if !e.Flags.Has(entry.HasID | entry.Recurs) {
		c.applier.commitPlain(e)
		return true, nil
	}
	if e.Flags.Has(entry.CancelledInFlight) {
		c.applier.commitWithOptions(e, "", true) // The ID is already unmapped or reused.
		return true, nil
	}
	if c.incremental && c.current.known && c.followDelivery(e, k.Due, id) {
		return true, nil
	}
	c.unread = append(c.unread, replayedDelivery{e, k.Due})
	if c.current.known {
		return true, nil // deliveredBatch reads the records of its batch together.
	}
	return true, c.finishDeliveries()
}

// followDelivery applies a delivery without a random read of its staged record, if it can. Only a
// leader needs the rule of a recurring record, and reads it then.
func (c *catchUpReplay) followDelivery(e entry.Entry, due UnixMs, id []byte) bool {
	if e.Flags.Has(entry.Recurs) {
		c.s.deferReplayed(e, cachedOptions{delivery: c.current}, due)
	} else if len(id) == 0 || c.s.quotedIDs.Load() { // A delivery has an ID without its quotes.
		return false
	}
	c.applier.commitWithOptions(e, string(id), false)
	return true
}

// replayedDelivery is a delivery whose effect depends on the record's schedule options.
type replayedDelivery struct {
	entry.Entry
	deliveredFor UnixMs
}

// finishDeliveries reads the records of c.unread, and applies their deliveries.
func (c *catchUpReplay) finishDeliveries() error {
	b := spareBuffers.Get().(*borrowed)
	defer spareBuffers.Put(b)
	r := &b.scratch.reader
	defer r.drop(readBytesMax)
	for i := range c.unread {
		r.entries = append(r.entries, c.unread[i].Entry)
	}
	_ = r.read(c.storage, c.to.staging) // decisionAt reports the error of each record.
	for i, u := range c.unread {
		d, err := staging.CheckRecord(r.at(i))
		if err != nil {
			d, err = c.s.decisionAt(u.Entry)
		}
		if err == nil {
			err = c.finishDelivery(u.Entry, u.deliveredFor, &d)
		}
		if err != nil {
			return err
		}
	}
	c.unread = c.unread[:0]
	return nil
}

func (c *catchUpReplay) finishDelivery(e entry.Entry, due UnixMs, d *staging.Decision) error {
	options, err := d.Options()
	if err != nil {
		return err
	}
	if e.Flags.Has(entry.Recurs) && c.current.known {
		r := c.s.cacheOptions(&options, c.current)
		if !e.Flags.Has(entry.Moved) {
			r.scheduled, err = c.s.scheduledFor(e, d)
			r.known = true
		}
		c.s.deferReplayed(e, r, due)
	}
	c.applier.commitWithOptions(e, string(options.ID), false)
	return err
}

// findDueNow restores the tracking of pending due-now records. Besides the batches just replayed,
// it rereads the staging log from Applied.DueNowFrom, which is usually an empty range.
func (c *catchUpReplay) findDueNow() error {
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
			return c.trackDueNow(entries)
		})
		if err != nil {
			return err
		}
	}
	return c.trackDueNow(c.dueNow)
}

// trackDueNow registers the due-now entries that are still pending in the index.
func (c *catchUpReplay) trackDueNow(entries []entry.Entry) error {
	for i := range entries {
		if !entries[i].Flags.Has(entry.DueNow) {
			continue
		}
		e, ok, err := c.index.Get(c.partition, entries[i].Key)
		if err != nil {
			return err
		}
		if ok && e.Flags.Has(entry.DueNow) && !e.Flags.Has(entry.CancelledInFlight) {
			c.s.expectDueNow(entries[i].Base(), 1, e.Due)
		}
	}
	return nil
}

// apply writes the buffered changes together with the applied offsets, from which the next recovery
// resumes.
func (c *catchUpReplay) apply() error {
	if c.incremental && c.applier.length() == 0 { // The next change stores the offsets.
		c.applied.Paused = c.applier.paused
		return nil
	}
	change, p := c.nextChange(), &c.s.progress
	p.Lock()
	p.indexed, p.entries = ends{c.applied.Staging, c.applied.PartitionLog}, c.applied.Pending
	p.Unlock()
	if c.incremental {
		c.applied.DueNowFrom = c.s.step.dueNowUncommitted.Low(c.applied.Staging)
	}
	return c.s.storeChange(change, &c.applied)
}
