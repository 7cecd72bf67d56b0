package run

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

type factReader interface {
	// Fact returns a value that the caller may keep, but must not change.
	Fact(key string) (value []byte, ok bool, err error)
}

// Facts reads the facts of a partition.
type Facts interface {
	factReader
	// FactKeys calls fn with the keys in [from, to) until fn returns false. Decide needs no order. For
	// all other callers the keys must ascend.
	FactKeys(from, to string, fn func(key string) bool) error
}

// draft is a run as the earlier requests of a decision have left it.
type draft struct {
	Head
	stored    Head
	isChanged bool
	// isForgotten means that the stored values are gone. forgotten has their keys. If hasRemains is
	// set, the expired head stays until a later decision has forgotten the others.
	isForgotten, hasRemains bool
	forgotten               []string
	added                   []Value
	places                  map[Label]int // in added
	// isWhole means that the run has no values besides copied and added.
	isWhole bool
	copied  []Value
	// After a restart, forgotten has the keys of the round's values, and consumed the digests to keep.
	hasRestarted bool
	consumed     []string
}

// decision is the state of Decide. After err is set, its reads find nothing.
type decision struct {
	Context
	facts     Facts
	err       error
	drafts    map[string]*draft
	order     []*draft
	marks     map[int32]Stamp // the changed ones
	change    Change
	forgotten int // the number of values
}

// workMax bounds the values that a decision forgets, and the runs that it has loaded before a
// request. It keeps a batch far below the size that a log can take.
const workMax = 25_000

// load returns the draft of a run, which need not exist. It forgets an expired run.
func (x *decision) load(id string) *draft {
	if d := x.drafts[id]; d != nil {
		return d
	}
	d := &draft{}
	if c := x.Recent.Get(id); c.Run != nil {
		d.stored, d.copied, d.isWhole = c.Head, c.Values, true
	} else {
		var err error
		d.stored, err = readHead(x.facts, id)
		d.isWhole, x.err = !d.stored.exists(), cmp.Or(x.err, err)
	}
	d.Head = d.stored
	x.drafts[id], x.order = d, append(x.order, d)
	if d.isExpired(cmp.Or(x.HeldAt, x.Now)) {
		x.forget(d)
	}
	return d
}

// eachKeyIn calls fn with the stored keys in a range, until it returns false.
func (x *decision) eachKeyIn(r keyRange, fn func(key string) bool) {
	err := x.facts.FactKeys(r.from, r.to, fn)
	x.err = cmp.Or(x.err, err)
}

func (x *decision) forget(d *draft) {
	if d.stored.exists() && !d.isForgotten {
		consumed := consumedKey(d.ID, "")
		x.eachKeyIn(prefixRange(valuesKey(d.ID)), func(key string) bool {
			d.hasRemains = x.forgotten >= workMax
			if d.hasRemains {
				return false
			}
			d.forgotten, x.forgotten = append(d.forgotten, key), x.forgotten+1
			if digest, isConsumed := strings.CutPrefix(key, consumed); isConsumed {
				expiry, _ := x.consumedUntil(d, digest)
				d.forgotten = append(d.forgotten, expiryKey(expiry, digest, d.ID))
			}
			return true
		})
		slices.Sort(d.forgotten)
	}
	d.isForgotten, d.isChanged, d.added, d.places = true, true, nil, nil
	d.isWhole, d.copied = !d.hasRemains, nil
	if d.hasRemains {
		d.Due = min(d.Due, cmp.Or(x.HeldAt, x.Now))
	} else {
		d.Head = Head{ID: d.ID}
	}
}

func (x *decision) find(d *draft, l Label) (v Value, ok bool) {
	if i, isAdded := d.places[l]; isAdded {
		return d.added[i], true
	}
	if i := slices.IndexFunc(d.copied, func(v Value) bool { return v.Label == l }); i >= 0 {
		return d.copied[i], true
	}
	if d.isForgotten || d.isWhole {
		return v, false
	}
	v, ok, err := readValue(x.facts, d.ID, d.keyOf(l))
	if !ok && err == nil && l.Kind == KindSignal && d.shelves.olderCount > 0 {
		v, ok, err = readValue(x.facts, d.ID, valueKey(d.ID, d.shelves.older, l))
	}
	x.err = cmp.Or(x.err, err)
	return v, ok
}

