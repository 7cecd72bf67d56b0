package staging

import (
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file keeps a single record that is due at once from being replaced in the moment for which
// it is pending. A record that has nothing to replace, or whose successor in the batch does that,
// is detached: it is stored like an extra run, so it is delivered with its schedule ID but the
// index does not map the ID to it. See "Due records with one ID" in ../DESIGN.md.

// flagDetached tells a detached record from an extra run. The bit has no other meaning in a
// decision without ScheduleOptions.ID.
const flagDetached = FlagQuotedIDs

// IsDetached reports whether ScheduleOptions.ExtraRunOf, which is set, is the record's own ID.
func (d *Decision) IsDetached() bool { return d.Flags&flagDetached != 0 }

// isDueWithID reports whether the record is a single one with a schedule ID, and due at once.
func (d *Decision) isDueWithID() bool {
	return d.Action == ActionDeliver && d.Flags&FlagDueNow != 0 && len(d.options) > 0 &&
		d.options[0]&(optID|optCron|optEvery) == optID
}

// EachDueID calls fn with the hashed ID of each single record of b that was due at once. b is any
// batch of the staging log whose CRC was checked.
func EachDueID(b batch.Batch, fn func(hash uint64, isDetached bool)) error {
	if b.Kind() != batch.KindStaged {
		return nil
	}
	for w := Walk(b); ; {
		_, d, ok, err := w.Next()
		if err != nil || !ok {
			return err
		}
		if d.Action != ActionDeliver || d.Flags&FlagDueNow == 0 || len(d.options) == 0 {
			continue
		}
		options, err := d.Options()
		switch {
		case err != nil:
			return err
		case d.isDueWithID():
			fn(HashID(options.ID), false)
		case len(options.ExtraRunOf) > 0 && d.IsDetached():
			fn(HashID(options.ExtraRunOf), true)
		}
	}
}

// RepeatsDueID reports whether KeepDue is needed because of the batch's own records.
func (i *Info) RepeatsDueID() bool {
	if len(i.DueIDs) == 0 || len(i.IDHashes) < 2 {
		return false
	}
	sorted := slices.Clone(i.IDHashes)
	slices.Sort(sorted)
	return len(slices.Compact(sorted)) < len(i.IDHashes)
}

// Keeping holds the parameters of KeepDue.
type Keeping struct {
	// UndeliveredEnd returns the end of the earlier batch whose undelivered due record has the hashed
	// ID, or 0.
	UndeliveredEnd func(hash uint64) Offset
	MayDetach      bool
	// FindVoids must assume that the partition has a job with every ID. It may be nil.
	FindVoids FindVoids
	// Here has the batch's partition, and the position that its first offset will have.
	Here SupersededRef
}

// Kept is the result of KeepDue.
type Kept struct {
	// WaitsFor, unless it is 0, means that the batch must be staged again once the due records below
	// this offset are delivered. The other fields are then unset.
	WaitsFor Offset
	Batch    batch.Batch
}

// idUses describes the records of a batch that have one ID, by their offset deltas.
type idUses struct {
	last, lastCancel int32
	// mayReplace is set if one of them needs its ID, even if only a due record is pending with it.
	mayReplace  bool
	hasDetached bool
	// voids are those that the last detached record would have had, and detachedAt is its delta.
	voids      Voids
	detachedAt int32
}

// KeepDue returns a form of a staged batch that replaces no single record that is due at once, and
// updates the IDs, Voids and Supersedes of its info. A cancellation still removes the records
// before it.
func KeepDue(staged batch.Batch, info *Info, k Keeping) (Kept, error) {
	uses, err := usesOf(staged)
	if err != nil {
		return Kept{}, err
	}
	var waitsFor Offset
	for id, u := range uses {
		switch end := k.UndeliveredEnd(HashID([]byte(id))); {
		case end == 0 || u.lastCancel >= 0:
		case u.mayReplace || !k.MayDetach:
			waitsFor = max(waitsFor, end)
		default:
			u.last = math.MaxInt32 // The earlier record keeps the ID.
		}
	}
	if waitsFor > 0 {
		return Kept{WaitsFor: waitsFor}, nil
	}
	return k.rewrite(staged, info, uses)
}

func usesOf(staged batch.Batch) (map[string]*idUses, error) {
	uses := map[string]*idUses{}
	return uses, eachDecision(staged, func(e entry.Entry, d *Decision, o *ScheduleOptions) error {
		if d.id == nil {
			return nil
		}
		u := uses[string(d.id)]
		if u == nil {
			u = &idUses{lastCancel: -1}
			uses[string(d.id)] = u
		}
		u.last = e.Delta
		if d.Action == ActionCancel && !d.IsEnding() {
			u.lastCancel = e.Delta
		}
		u.mayReplace = u.mayReplace || !d.isDueWithID() || len(o.Superseded) > 0
		return nil
	})
}

// eachDecision visits the records of a staged batch. It sets Decision.id.
func eachDecision(b batch.Batch, fn func(entry.Entry, *Decision, *ScheduleOptions) error) error {
	for w := Walk(b); ; {
		e, d, ok, err := w.Next()
		if err != nil || !ok {
			return err
		}
		options, err := d.Options()
		if err != nil {
			return err
		}
		d.id = options.ID
		if options.Cancel != nil {
			d.id = options.Cancel
		}
		if err := fn(e, &d, &options); err != nil {
			return err
		}
	}
}

func (k *Keeping) rewrite(
	staged batch.Batch, info *Info, uses map[string]*idUses,
) (kept Kept, _ error) {
	dst := append(make([]byte, 0, len(staged)), staged[:batch.HeaderBytes]...)
	info.IDHashes, info.DueIDs = nil, nil
	err := eachDecision(staged, func(e entry.Entry, d *Decision, o *ScheduleOptions) (err error) {
		raw, u, hash := staged[e.At:e.At+e.Length], uses[string(d.id)], HashID(d.id)
		isDue := d.isDueWithID() && e.Delta > u.lastCancel
		switch {
		case u == nil:
			dst = append(dst, raw...)
			return nil
		case isDue && e.Delta < u.last && k.MayDetach:
			if u.hasDetached {
				o.findVoids(k.FindVoids)
			}
			u.voids, u.detachedAt = o.Voids, e.Delta
			u.hasDetached, info.Detached = true, append(info.Detached, hash)
			o.ID, o.ExtraRunOf, o.Superseded, o.Voids = nil, o.ID, nil, 0
			if u.last == math.MaxInt32 && k.FindVoids != nil { // No later one has it.
				o.Voids, info.HasDetachedCutoff = VoidsHere, true
			}
			d.Flags |= flagDetached
			dst, err = appendWithOptions(dst, raw, d, o)
			return err
		case isDue && e.Delta >= u.last:
			info.DueIDs = append(info.DueIDs, hash)
		}
		info.IDHashes = append(info.IDHashes, hash)
		switch {
		case o.Recur.recurs() && u.voids != 0:
			k.voidFor(u, o)
		case !u.hasDetached || k.FindVoids == nil || o.Recur.recurs() || d.IsEnding():
			dst = append(dst, raw...)
			return nil
		default:
			o.findVoids(k.FindVoids) // The detached records are jobs, of which no filter has heard yet.
		}
		u.voids, info.Voids = 0, info.Voids|o.Voids
		info.Supersedes = info.Supersedes || len(o.Superseded) > 0
		dst, err = appendWithOptions(dst, raw, d, o)
		return err
	})
	if err != nil {
		return Kept{}, err
	}
	kept.Batch = dst
	if info.Supersedes {
		kept.Batch.SetAttributes(staged.Attributes() | batch.AttrSupersedes)
	}
	resealFrame(dst, staged.Count())
	return kept, nil
}

// voidFor lets a recurring record replace the jobs on behalf of the detached record before it,
// which has no ID for a cutoff. The recurring record's own position would void that record too, so
// it names its own partition like another one, with the detached record's position.
func (k *Keeping) voidFor(u *idUses, o *ScheduleOptions) {
	o.Voids = VoidsElsewhere
	if u.voids&VoidsHere != 0 {
		here := k.Here
		here.Before.Offset += Offset(u.detachedAt)
		o.Superseded = append(o.Superseded, here)
	}
}

// appendWithOptions appends the staged record raw, whose decision is d, with other options.
func appendWithOptions(dst, raw []byte, d *Decision, o *ScheduleOptions) ([]byte, error) {
	rec, _, err := batch.ParseRecord(raw)
	if err != nil {
		return dst, err
	}
	rec = withoutDecision(rec, d)
	if err := d.setOptions(*o); err != nil {
		return dst, err
	}
	return appendStaged(dst, rec, d), nil
}
