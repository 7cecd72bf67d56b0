package timer

import (
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
	"github.com/chronosdb/chronosdb/timer/window"
)

// awaiting holds what is in the index and not in the window, though its time has come: records
// that wait for something that is on its way in the staging log. The step owns it.
type awaiting struct {
	entries map[entry.Position]awaitingEntry
	low     entry.Key        // no entry of the index that is here is below it
	fenced  int              // entries that wait for the schedule to follow
	due     []entry.Position // those that need a command: to recur, or to expire
	// unanswered are the deliveries of recurring records whose next time the index does not have yet,
	// by their offsets in the partition log.
	unanswered window.Outstanding
}

// awaitingEntry is one record that waits so.
type awaitingEntry struct {
	entry.Entry
	keptTerms
	until Offset       // fenced: the staging offset to follow to; 0: it waits for a command
	verb  staging.Verb // what it needs, if it is not fenced
	sent  bool         // the command is in the staging log
}

func newAwaiting() *awaiting {
	return &awaiting{entries: map[entry.Position]awaitingEntry{}, low: entry.MaxKey}
}

// put takes an entry in.
func (l *awaiting) put(e awaitingEntry) {
	if _, ok := l.entries[e.Position]; ok {
		return
	}
	l.entries[e.Position] = e
	l.low = entry.Min(l.low, e.Key)
	if e.landing.known {
		l.unanswered.Add(e.landing.base, 1)
	}
	if e.until > 0 {
		l.fenced++
	} else {
		l.due = append(l.due, e.Position)
	}
}

// has says whether a position is here.
func (l *awaiting) has(p entry.Position) bool {
	_, ok := l.entries[p]
	return ok
}

// remove takes an entry out, if it is there.
func (l *awaiting) remove(p entry.Position) bool {
	e, ok := l.entries[p]
	if !ok {
		return false
	}
	delete(l.entries, p)
	if e.landing.known {
		l.unanswered.Done(e.landing.base)
	}
	if e.until > 0 {
		l.fenced--
	}
	if len(l.entries) == 0 {
		l.low, l.due = entry.MaxKey, l.due[:0]
	}
	return true
}

// rekey gives the entry of a recurring record that was moved too late its new key.
func (l *awaiting) rekey(moved entry.Entry) bool {
	e, ok := l.entries[moved.Position]
	if !ok || e.until > 0 || e.verb != staging.VerbNext {
		return false
	}
	e.Entry = moved
	l.entries[moved.Position] = e
	l.low = entry.Min(l.low, moved.Key)
	return true
}

// release takes out those that were fenced and were not cancelled after all, once the schedule has
// followed to an offset: ids may share a hash.
func (l *awaiting) release(to Offset, fn func(e entry.Entry)) {
	if l.fenced == 0 {
		return
	}
	for p, e := range l.entries {
		if e.until > 0 && e.until <= to {
			l.remove(p)
			fn(e.Entry)
		}
	}
}

// commandsMax bounds the commands of one batch, and of one step.
const commandsMax = 16_384

// sendCommands appends the commands that records are awaiting.
func (s *Schedule) sendCommands() (worked bool, err error) {
	st := &s.step
	now := s.wall()
	if len(st.awaiting.due) == 0 || s.mustWait(now) {
		return false, nil
	}
	st.command = st.command[:0]
	n := min(len(st.awaiting.due), commandsMax)
	for _, p := range st.awaiting.due[:n] {
		e, ok := st.awaiting.entries[p]
		if !ok || e.sent {
			continue // cancelled or replaced meanwhile
		}
		c, err := s.commandFor(&e, now)
		if log.IsTransient(err) {
			s.retryLater(now, err)
			return false, nil
		}
		if err != nil {
			return false, err
		}
		st.command = append(st.command, c)
	}
	if len(st.command) > 0 {
		_, err := s.o.Sink.Command(staging.BuildCommands(now, st.command))
		if log.IsTransient(err) {
			s.retryLater(now, err)
			return false, nil
		}
		if err != nil {
			return false, fmt.Errorf("append %d commands: %w", len(st.command), err)
		}
		for i := range st.command {
			p := st.command[i].Key.Position
			e := st.awaiting.entries[p]
			e.sent = true
			st.awaiting.entries[p] = e
		}
	}
	st.awaiting.due = st.awaiting.due[:copy(st.awaiting.due, st.awaiting.due[n:])]
	return true, nil
}

// commandFor decides what becomes of a record that is awaiting.
func (s *Schedule) commandFor(e *awaitingEntry, now UnixMs) (staging.Command, error) {
	if !e.known {
		if err := s.recall(e); err != nil {
			return staging.Command{}, err
		}
	}
	c := staging.Command{Verb: e.verb, Key: e.Key, ID: []byte(e.id)}
	if c.Verb != staging.VerbNext {
		return c, nil
	}
	// An index of a version that did not see to it that the delivery is read again does not know it.
	delivered := min(now, s.o.LastDeliveryMs)
	if e.landing.known {
		var err error
		if delivered, err = s.countsAs(e.landing); err != nil {
			return staging.Command{}, err
		}
	}
	due, ok, err := e.recur.Next(e.Occurrence+1, e.scheduled, delivered)
	if err != nil {
		// The rule was sound when the record was accepted: the zone's data is another one.
		s.logger.Error("a recurring record ends, because its next time cannot be computed",
			zap.Stringer("position", e.Position), zap.Error(err))
	}
	if !ok {
		c.Verb = staging.VerbEnd
	}
	c.Due = due
	return c, nil
}

// recall reads from the staging log what a start does not know of a record that is awaiting.
func (s *Schedule) recall(e *awaitingEntry) error {
	d, err := s.decisionAt(e.Entry)
	if err != nil {
		return err
	}
	terms, err := d.Terms()
	if err != nil {
		return err
	}
	e.keptTerms = keptTerms{id: string(terms.ID), recur: terms.Recur, landing: e.landing}
	e.scheduled, err = s.scheduledFor(e.Entry, &d)
	e.known = err == nil
	return err
}
