package timer

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
	"github.com/chronosdb/chronosdb/timer/window"
)

// delivery is one batch for the partition log while it is made. Its bytes are in the step's
// builder.
type delivery struct {
	now   UnixMs // by the wall clock
	stamp UnixMs // its records' timestamp: never below that of the delivery before
	limit int    // most bytes

	entries  []entry.Entry // of its records
	setAside int           // records before them that went to awaiting instead
}

// deliver appends one batch of what is due to the partition log. worked is false when nothing is
// due, or may not be delivered now.
func (s *Schedule) deliver() (worked bool, err error) {
	st := &s.step
	now := s.wall()
	if !s.maySend() || s.mustWait(now) {
		return false, nil
	}

	// Pick what is due, and build a batch of as much of it as may go and fits.
	due := st.window.Due(now, deliveryRecordsMax)
	if len(due) == 0 {
		return false, nil
	}
	d := delivery{
		now: now, stamp: max(now, s.LastDeliveryMs()),
		limit: min(s.o.MaxBatchBytes(), MaxBatchBytesDefault),
	}
	err = s.buildDelivery(&d, due)
	if log.IsTransient(err) {
		st.readAhead.drop()
		s.retryLater(now, err)
		return false, nil
	}
	if err != nil || len(d.entries) == 0 {
		return d.setAside > 0, err
	}
	b, err := s.sealDelivery()
	if err != nil {
		return false, err
	}

	// Never early: building and compressing take time, and the clock may have stepped back since.
	if s.wall() < d.entries[len(d.entries)-1].Due || !s.o.Trusts() {
		s.stats.heldBack.Add(1)
		return false, nil
	}

	// Append it. Until that has succeeded its records are still due in the window.
	st.sending = d.entries
	end, err := s.o.Sink.Deliver(b, s.allowed)
	st.sending = nil
	switch {
	case log.IsTransient(err):
		s.retryLater(now, err)
		return false, nil
	case errors.Is(err, ErrFenced):
		st.readAhead.drop()
		return true, nil // the next one is built without what was cancelled
	case err != nil:
		return false, fmt.Errorf("append a delivery of %d records: %w", len(d.entries), err)
	}
	s.noteSent(&d, end)
	return true, nil
}

// buildDelivery puts the records of as many of the due entries as fit into d. One that must not be
// delivered ends the batch, for the window gives its entries out from the front only; at the front
// it is set aside.
func (s *Schedule) buildDelivery(d *delivery, due []entry.Entry) error {
	st := &s.step
	st.builder.Reset(d.now)
	st.late, st.withTerms = st.late[:0], st.withTerms[:0]
	hasPositions := s.fence.hasPositions()
	var c candidate
	for i := range due {
		if err := s.examine(&c, due[i:], d.now, hasPositions); err != nil {
			return s.blame(due[i], err)
		}
		if c.verdict != deliverIt {
			if len(d.entries) > 0 {
				return nil
			}
			s.setAside(due[i], c.terms, c.verdict)
			d.setAside++
			continue
		}
		fits, err := st.builder.Add(c.record, c.decision, due[i], d.stamp, d.limit)
		if err != nil {
			return s.blame(due[i], err)
		}
		if !fits {
			return nil // the next batch begins with it
		}
		s.noteAdded(&c, &due[i], len(d.entries))
		d.entries = due[d.setAside : i+1]
	}
	return nil
}

// candidate is a record that is due, and what is to be done with it.
type candidate struct {
	verdict  verdict
	record   []byte           // as it was staged; only with deliverIt
	decision staging.Decision // likewise
	terms    termsRecord      // only if its entry has terms, or it is not to be delivered
}

// examine fills c for the first of the due entries; the others are read ahead. hasPositions says
// that the fence may block a record by its position.
func (s *Schedule) examine(
	c *candidate, due []entry.Entry, now UnixMs, hasPositions bool,
) (err error) {
	st, e := &s.step, &due[0]
	if hasPositions {
		if until, ok := s.fence.blocked(hashPosition(e.Position)); ok {
			c.verdict, c.terms = fenceIt, termsRecord{until: until}
			return nil
		}
	}
	if c.record, err = st.readAhead.peek(s.stagingLog, due, st.applied.Staging); err != nil {
		return err
	}
	if c.decision, err = checkEntry(c.record, e); err != nil {
		// Other bytes of a batch that is just being written anew may look like the record.
		if c.record, _, err = s.readRecord(e); err == nil {
			c.decision, err = checkEntry(c.record, e)
		}
	}
	c.verdict = deliverIt
	if err == nil && e.Flags.Has(entry.HasTerms) {
		c.terms, c.verdict, err = s.judge(*e, &c.decision, now)
	}
	return err
}

