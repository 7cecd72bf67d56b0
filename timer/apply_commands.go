package timer

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// mustApply says whether what was collected must be in the index before a command batch is taken.
func (ap *applier) mustApply(b batch.Batch) (bool, error) {
	if !ap.unseen || b.Kind() != batch.KindCommand {
		return false, nil
	}
	return staging.HasOperatorCommand(b)
}

// commands takes a command batch, and returns what an operator's commands came to.
func (ap *applier) commands(b batch.Batch) (outcomes []Outcome, err error) {
	commands, err := staging.ReadCommands(b)
	if err != nil {
		return nil, err
	}
	for i := range commands {
		if ap.states.Covers(&commands[i], b.BaseOffset()) {
			continue
		}
		if !commands[i].Verb.IsOperatorVerb() {
			if err := ap.command(&commands[i]); err != nil {
				return nil, err
			}
			continue
		}
		one, err := ap.operatorCommand(&commands[i])
		if err != nil {
			return nil, err
		}
		outcomes = append(outcomes, one)
	}
	return outcomes, nil
}

// command takes one command of the leader.
func (ap *applier) command(c *staging.Command) error {
	if c.Verb >= staging.VerbReplacedElsewhere {
		return ap.elsewhere(c)
	}
	find := ap.find // that it was delivered is true of it whatever its time is now
	if c.Verb == staging.VerbExpire {
		find = ap.get
	}
	e, ok, err := find(c.Key)
	if err != nil || !ok {
		return err // cancelled or replaced meanwhile
	}
	id := string(c.ID)
	ap.mayDrop(e)
	ap.forgo(e) // It has expired; or a follower meets the command before the delivery.
	ap.drop(e)
	if c.Verb == staging.VerbNext {
		e.Due, e.Occurrence = c.Due, e.Occurrence+1
		e.Flags &^= entry.Landed | entry.DueNow | entry.Moved | entryStays
		if ap.isDelivered != nil && ap.isDelivered(e.Position) {
			e.Flags |= entry.Landed
		}
		ap.track(e, id)
		return nil
	}
	if c.Verb == staging.VerbExpire {
		ap.count.expired++
	}
	if id == "" {
		return nil
	}
	return ap.unname(id, c.Key.Position)
}

// elsewhere takes a command that another partition has caused: the record that waits here under an
// id goes, if it was staged before that was accepted.
func (ap *applier) elsewhere(c *staging.Command) error {
	e, ok, err := ap.named(string(c.ID))
	if err != nil || !ok || e.First().Compare(c.Key.Position) >= 0 {
		return err
	}
	killed, err := ap.kill(string(c.ID))
	switch {
	case !killed:
	case c.Verb == staging.VerbReplacedElsewhere:
		ap.count.replaced++
	default:
		ap.count.cancelled++
	}
	return err
}

// operatorCommand takes one command of an operator.
func (ap *applier) operatorCommand(c *staging.Command) (Outcome, error) {
	if c.Verb == staging.VerbPause || c.Verb == staging.VerbResume {
		ap.paused = c.Verb == staging.VerbPause
		return OutcomeDone, nil
	}
	e, ok, err := ap.get(c.Key)
	switch {
	case err != nil:
		return 0, err
	case !ok:
		ap.count.idle++
		return OutcomeNotPending, nil
	case e.Flags.Has(entry.Doomed):
		ap.count.idle++
		return OutcomeDelivering, nil
	case c.Verb == staging.VerbMove:
		return ap.move(e, c)
	}
	return ap.withdraw(e, string(c.ID))
}

// withdraw cancels a record.
func (ap *applier) withdraw(e entry.Entry, id string) (Outcome, error) {
	done := true
	if ap.mayDrop(e) {
		ap.forgo(e)
		ap.drop(e)
	} else {
		// This time it is delivered; of a recurring one the rest is cancelled.
		done = e.Flags.Has(entry.Recurs)
		e.Flags |= entry.Doomed
		ap.reflag(e)
	}
	if id != "" {
		if err := ap.unname(id, e.Position); err != nil {
			return 0, err
		}
	}
	if !done {
		ap.count.idle++
		return OutcomeDelivering, nil
	}
	ap.count.cancelled++
	return OutcomeDone, nil
}

// move gives a record another due time. One that was delivered, or is on its way, gets it as well:
// whether it was is known to one who follows the logs and not to one who reads the staging log
// alone, and both must come to the same. Then it means nothing, unless a crash takes the delivery
// back.
func (ap *applier) move(e entry.Entry, c *staging.Command) (Outcome, error) {
	if e.Due == c.Due {
		ap.count.moved++
		return OutcomeDone, nil
	}
	scheduled := e.Due
	if e.Flags.Has(entry.Moved) {
		pl, ok, err := ap.place(e.Position)
		if err != nil {
			return 0, err
		}
		if !ok {
			return 0, fmt.Errorf("%w: %s was moved and has no place", index.ErrFailed, e.Position)
		}
		scheduled = pl.Scheduled
	}
	moved := e
	moved.Due = c.Due
	moved.Flags = moved.Flags&^(entry.DueNow|entryStays) | entry.Moved
	stays := ap.onMove != nil && ap.isInMemory(e) && ap.onMove(e, moved)
	if !stays {
		ap.forgo(e) // what is on its way is counted when it lands
	}
	ap.drop(e)
	if stays {
		moved.Flags |= entryStays
		ap.odd++
	}
	ap.track(moved, string(c.ID))
	ap.places[e.First()] = index.Place{Key: moved.Key, Scheduled: scheduled}
	if stays || e.Flags.Has(entry.Landed) {
		ap.count.idle++
		return OutcomeDelivering, nil
	}
	ap.count.moved++
	return OutcomeDone, nil
}
