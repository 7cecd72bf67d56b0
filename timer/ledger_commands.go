package timer

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
)

// mustApply says whether what was collected must be in the index before a command batch is taken.
func (l *ledger) mustApply(b batch.Batch) (bool, error) {
	if !l.unseen || b.Kind() != batch.KindCommand {
		return false, nil
	}
	return hasSteering(b)
}

// commands takes a command batch, and returns what an operator's commands came to.
func (l *ledger) commands(b batch.Batch) (outcomes []Outcome, err error) {
	commands, err := InspectCommands(b)
	if err != nil {
		return nil, err
	}
	for i := range commands {
		if l.past.covers(&commands[i], b.BaseOffset()) {
			continue
		}
		if !commands[i].Verb.isSteering() {
			if err := l.command(&commands[i]); err != nil {
				return nil, err
			}
			continue
		}
		one, err := l.steer(&commands[i])
		if err != nil {
			return nil, err
		}
		outcomes = append(outcomes, one)
	}
	return outcomes, nil
}

// command takes one command of the leader.
func (l *ledger) command(c *Command) error {
	if c.Verb >= VerbReplacedElsewhere {
		return l.elsewhere(c)
	}
	find := l.find // that it was delivered is true of it whatever its time is now
	if c.Verb == VerbExpire {
		find = l.get
	}
	e, ok, err := find(c.Key)
	if err != nil || !ok {
		return err // cancelled or replaced meanwhile
	}
	id := string(c.ID)
	l.mayDrop(e)
	l.drop(e)
	if c.Verb == VerbNext {
		e.Due, e.Occurrence = c.Due, e.Occurrence+1
		e.Flags &^= EntryLanded | EntryDueNow | EntryMoved | entryHeld
		if l.isDelivered != nil && l.isDelivered(e.Position) {
			e.Flags |= EntryLanded
		}
		l.hold(e, id)
		return nil
	}
	if c.Verb == VerbExpire {
		l.count.expired++
		l.unowe(e)
	}
	if id == "" {
		return nil
	}
	return l.unname(id, c.Key.Position)
}

// elsewhere takes a command that another partition has caused: the record that waits here under an
// id goes, if it was staged before that was accepted.
func (l *ledger) elsewhere(c *Command) error {
	e, ok, err := l.named(string(c.ID))
	if err != nil || !ok || e.first().Compare(c.Key.Position) >= 0 {
		return err
	}
	killed, err := l.kill(string(c.ID))
	switch {
	case !killed:
	case c.Verb == VerbReplacedElsewhere:
		l.count.replaced++
	default:
		l.count.cancelled++
	}
	return err
}

// steer takes one command of an operator.
func (l *ledger) steer(c *Command) (Outcome, error) {
	if c.Verb == VerbPause || c.Verb == VerbResume {
		l.paused = c.Verb == VerbPause
		return OutcomeDone, nil
	}
	e, ok, err := l.get(c.Key)
	switch {
	case err != nil:
		return 0, err
	case !ok:
		l.count.idle++
		return OutcomeNotPending, nil
	case e.Flags.has(EntryDoomed):
		l.count.idle++
		return OutcomeDelivering, nil
	case c.Verb == VerbMove:
		return l.move(e, c)
	}
	return l.withdraw(e, string(c.ID))
}

// withdraw cancels a record.
func (l *ledger) withdraw(e Entry, id string) (Outcome, error) {
	done := true
	if l.mayDrop(e) {
		l.unowe(e)
		l.drop(e)
	} else {
		// This time it is delivered; of a recurring one the rest is cancelled.
		done = e.Flags.has(EntryRecurs)
		e.Flags |= EntryDoomed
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
func (l *ledger) move(e Entry, c *Command) (Outcome, error) {
	if e.Due == c.Due {
		l.count.moved++
		return OutcomeDone, nil
	}
	scheduled := e.Due
	if e.Flags.has(EntryMoved) {
		pl, ok, err := l.place(e.Position)
		if err != nil {
			return 0, err
		}
		if !ok {
			return 0, fmt.Errorf("%w: %s was moved and has no place", ErrIndex, e.Position)
		}
		scheduled = pl.Scheduled
	}
	moved := e
	moved.Due = c.Due
	moved.Flags = moved.Flags&^(EntryDueNow|entryHeld) | EntryMoved
	held := l.onMove != nil && l.isInMemory(e) && l.onMove(e, moved)
	if !held {
		l.unowe(e) // what is on its way pays when it lands
	}
	l.drop(e)
	if held {
		moved.Flags |= entryHeld
		l.odd++
	}
	l.hold(moved, string(c.ID))
	l.places[e.first()] = Place{Key: moved.Key, Scheduled: scheduled}
	if held || e.Flags.has(EntryLanded) {
		l.count.idle++
		return OutcomeDelivering, nil
	}
	l.count.moved++
	return OutcomeDone, nil
}
