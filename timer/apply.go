package timer

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// applier takes the batches of a staging log in their order and collects what they change in the
// index: records come, cancels and replacements take earlier ones away, commands move recurring
// ones on. What it does depends on the log alone: a rebuild comes to the same.
//
// A change is looked up before the index, so that what one batch did is seen by the next.
type applier struct {
	index index.Index
	p     index.PartitionNumber

	add     []entry.Entry
	odd     int                            // entries of add with a flag that is never stored
	update  map[entry.Position]entry.Entry // of the index: other flags
	remove  []entry.Key                    // of the index
	removed map[entry.Position]bool        // the same, of those with terms
	freed   int64                          // bytes of the records of remove
	names   map[string]nameChange          // what the change says of ids
	places  map[entry.Position]index.Place // likewise, by the first occurrence
	added   map[entry.Position]int         // where in add those with terms, or moved, are
	count   settledCount
	paused  bool  // by the commands so far
	lookUps int64 // of ids, in the index
	// landings counts the entries that wait for the command which follows their delivery. Only a
	// rebuild sees all of them.
	landings int64

	// unseen says that there are entries in add or remove that get does not know of: they have no
	// terms, and so many come that each would cost. An operator's command must not be taken then.
	unseen bool

	// isDelivered says that a rebuild knows of a delivery; nil: it is not a rebuild.
	isDelivered func(p entry.Position) bool
	// states is what a rebuild knows of pending records beside the log; nil: it is not a rebuild.
	states *staging.KnownStates
	// onDrop is called for each entry of the index that goes without a delivery, or whose time
	// changes, and returns whether it may: one on its way to the partition log stays until it
	// lands. nil: yes.
	onDrop func(e entry.Entry) bool
	// onMove is called for each entry of the index that an operator gives another time, and returns
	// whether it stays where it is in memory: on its way, or awaiting. nil: no.
	onMove func(e, moved entry.Entry) bool
	// onForgone is called for a record of an earlier batch that was due at its append and will not
	// be delivered.
	onForgone func(o Offset)

	base   Offset // of the staged batch that is being taken; -1: none
	dueNow int    // its records that a producer waits for
	// dueNowAt is the latest time of one of them: that of the append.
	dueNowAt UnixMs
}

// nameChange is what a change says of an id.
type nameChange struct {
	key  entry.Key
	gone bool
}

// settledCount counts what became of records other than a delivery.
type settledCount struct {
	cancelled, replaced, expired int64
	idle                         int64 // cancels, and an operator's moves, of what was not there
	moved                        int64
}

func newApplier(ix index.Index, p index.PartitionNumber) *applier {
	l := &applier{index: ix, p: p, base: noBase}
	l.update, l.removed = map[entry.Position]entry.Entry{}, map[entry.Position]bool{}
	l.names, l.added = map[string]nameChange{}, map[entry.Position]int{}
	l.places = map[entry.Position]index.Place{}
	return l
}

// staged takes a staged batch and returns how many of its records a producer waits for.
func (l *applier) staged(b batch.Batch) (dueNow int, err error) {
	l.base, l.dueNow, l.dueNowAt = b.BaseOffset(), 0, 0
	defer func() { l.base = noBase }()
	w := staging.Walk(b)
	for {
		e, d, ok, err := w.Next()
		if err != nil || !ok {
			return l.dueNow, err
		}
		stated, known := l.states.Of(e.Position)
		switch {
		case d.Action == staging.ActionDrop:
		case d.Action == staging.ActionCancel:
			err = l.cancel(&d)
		case known:
			err = l.withTerms(stated.ApplyTo(e), &d)
			l.reschedule(e.Position, stated.Scheduled)
		case e.Flags.Has(entry.HasTerms):
			err = l.withTerms(e, &d)
		case l.isDelivered == nil || !l.isDelivered(e.Position):
			l.append(e)
			l.unseen = true
		}
		if err != nil {
			return l.dueNow, fmt.Errorf("staging offset %d: %w", e.Offset, err)
		}
	}
}

// noBase is the base offset of no batch.
const noBase Offset = -1

// append adds an entry.
func (l *applier) append(e entry.Entry) {
	l.add = append(l.add, e)
	if e.Flags.Has(entry.DueNow) {
		l.dueNow++
		l.dueNowAt = max(l.dueNowAt, e.Due)
	}
}

