package run

import (
	"cmp"
	"fmt"
	"slices"
)

// This file restarts runs, and remembers the keys of the signals that their rounds have consumed.

// shelves says where the signals of a run are. A shelf is the range of keys of one round.
//
// A restart forgets the consumed signals, and a scan of the index pays for each forgotten key in
// its range. New signals thus move on to an unused shelf as soon as one of the two is empty. No
// signal changes its shelf.
type shelves struct {
	newer, older int64 // the rounds
	olderCount   int32 // if it is 0, older is unused
}

// rounds returns those of the shelves in use.
func (s shelves) rounds() []int64 {
	if s.olderCount == 0 {
		return []int64{s.newer}
	}
	return []int64{s.newer, s.older}
}

// next returns the shelves of a round that begins with some signals.
func (s shelves) next(round int64, signals int32) shelves {
	switch {
	case signals == s.olderCount:
		s.newer = round
	case s.olderCount == 0:
		s = shelves{newer: round, older: s.newer, olderCount: signals}
	}
	return s
}

// restart applies a commit with a Restart. It is the only request for its run in a decision, so all
// values are stored ones. It reads no signal that stays.
func (x *decision) restart(d *draft, c *Commit) Result {
	consumed, err := x.checkRestart(d, c.Restart)
	if err != nil {
		return Result{Outcome: Invalid, Detail: fmt.Sprintf("run %q: %v", d.ID, err)}
	}
	isGone := map[Label]bool{}
	for _, v := range append(x.valuesOfRound(d), consumed...) {
		d.forgotten, x.forgotten = append(d.forgotten, v.key(d.ID)), x.forgotten+1
		isGone[v.Label] = true
		d.Count, d.Bytes, d.dropped = d.Count-1, d.Bytes-v.size(), d.dropped+1
	}
	slices.Sort(d.forgotten)
	d.copied = slices.DeleteFunc(slices.Clone(d.copied), func(v Value) bool { return isGone[v.Label] })
	d.isWhole = d.isWhole || d.Count == 0

	for _, v := range consumed {
		if v.round != d.shelves.newer {
			d.shelves.olderCount--
		}
		if !v.isForwarded { // The mark drops its repetition.
			d.consumed = append(d.consumed, digestOf(v.Label))
		}
	}
	signals := d.Count
	if d.IsCancelled {
		signals--
	}
	d.Round++
	d.shelves, d.hasRestarted = d.shelves.next(d.Round, signals), true
	d.Revision, d.Version, d.IsDelayed, d.Reason = x.Stamp, cmp.Or(c.Version, d.Version, 1), false, ""
	if c.Progress != nil {
		d.Progress = c.Progress
	}
	x.add(d, Value{Kind: KindData, Data: c.Restart.Data})
	return x.committed(d, d.stored.Turn)
}

// checkRestart returns the consumed signals.
func (x *decision) checkRestart(d *draft, r *Restart) (consumed []Value, _ error) {
	if d.OpenChildren > 0 {
		return nil, fmt.Errorf("it cannot restart with %d open children; wait for their results first",
			d.OpenChildren)
	}
	isListed := map[SignalLabel]bool{}
	for _, s := range r.Consumed {
		v, isStored := x.find(d, s.label())
		if !isStored || isListed[s] {
			return nil, fmt.Errorf("its restart consumes %s with the key %q, which it does not have, or "+
				"names it twice", s.label().describe(), s.Key)
		}
		consumed, isListed[s] = append(consumed, v), true
	}
	return consumed, nil
}

// valuesOfRound returns the stored values that belong to the present round.
func (x *decision) valuesOfRound(d *draft) (all []Value) {
	if d.isWhole {
		for _, v := range d.copied {
			if v.Kind.belongsToRound() {
				all = append(all, v)
			}
		}
		return all
	}
	for _, r := range rangesOfRound(d.ID, d.Round) {
		x.eachKeyIn(r, func(key string) bool {
			v, _, err := readValue(x.facts, d.ID, key)
			all, x.err = append(all, v), cmp.Or(x.err, err)
			return err == nil
		})
	}
	return all
}

// consumedUntil returns the expiry of a consumed key of a run.
func (x *decision) consumedUntil(d *draft, digest string) (expiry UnixMs, isStored bool) {
	if d.Round == 0 {
		return 0, false
	}
	value, isStored, err := x.facts.Fact(consumedKey(d.ID, digest))
	if isStored {
		expiry, err = decodeExpiry(value)
	}
	x.err = cmp.Or(x.err, err)
	return expiry, isStored
}

// wasConsumed reports whether an earlier round has had a signal, within the retention. It forgets
// an expired key, which the sweep may not have reached yet.
func (x *decision) wasConsumed(d *draft, l Label) bool {
	if d.Round == 0 {
		return false
	}
	digest := digestOf(l)
	expiry, isStored := x.consumedUntil(d, digest)
	if isStored && expiry <= x.Now {
		x.forgetConsumed(d, digest, expiry)
	}
	return isStored && expiry > x.Now
}

// sweepConsumed forgets a key that the sweep has found. It may have been consumed again since.
func (x *decision) sweepConsumed(d *draft, digest string) {
	if expiry, isStored := x.consumedUntil(d, digest); isStored && expiry <= x.Now {
		x.forgetConsumed(d, digest, expiry)
	}
}

func (x *decision) forgetConsumed(d *draft, digest string, expiry UnixMs) {
	x.change.Forget = append(x.change.Forget,
		consumedKey(d.ID, digest), expiryKey(expiry, digest, d.ID))
}
