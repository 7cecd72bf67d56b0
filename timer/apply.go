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
	ap := &applier{index: ix, p: p, base: noBase}
	ap.update, ap.removed = map[entry.Position]entry.Entry{}, map[entry.Position]bool{}
	ap.names, ap.added = map[string]nameChange{}, map[entry.Position]int{}
	ap.places = map[entry.Position]index.Place{}
	return ap
}

// staged takes a staged batch and returns how many of its records a producer waits for.
func (ap *applier) staged(b batch.Batch) (dueNow int, err error) {
	ap.base, ap.dueNow, ap.dueNowAt = b.BaseOffset(), 0, 0
	defer func() { ap.base = noBase }()
	w := staging.Walk(b)
	for {
		e, d, ok, err := w.Next()
		if err != nil || !ok {
			return ap.dueNow, err
		}
		stated, known := ap.states.Of(e.Position)
		switch {
		case d.Action == staging.ActionDrop:
		case d.Action == staging.ActionCancel:
			err = ap.cancel(&d)
		case known:
			err = ap.withTerms(stated.ApplyTo(e), &d)
			ap.reschedule(e.Position, stated.Scheduled)
		case e.Flags.Has(entry.HasTerms):
			err = ap.withTerms(e, &d)
		case ap.isDelivered == nil || !ap.isDelivered(e.Position):
			ap.append(e)
			ap.unseen = true
		}
		if err != nil {
			return ap.dueNow, fmt.Errorf("staging offset %d: %w", e.Offset, err)
		}
	}
}

// noBase is the base offset of no batch.
const noBase Offset = -1

// append adds an entry.
func (ap *applier) append(e entry.Entry) {
	ap.add = append(ap.add, e)
	if e.Flags.Has(entry.DueNow) {
		ap.dueNow++
		ap.dueNowAt = max(ap.dueNowAt, e.Due)
	}
}

// cancel takes a record that cancels another.
func (ap *applier) cancel(d *staging.Decision) error {
	terms, err := d.Terms()
	if err != nil {
		return err
	}
	killed, err := ap.end(d, terms.Cancel)
	ap.count.cancelled += killed
	if killed == 0 && len(terms.Elsewhere) == 0 { // else another partition counts it
		ap.count.idle++
	}
	return err
}

// reschedule corrects the scheduled time of a record, if it has a place.
func (ap *applier) reschedule(first entry.Position, scheduled UnixMs) {
	if pl, ok := ap.places[first]; ok && !pl.Gone {
		pl.Scheduled = scheduled
		ap.places[first] = pl
	}
}

// withTerms takes a record whose decision has terms, or that has a record state.
func (ap *applier) withTerms(e entry.Entry, d *staging.Decision) error {
	terms, err := d.Terms()
	if err != nil {
		return err
	}
	if e.Flags.Has(entry.Named) {
		killed, err := ap.end(d, terms.ID)
		if err != nil {
			return err
		}
		ap.count.replaced += killed
	}
	if ap.isDelivered != nil && ap.isDelivered(e.Position) {
		if !e.Flags.Has(entry.Recurs) {
			return nil // a name that it took is gone
		}
		e.Flags |= entry.Landed
		e.Flags &^= entry.DueNow
	}
	ap.track(e, string(terms.ID))
	return nil
}

// track adds an entry with terms, or one that was moved.
func (ap *applier) track(e entry.Entry, id string) {
	if e.IsPlaced() {
		ap.places[e.First()] = index.Place{Key: e.Key, Scheduled: e.Due}
	}
	if e.Flags.Has(entry.Landed) {
		ap.landings++
	}
	ap.added[e.Position] = len(ap.add)
	ap.append(e)
	if id != "" {
		ap.names[id] = nameChange{key: e.Key}
	}
}

// named returns the entry that has an id.
func (ap *applier) named(id string) (e entry.Entry, ok bool, err error) {
	name, known := ap.names[id]
	if !known {
		ap.lookUps++
		if name.key, ok, err = ap.index.Named(ap.p, id); err != nil || !ok {
			return entry.Entry{}, false, err
		}
	}
	if name.gone {
		return entry.Entry{}, false, nil
	}
	return ap.get(name.key)
}

// get returns an entry as the change leaves it.
func (ap *applier) get(k entry.Key) (e entry.Entry, ok bool, err error) {
	if i, ok := ap.added[k.Position]; ok {
		return ap.add[i], ap.add[i].Key == k, nil
	}
	if ap.removed[k.Position] {
		return entry.Entry{}, false, nil
	}
	if e, ok := ap.update[k.Position]; ok {
		return e, e.Key == k, nil
	}
	return ap.index.Get(ap.p, k)
}

// place returns the place of a record as the change leaves it.
func (ap *applier) place(p entry.Position) (pl index.Place, ok bool, err error) {
	if pl, ok := ap.places[p.First()]; ok {
		return pl, !pl.Gone, nil
	}
	return ap.index.Place(ap.p, p.First())
}

// find is get for a key whose due time may be one that the record had before it was moved.
func (ap *applier) find(k entry.Key) (e entry.Entry, ok bool, err error) {
	if e, ok, err = ap.get(k); err != nil || ok {
		return e, ok, err
	}
	pl, ok, err := ap.place(k.Position)
	if err != nil || !ok || pl.Key.Position != k.Position {
		return entry.Entry{}, false, err
	}
	return ap.get(pl.Key)
}