// cancel takes a record that cancels another.
func (l *applier) cancel(d *staging.Decision) error {
	terms, err := d.Terms()
	if err != nil {
		return err
	}
	killed, err := l.end(d, terms.Cancel)
	l.count.cancelled += killed
	if killed == 0 && len(terms.Elsewhere) == 0 { // else another partition counts it
		l.count.idle++
	}
	return err
}

// reschedule corrects the scheduled time of a record, if it has a place.
func (l *applier) reschedule(first entry.Position, scheduled UnixMs) {
	if pl, ok := l.places[first]; ok && !pl.Gone {
		pl.Scheduled = scheduled
		l.places[first] = pl
	}
}

// withTerms takes a record whose decision has terms, or that has a record state.
func (l *applier) withTerms(e entry.Entry, d *staging.Decision) error {
	terms, err := d.Terms()
	if err != nil {
		return err
	}
	if e.Flags.Has(entry.Named) {
		killed, err := l.end(d, terms.ID)
		if err != nil {
			return err
		}
		l.count.replaced += killed
	}
	if l.isDelivered != nil && l.isDelivered(e.Position) {
		if !e.Flags.Has(entry.Recurs) {
			return nil // a name that it took is gone
		}
		e.Flags |= entry.Landed
		e.Flags &^= entry.DueNow
	}
	l.track(e, string(terms.ID))
	return nil
}

// track adds an entry with terms, or one that was moved.
func (l *applier) track(e entry.Entry, id string) {
	if e.IsPlaced() {
		l.places[e.First()] = index.Place{Key: e.Key, Scheduled: e.Due}
	}
	if e.Flags.Has(entry.Landed) {
		l.landings++
	}
	l.added[e.Position] = len(l.add)
	l.append(e)
	if id != "" {
		l.names[id] = nameChange{key: e.Key}
	}
}

// named returns the entry that has an id.
func (l *applier) named(id string) (e entry.Entry, ok bool, err error) {
	name, known := l.names[id]
	if !known {
		l.lookUps++
		if name.key, ok, err = l.index.Named(l.p, id); err != nil || !ok {
			return entry.Entry{}, false, err
		}
	}
	if name.gone {
		return entry.Entry{}, false, nil
	}
	return l.get(name.key)
}

// get returns an entry as the change leaves it.
func (l *applier) get(k entry.Key) (e entry.Entry, ok bool, err error) {
	if i, ok := l.added[k.Position]; ok {
		return l.add[i], l.add[i].Key == k, nil
	}
	if l.removed[k.Position] {
		return entry.Entry{}, false, nil
	}
	if e, ok := l.update[k.Position]; ok {
		return e, e.Key == k, nil
	}
	return l.index.Get(l.p, k)
}

// place returns the place of a record as the change leaves it.
func (l *applier) place(p entry.Position) (pl index.Place, ok bool, err error) {
	if pl, ok := l.places[p.First()]; ok {
		return pl, !pl.Gone, nil
	}
	return l.index.Place(l.p, p.First())
}

// find is get for a key whose due time may be one that the record had before it was moved.
func (l *applier) find(k entry.Key) (e entry.Entry, ok bool, err error) {
	if e, ok, err = l.get(k); err != nil || ok {
		return e, ok, err
	}
	pl, ok, err := l.place(k.Position)
	if err != nil || !ok || pl.Key.Position != k.Position {
		return entry.Entry{}, false, err
	}
	return l.get(pl.Key)
}

// kill takes the pending record of an id away, if there is one.
func (l *applier) kill(id string) (killed bool, err error) {
	e, ok, err := l.named(id)
	if err != nil || !ok {
		return false, err
	}
	l.names[id] = nameChange{gone: true}
	if !l.mayDrop(e) {
		e.Flags |= entry.Doomed
		l.reflag(e)
		return e.Flags.Has(entry.Recurs), nil // this time it is delivered
	}
	l.forgo(e)
	l.drop(e)
	return true, nil
}

// isInMemory says whether an entry may be in the schedule's memory: it is in the index, or was and
// has another key now.
func (l *applier) isInMemory(e entry.Entry) bool {
	_, fresh := l.added[e.Position]
	return !fresh || e.Flags.Has(entryStays)
}

// mayDrop says whether an entry may go: one that is on its way to the partition log may not.
func (l *applier) mayDrop(e entry.Entry) bool {
	return l.onDrop == nil || !l.isInMemory(e) || l.onDrop(e)
}

