package timer

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file applies commands, which are staging-log entries that change a record staged earlier. A
// position identifies a record by leader epoch, staging offset and occurrence. A delivery is in
// flight until the partition log's high watermark passes it.

// mustApply reports whether the buffered changes must be written to the index before b is applied.
// See applier.untracked.
func (ap *applier) mustApply(b batch.Batch) (bool, error) {
	if !ap.untracked || b.Kind() != batch.KindCommand {
		return false, nil
	}
	return staging.HasOperatorCommand(b)
}

// applyCommands applies a command batch and returns the outcomes of its operator commands.
func (ap *applier) applyCommands(b batch.Batch) (outcomes []Outcome, err error) {
	commands, err := staging.ReadCommandsInto(ap.commands, b)
	if err != nil {
		return nil, err
	}
	ap.commands = commands
	defer clear(commands) // Their IDs would keep the batch in memory.
	if _, err := ap.applyHistory(b); err != nil {
		return nil, err
	}
	err = ap.inOrder(func() (err error) {
		outcomes, err = ap.applyEach(commands, b)
		return err
	})
	if err == nil {
		err = ap.applyAnnotations(b)
	}
	return outcomes, err
}

func (ap *applier) applyEach(
	commands []staging.Command, b batch.Batch,
) (outcomes []Outcome, err error) {
	for i := range commands {
		if ap.states.Covers(&commands[i], b.BaseOffset()) {
			continue
		}
		ap.beginCommand(&commands[i], b)
		if commands[i].Op.IsOperatorOp() {
			var outcome Outcome
			outcome, err = ap.operatorCommand(&commands[i])
			outcomes = append(outcomes, outcome)
		} else if commands[i].Op.ChangesRow() {
			err = ap.changeRow(&commands[i], b.BaseOffset())
		} else {
			err = ap.applyCommand(&commands[i])
		}
		if err == nil {
			err = ap.finishCommand(&commands[i])
		}
		if err != nil {
			return nil, err
		}
	}
	return outcomes, nil
}

// applyCommand applies a command that the leader or another partition issued.
func (ap *applier) applyCommand(c *staging.Command) error {
	if c.Op.IsPropagated() {
		return ap.applyPropagated(c)
	}
	if c.Op == staging.OpSkip {
		return ap.skip(c)
	}
	find := ap.find // A delivery counts even if the record has been moved since.
	if c.Op == staging.OpExpire {
		find = ap.get
	}
	e, ok, err := find(c.Key)
	if err != nil || !ok {
		return err // The record has been cancelled or replaced.
	}
	if ap.advanced != nil && c.Op != staging.OpExpire && !e.Flags.Has(entry.Committed) {
		ap.advanced(e.Position)
	}
	ap.noteEffect(&e)
	ap.mayDrop(e)
	ap.releaseDueNow(e) // The record expired, or a follower saw the command before the delivery.
	ap.drop(e)
	if c.Op == staging.OpNext {
		e.Due, e.Occurrence = c.Due, e.Occurrence+1
		e.Flags &^= entry.Committed | entry.DueNow | entry.Moved | entryStays
		if ap.isDelivered != nil && ap.isDelivered(e.Position) {
			e.Flags |= entry.Committed
		}
		ap.track(e, "") // The mapping would be the run's only key in random order.
		return nil
	}
	if c.Op == staging.OpExpire {
		ap.count.expired++
	}
	ap.unmapID(string(c.ID), e)
	return nil
}

// applyPropagated applies a cancellation or replacement that another partition accepted. The
// pending record with the ID is removed only if it was staged before the command's position.
func (ap *applier) applyPropagated(c *staging.Command) error {
	e, err := ap.lookupID(string(c.ID))
	if err != nil || e.deleted || e.First().Compare(c.Key.Position) >= 0 {
		return err
	}
	removed, err := ap.removeByID(string(c.ID))
	switch {
	case !removed:
	case c.Op == staging.OpReplacedElsewhere:
		ap.count.replaced++
	default:
		ap.count.cancelled++
	}
	return err
}

// operatorCommand applies one operator command.
func (ap *applier) operatorCommand(c *staging.Command) (Outcome, error) {
	if c.Op == staging.OpPause || c.Op == staging.OpResume {
		ap.paused = c.Op == staging.OpPause
		return OutcomeDone, nil
	}
	e, ok, err := ap.get(c.Key)
	switch {
	case err != nil:
		return 0, err
	case !ok:
		ap.count.noOps++
		return OutcomeNotPending, nil
	case e.Flags.Has(entry.CancelledInFlight):
		ap.count.noOps++
		return OutcomeDelivering, nil
	case c.Op == staging.OpMove:
		return ap.move(e, c)
	case c.Op == staging.OpPauseRecord, c.Op == staging.OpResumeRecord:
		return ap.setPaused(e, c.Op == staging.OpPauseRecord), nil
	}
	return ap.cancelEntry(e, string(c.ID)), nil
}

// cancelEntry cancels a record on behalf of an operator.
func (ap *applier) cancelEntry(e entry.Entry, id string) Outcome {
	ap.noteEffect(&e)
	if !ap.end(e, id) {
		ap.count.noOps++
		return OutcomeDelivering
	}
	ap.count.cancelled++
	return OutcomeDone
}

// end removes a record, and reports whether that prevented a delivery.
func (ap *applier) end(e entry.Entry, id string) bool {
	ap.unmapID(id, e)
	if ap.mayDrop(e) {
		ap.releaseDueNow(e)
		ap.drop(e)
		return true
	}
	// The delivery is in flight and cannot be stopped. Only later occurrences are cancelled.
	e.Flags |= entry.CancelledInFlight
	ap.setFlags(e)
	return e.Flags.Has(entry.Recurs)
}

// move changes a record's due time, even if its delivery is in flight or committed. A replay of the
// staging log alone cannot tell that the record was delivered, and must produce the same index as
// the leader. Such a late move only has an effect if a crash loses the delivery.
func (ap *applier) move(e entry.Entry, c *staging.Command) (Outcome, error) {
	if e.Due == c.Due {
		ap.count.moved++
		return OutcomeDone, nil
	}
	ap.noteEffect(&e)
	scheduled := e.Due
	if e.Flags.Has(entry.Moved) {
		ov, ok, err := ap.override(e.Position)
		if err != nil {
			return 0, err
		}
		if !ok {
			return 0, fmt.Errorf("%w: moved record %s has no due-time override", index.ErrFailed, e.Position)
		}
		scheduled = ov.Scheduled
	}
	if ap.setDue(e, c, scheduled) || e.Flags.Has(entry.Committed) {
		ap.count.noOps++
		return OutcomeDelivering, nil
	}
	ap.count.moved++
	return OutcomeDone, nil
}

// setDue gives an entry the due time of c, and the time from which its following run is computed.
// stays is true if the entry is in flight or waits for its next due time.
func (ap *applier) setDue(e entry.Entry, c *staging.Command, scheduled UnixMs) (stays bool) {
	moved := e
	moved.Due = c.Due
	moved.Flags = moved.Flags&^(entry.DueNow|entryStays) | entry.Moved
	stays = ap.onMove != nil && ap.isInMemory(e) && ap.onMove(e, moved)
	if !stays {
		ap.releaseDueNow(e) // A record in flight is released when its delivery commits.
	}
	ap.drop(e)
	if stays {
		moved.Flags |= entryStays
		ap.internalFlags++
	}
	ap.track(moved, string(c.ID))
	ap.overrides.Set(e.First(), index.Override{Key: moved.Key, Scheduled: scheduled})
	return stays
}