// kill takes the pending record of an id away, if there is one.
func (ap *applier) kill(id string) (killed bool, err error) {
	e, ok, err := ap.named(id)
	if err != nil || !ok {
		return false, err
	}
	ap.names[id] = nameChange{gone: true}
	if !ap.mayDrop(e) {
		e.Flags |= entry.Doomed
		ap.reflag(e)
		return e.Flags.Has(entry.Recurs), nil // this time it is delivered
	}
	ap.forgo(e)
	ap.drop(e)
	return true, nil
}

// isInMemory says whether an entry may be in the schedule's memory: it is in the index, or was and
// has another key now.
func (ap *applier) isInMemory(e entry.Entry) bool {
	_, fresh := ap.added[e.Position]
	return !fresh || e.Flags.Has(entryStays)
}

// mayDrop says whether an entry may go: one that is on its way to the partition log may not.
func (ap *applier) mayDrop(e entry.Entry) bool {
	return ap.onDrop == nil || !ap.isInMemory(e) || ap.onDrop(e)
}

// reflag gives an entry other flags.
func (ap *applier) reflag(e entry.Entry) {
	if i, ok := ap.added[e.Position]; ok {
		ap.add[i].Flags = e.Flags
		return
	}
	ap.update[e.Position] = e
}

// forgo takes note that an entry will not be delivered.
func (ap *applier) forgo(e entry.Entry) {
	switch {
	case !e.Flags.Has(entry.DueNow):
	case e.Base() == ap.base:
		ap.dueNow--
	case ap.onForgone != nil:
		ap.onForgone(e.Offset)
	}
}

// drop takes an entry out.
func (ap *applier) drop(e entry.Entry) {
	if e.Flags.Has(entry.Landed) {
		ap.landings--
	}
	if e.IsPlaced() {
		ap.places[e.First()] = index.Place{Key: entry.Key{Position: e.First()}, Gone: true}
	}
	if i, ok := ap.added[e.Position]; ok {
		ap.add[i].Flags |= entryGone
		ap.odd++
		delete(ap.added, e.Position)
		return
	}
	delete(ap.update, e.Position)
	ap.freed += int64(e.Length)
	ap.remove = append(ap.remove, e.Key)
	ap.removed[e.Position] = true
}

// land takes out an entry without terms that was delivered.
func (ap *applier) land(e entry.Entry) {
	if e.Flags.Has(entry.Moved) {
		ap.drop(e)
		return
	}
	ap.freed += int64(e.Length)
	ap.remove = append(ap.remove, e.Key)
	ap.unseen = true
}

// unname forgets an id, if it is that of the entry with the given position.
func (ap *applier) unname(id string, p entry.Position) error {
	name, known := ap.names[id]
	if !known {
		var ok bool
		var err error
		ap.lookUps++
		if name.key, ok, err = ap.index.Named(ap.p, id); err != nil || !ok {
			return err
		}
	}
	if !name.gone && name.key.Position == p {
		ap.names[id] = nameChange{gone: true}
	}
	return nil
}

// landed takes a delivery that the partition log's high watermark has passed: an entry of the index
// that has an id or recurs. doomed says that it was cancelled or replaced on its way.
func (ap *applier) landed(e entry.Entry, id string, doomed bool) error {
	if e.Flags.Has(entry.Recurs) && !doomed {
		e.Flags |= entry.Landed
		e.Flags &^= entry.DueNow
		ap.reflag(e)
		return nil
	}
	ap.drop(e)
	if id == "" {
		return nil
	}
	return ap.unname(id, e.Position)
}

// length is how much has been collected.
func (ap *applier) length() int {
	return len(ap.add) + len(ap.remove) + len(ap.update) + len(ap.names) + len(ap.places)
}

// take moves what was collected into a change, and counts in a what is pending after it. The
// applier is then empty.
func (ap *applier) take(c *index.Change, a *index.Applied) {
	stays := 0
	if ap.odd > 0 {
		kept := ap.add[:0]
		for _, e := range ap.add {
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
		ap.add, ap.odd = kept, 0
	}
	a.Pending += int64(len(ap.add)+stays) - int64(len(ap.remove))
	for i := range ap.add {
		a.PendingBytes += int64(ap.add[i].Length)
	}
	a.PendingBytes -= ap.freed
	c.Add = append(c.Add, ap.add...)
	c.Remove = append(c.Remove, ap.remove...)
	for _, e := range ap.update {
		c.Update = append(c.Update, e)
	}
	for id, name := range ap.names {
		c.Names = append(c.Names, index.Name{ID: id, Key: name.key, Gone: name.gone})
	}
	for _, pl := range ap.places {
		c.Places = append(c.Places, pl)
	}
	ap.add, ap.remove, ap.freed, ap.unseen = ap.add[:0], ap.remove[:0], 0, false
	clear(ap.places)
	clear(ap.update)
	clear(ap.removed)
	clear(ap.names)
	clear(ap.added)
}

// The flags of an entry of applier.add. They are never stored.
const (
	// entryGone: it is not added after all.
	entryGone entry.Flags = 1 << 15
	// entryStays: it is on its way to the partition log, or awaiting, and stays there.
	entryStays entry.Flags = 1 << 14
)

// end takes away what waits under the id that a decision takes or cancels, and returns how much
// that was.
func (ap *applier) end(d *staging.Decision, id []byte) (count int64, err error) {
	names := []string{string(id)}
	if d.Flags&staging.FlagQuotedIDs != 0 {
		names = append(names, quotedID(string(id)))
	}
	for _, name := range names {
		killed, err := ap.kill(name)
		if err != nil {
			return count, err
		}
		if killed {
			count++
		}
	}
	return count, nil
}