// reflag gives an entry other flags.
func (l *applier) reflag(e entry.Entry) {
	if i, ok := l.added[e.Position]; ok {
		l.add[i].Flags = e.Flags
		return
	}
	l.update[e.Position] = e
}

// forgo takes note that an entry will not be delivered.
func (l *applier) forgo(e entry.Entry) {
	switch {
	case !e.Flags.Has(entry.DueNow):
	case e.Base() == l.base:
		l.dueNow--
	case l.onForgone != nil:
		l.onForgone(e.Offset)
	}
}

// drop takes an entry out.
func (l *applier) drop(e entry.Entry) {
	if e.Flags.Has(entry.Landed) {
		l.landings--
	}
	if e.IsPlaced() {
		l.places[e.First()] = index.Place{Key: entry.Key{Position: e.First()}, Gone: true}
	}
	if i, ok := l.added[e.Position]; ok {
		l.add[i].Flags |= entryGone
		l.odd++
		delete(l.added, e.Position)
		return
	}
	delete(l.update, e.Position)
	l.freed += int64(e.Length)
	l.remove = append(l.remove, e.Key)
	l.removed[e.Position] = true
}

// land takes out an entry without terms that was delivered.
func (l *applier) land(e entry.Entry) {
	if e.Flags.Has(entry.Moved) {
		l.drop(e)
		return
	}
	l.freed += int64(e.Length)
	l.remove = append(l.remove, e.Key)
	l.unseen = true
}

// unname forgets an id, if it is that of the entry with the given position.
func (l *applier) unname(id string, p entry.Position) error {
	name, known := l.names[id]
	if !known {
		var ok bool
		var err error
		l.lookUps++
		if name.key, ok, err = l.index.Named(l.p, id); err != nil || !ok {
			return err
		}
	}
	if !name.gone && name.key.Position == p {
		l.names[id] = nameChange{gone: true}
	}
	return nil
}

// landed takes a delivery that the partition log's high watermark has passed: an entry of the index
// that has an id or recurs. doomed says that it was cancelled or replaced on its way.
func (l *applier) landed(e entry.Entry, id string, doomed bool) error {
	if e.Flags.Has(entry.Recurs) && !doomed {
		e.Flags |= entry.Landed
		e.Flags &^= entry.DueNow
		l.reflag(e)
		return nil
	}
	l.drop(e)
	if id == "" {
		return nil
	}
	return l.unname(id, e.Position)
}

// length is how much has been collected.
func (l *applier) length() int {
	return len(l.add) + len(l.remove) + len(l.update) + len(l.names) + len(l.places)
}

// take moves what was collected into a change, and counts in a what is pending after it. The
// applier is then empty.
func (l *applier) take(c *index.Change, a *index.Applied) {
	stays := 0
	if l.odd > 0 {
		kept := l.add[:0]
		for _, e := range l.add {
			switch {
			case e.Flags.Has(entryGone):
			case e.Flags.Has(entryStays):
				e.Flags &^= entryStays
				c.Update = append(c.Update, e)
				a.PendingBytes += int64(e.Length)
				stays++
			default:
				kept = append(kept, e)
			}
		}
		l.add, l.odd = kept, 0
	}
	a.Pending += int64(len(l.add)+stays) - int64(len(l.remove))
	for i := range l.add {
		a.PendingBytes += int64(l.add[i].Length)
	}
	a.PendingBytes -= l.freed
	c.Add = append(c.Add, l.add...)
	c.Remove = append(c.Remove, l.remove...)
	for _, e := range l.update {
		c.Update = append(c.Update, e)
	}
	for id, name := range l.names {
		c.Names = append(c.Names, index.Name{ID: id, Key: name.key, Gone: name.gone})
	}
	for _, pl := range l.places {
		c.Places = append(c.Places, pl)
	}
	l.add, l.remove, l.freed, l.unseen = l.add[:0], l.remove[:0], 0, false
	clear(l.places)
	clear(l.update)
	clear(l.removed)
	clear(l.names)
	clear(l.added)
}

// The flags of an entry of applier.add. They are never stored.
const (
	// entryGone: it is not added after all.
	entryGone entry.Flags = 1 << 15
	// entryStays: it is on its way to the partition log, or awaiting, and stays there.
	entryStays entry.Flags = 1 << 14
)