func (x *decision) touch(d *draft) {
	d.isChanged, d.ChangedAt, d.Birth = true, x.Now, cmp.Or(d.Birth, x.Stamp)
}

var null = json.RawMessage("null")

// add stores a value whose label is new.
func (x *decision) add(d *draft, v Value) {
	x.touch(d)
	if len(v.Data) == 0 {
		v.Data = null
	}
	if d.places == nil {
		d.places = map[Label]int{}
	}
	v.Sequence, v.At, v.round = d.nextSequence(), x.Now, d.roundOf(v.Kind)
	d.places[v.Label], d.added = len(d.added), append(d.added, v)
	d.Count, d.Bytes = d.Count+1, d.Bytes+v.size()
}

func (v *Value) size() int64 { return int64(len(v.Name) + len(v.Key) + len(v.Data)) }

// setTurn makes all earlier jobs and revisions of a run invalid. Unless due is entry.Never, a new
// wake-up follows.
func (x *decision) setTurn(d *draft, due UnixMs) {
	x.touch(d)
	d.Due, d.Turn, d.Revision, d.IsDelayed = max(due, x.Now), x.Stamp, x.Stamp, false
	d.isCancellationUntold = false // The job has it.
	if due == entry.Never {
		d.Turn = Stamp{}
	}
}

// finish turns the drafts into a change.
func (x *decision) finish() {
	var delta Counts
	for _, d := range x.order {
		if !d.isChanged {
			continue
		}
		x.store(d)
		x.moveWakeUp(d)
		x.change.drafts = append(x.change.drafts, d)
		if d.stored.exists() {
			delta[slices.Index(States[:], d.stored.State)]--
		}
		if d.exists() {
			delta[slices.Index(States[:], d.State)]++
		}
	}
	for _, partition := range slices.Sorted(maps.Keys(x.marks)) {
		x.keep(markKey(partition), encodeMark(x.marks[partition]))
	}
	if delta != (Counts{}) {
		counts, err := x.Recent.count(x.facts)
		counts.Add(delta)
		x.change.counts, x.err = &counts, cmp.Or(x.err, err)
		x.keep(spaceCounts, counts.encode())
	}
}

func (x *decision) keep(key string, value []byte) {
	x.change.Keep = append(x.change.Keep, staging.Fact{Key: key, Value: value})
}

func (x *decision) store(d *draft) {
	c, was := &x.change, &d.stored
	c.Forget = append(c.Forget, d.forgotten...)
	hasMoved := d.State != was.State || d.Due != was.Due
	if was.exists() && hasMoved {
		c.Forget = append(c.Forget, dueKey(was.State, was.Due, d.ID))
	}
	if !d.exists() {
		if was.exists() {
			c.Forget = append(c.Forget, HeadKey(d.ID))
		}
		return
	}
	x.keep(HeadKey(d.ID), d.encode())
	if hasMoved {
		x.keep(dueKey(d.State, d.Due, d.ID), nil)
	}
	for i := range d.added {
		x.keep(d.added[i].key(d.ID), d.added[i].encode())
	}
	expiry := x.Now + UnixMs(x.RetentionMs)
	for _, digest := range d.consumed {
		x.keep(consumedKey(d.ID, digest), encodeExpiry(expiry))
		x.keep(expiryKey(expiry, digest, d.ID), nil)
	}
}

func (x *decision) moveWakeUp(d *draft) {
	if d.Turn == d.stored.Turn {
		return
	}
	c, hasTurn := &x.change, d.Turn != Stamp{}
	// A timed wake-up replaces the earlier one. One that is already due is accepted unseen.
	if d.stored.Turn != (Stamp{}) && d.stored.Due > x.Now && (!hasTurn || d.Due <= x.Now) {
		c.Cancel = append(c.Cancel, d.ID)
	}
	if hasTurn {
		turn := entry.Position(d.Turn).AppendText(nil)
		c.WakeUps = append(c.WakeUps, staging.WakeUp{ID: d.ID, Value: turn, Due: d.Due})
	}
}