// noteAdded keeps what is needed later of a record that has got the place at in the delivery.
func (s *Schedule) noteAdded(c *candidate, e *entry.Entry, at int) {
	st := &s.step
	st.readAhead.pop()
	if e.Flags.Has(entry.HasTerms) {
		c.terms.at = at
		st.withTerms = append(st.withTerms, c.terms)
	}
	from := window.NoLateness
	if c.decision.Flags&staging.FlagControl != 0 {
		from = e.Due
	}
	st.late = append(st.late, from)
}

// sealDelivery returns the batch that was built, compressed as the topic says, or else as its first
// record was sent.
func (s *Schedule) sealDelivery() (batch.Batch, error) {
	codec, level, ok := s.o.Codec()
	if !ok {
		codec, level = s.step.builder.Codec(), 0
	}
	return s.step.builder.Build(codec, level)
}

// noteSent takes note of a delivery that was appended, and ends at end in the partition log: it is
// in flight until the high watermark has passed that.
func (s *Schedule) noteSent(d *delivery, end Offset) {
	st := &s.step
	st.retryAt, st.backoff = 0, 0
	s.lastMs.Store(int64(d.stamp))
	s.stats.delivered.Add(int64(len(d.entries)))
	for i := range d.entries {
		if d.entries[i].Flags.Has(entry.DueNow) {
			st.dueNow.Done(d.entries[i].Offset)
		}
	}
	s.noteInFlight(d.entries, landing{
		known: true, at: d.now, base: end - Offset(len(d.entries)), epoch: thisLeader,
	})
	st.window.Send(end, st.late)
	st.builder.Shrink(2 * MaxBatchBytesDefault)
	if !st.window.HasReady() {
		st.readAhead.drop()
	}
}

// checkEntry verifies the record that an entry points at.
func checkEntry(rec []byte, e *entry.Entry) (staging.Decision, error) {
	d, err := staging.CheckRecord(rec)
	if err == nil && (d.Action != staging.ActionDeliver || !e.IsPlaced() && d.DeliverFrom() != e.Due) {
		err = badEntry(e)
	}
	return d, err
}

// maySend says whether memory has room for what a delivery leaves in it.
func (s *Schedule) maySend() bool { return s.step.window.MaySend(len(s.step.awaiting.entries)) }

// mustWait says whether the last append met a lack of space or handles, and is not to be tried
// again yet.
func (s *Schedule) mustWait(now UnixMs) bool {
	return now < s.step.retryAt && s.step.retryAt-now <= retryMaxMs
}

// retryLater waits for space or file handles: the records stay ready, or in the staging log.
func (s *Schedule) retryLater(now UnixMs, err error) {
	st := &s.step
	st.backoff = min(max(2*st.backoff, retryFirstMs), retryMaxMs)
	st.retryAt = now + st.backoff
	s.stats.retries.Add(1)
	s.logger.Warn("no space or no file handle for a delivery, or a read error; it stays armed",
		zap.Int64("retryInMs", int64(st.backoff)), zap.Error(err))
}

// blame finds out whose fault it is that an entry's record cannot be read. A damaged staging log
// says so itself, by its checksums. If the staged batch is sound, the index is wrong: it is
// dropped, so that the next start rebuilds it.
func (s *Schedule) blame(e entry.Entry, err error) error {
	if errors.Is(err, log.ErrCorrupt) || errors.Is(err, log.ErrFailed) ||
		errors.Is(err, log.ErrClosed) || log.IsTransient(err) {
		return err
	}
	found := false
	scanErr := s.stagingLog.Batches(e.Offset, e.Offset+1, func(b batch.Batch) error {
		entries, err := staging.AppendEntries(nil, b)
		for i := range entries {
			found = found || entries[i].IsRecordOf(e) && (e.IsPlaced() || entries[i].Key == e.Key)
		}
		return err
	})
	if scanErr != nil || found {
		// Either the log's own error, or bytes that were bad once and are good now.
		return errors.Join(err, scanErr)
	}
	s.logger.Error("schedule index is wrong; it is rebuilt at the next start",
		zap.Stringer("position", e.Position), zap.Error(err))
	err = errors.Join(fmt.Errorf("%w: %w", index.ErrFailed, err), s.index.Drop(s.partition))
	return errors.Join(err, s.index.Flush()) // The process is about to end.
}
