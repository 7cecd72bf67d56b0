package timer

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// mustApply says whether what was collected must be in the index before a command batch is taken.
func (l *applier) mustApply(b batch.Batch) (bool, error) {
	if !l.unseen || b.Kind() != batch.KindCommand {
		return false, nil
	}
	return staging.HasOperatorCommand(b)
}

// commands takes a command batch, and returns what an operator's commands came to.
func (l *applier) commands(b batch.Batch) (outcomes []Outcome, err error) {
	commands, err := staging.ReadCommands(b)
	if err != nil {
		return nil, err
	}
	for i := range commands {
		if l.states.Covers(&commands[i], b.BaseOffset()) {
			continue
		}
		if !commands[i].Verb.IsOperatorVerb() {
			if err := l.command(&commands[i]); err != nil {
				return nil, err
			}
			continue
		}
		one, err := l.operatorCommand(&commands[i])
		if err != nil {
			return nil, err
		}
		outcomes = append(outcomes, one)
	}
	return outcomes, nil
}

// command takes one command of the leader.
func (l *applier) command(c *staging.Command) error {
	if c.Verb >= staging.VerbReplacedElsewhere {
		return l.elsewhere(c)
	}
	find := l.find // that it was delivered is true of it whatever its time is now
	if c.Verb == staging.VerbExpire {
		find = l.get
	}
	e, ok, err := find(c.Key)
	if err != nil || !ok {
		return err // cancelled or replaced meanwhile
	}
	id := string(c.ID)
	l.mayDrop(e)
	l.drop(e)
	if c.Verb == staging.VerbNext {
		e.Due, e.Occurrence = c.Due, e.Occurrence+1
		e.Flags &^= entry.Landed | entry.DueNow | entry.Moved | entryStays
		if l.isDelivered != nil && l.isDelivered(e.Position) {
			e.Flags |= entry.Landed
		}
		l.track(e, id)
		return nil
	}
	if c.Verb == staging.VerbExpire {
		l.count.expired++
		l.forgo(e)
	}
	if id == "" {
		return nil
	}
	return l.unname(id, c.Key.Position)
}

// elsewhere takes a command that another partition has caused: the record that waits here under an
// id goes, if it was staged before that was accepted.
func (l *applier) elsewhere(c *staging.Command) error {
	e, ok, err := l.named(string(c.ID))
	if err != nil || !ok || e.First().Compare(c.Key.Position) >= 0 {
		return err
	}
	killed, err := l.kill(string(c.ID))
	switch {
	case !killed:
	case c.Verb == staging.VerbReplacedElsewhere:
		l.count.replaced++
	default:
		l.count.cancelled++
	}
	return err
}

// operatorCommand takes one command of an operator.
func (l *applier) operatorCommand(c *staging.Command) (Outcome, error) {
	if c.Verb == staging.VerbPause || c.Verb == staging.VerbResume {
		l.paused = c.Verb == staging.VerbPause
		return OutcomeDone, nil
	}
	e, ok, err := l.get(c.Key)
	switch {
	case err != nil:
		return 0, err
	case !ok:
		l.count.idle++
		return OutcomeNotPending, nil
	case e.Flags.Has(entry.Doomed):
		l.count.idle++
		return OutcomeDelivering, nil
	case c.Verb == staging.VerbMove:
		return l.move(e, c)
	}
	return l.withdraw(e, string(c.ID))
}

// withdraw cancels a record.
func (l *applier) withdraw(e entry.Entry, id string) (Outcome, error) {
	done := true
	if l.mayDrop(e) {
		l.forgo(e)
		l.drop(e)
	} else {
		// This time it is delivered; of a recurring one the rest is cancelled.
		done = e.Flags.Has(entry.Recurs)
		e.Flags |= entry.Doomed
		l.reflag(e)
	}
	if id != "" {
		if err := l.unname(id, e.Position); err != nil {
			return 0, err
		}
	}
	if !done {
		l.count.idle++
		return OutcomeDelivering, nil
	}
	l.count.cancelled++
	return OutcomeDone, nil
}

// move gives a record another due time. One that was delivered, or is on its way, gets it as well:
// whether it was is known to one who follows the logs and not to one who reads the staging log
// alone, and both must come to the same. Then it means nothing, unless a crash takes the delivery
// back.
func (l *applier) move(e entry.Entry, c *staging.Command) (Outcome, error) {
	if e.Due == c.Due {
		l.count.moved++
		return OutcomeDone, nil
	}
	scheduled := e.Due
	if e.Flags.Has(entry.Moved) {
		pl, ok, err := l.place(e.Position)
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
	stays := l.onMove != nil && l.isInMemory(e) && l.onMove(e, moved)
	if !stays {
		l.forgo(e) // what is on its way is counted when it lands
	}
	l.drop(e)
	if stays {
		moved.Flags |= entryStays
		l.odd++
	}
	l.track(moved, string(c.ID))
	l.places[e.First()] = index.Place{Key: moved.Key, Scheduled: scheduled}
	if stays || e.Flags.Has(entry.Landed) {
		l.count.idle++
		return OutcomeDelivering, nil
	}
	l.count.moved++
	return OutcomeDone, nil
}
