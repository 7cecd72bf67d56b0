package schedulemodel

import "slices"

// A single record that is due at once is a job from its acceptance on, so no successor with its ID
// replaces it. It is pending like any other only while deliveries are suspended, or after a move.
//
// The model requires its delivery unless one of these may have happened, or the attempts to append
// it disagree on whether it was due. It allows a delivery after the successor's append only if the
// two may have shared a commit, and one after a cancellation only after such a suspension or move.

func (k *Model) noteSuspension(m Moment) {
	if m.Paused || m.Pausing || m.Held || m.ClockWrong {
		k.suspensions++
	}
}

// noteAttempt precedes the change of b.appended.
func (k *Model) noteAttempt(b *Batch, m Moment) {
	if len(b.appended) == 0 {
		b.suspensionsBefore = k.suspensions
	}
	k.noteSuspension(m)
	b.suspensionsAfter = k.suspensions
}

// wasDueAt reports whether r is a single record that an append at the given time finds due.
func (r *Record) wasDueAt(appended int64) bool {
	if r.recurs() || r.isCancel {
		return false
	}
	return r.HasDelay && r.DelayMs <= 0 || !r.HasDelay && r.DueMs <= appended
}

func (r *Record) isDueAtOnce() bool    { return r.wasDueAt(slices.Min(r.batch.appended)) }
func (r *Record) mayBeDueAtOnce() bool { return r.wasDueAt(slices.Max(r.batch.appended)) }

// followsDue reports whether r may have been accepted without waiting for a due predecessor of an
// earlier batch. Such a record is not replaced even during a suspension.
func (r *Record) followsDue() bool {
	e := r
	for e != nil && e.batch == r.batch && e.mayBeDueAtOnce() {
		e = e.earlier
	}
	return e != nil && e.batch != r.batch && e.mayBeDueAtOnce() && r.batch.acceptedUnpaused
}

// involvesDue reports whether the effect of b depends on the rules of this file.
func (k *Model) involvesDue(b *Batch) bool {
	return slices.ContainsFunc(b.Records, func(r *Record) bool {
		for e := r; e != nil; e = e.earlier {
			if e.ID != "" && e.mayBeDueAtOnce() {
				return true
			}
		}
		return false
	})
}

// ranUntil reports whether nothing can have delayed r, from its append to that of b.
func (r *Record) ranUntil(b *Batch) bool {
	return r.batch.suspensionsBefore == b.suspensionsAfter && len(r.moves) == 0
}

// supersede applies r, which reuses or cancels an ID, to held and the records before it.
func (k *Model) supersede(held, r *Record) {
	r.earlier = held
	for e, next := held.earlier, held; e != nil; e, next = e.earlier, e {
		k.supersedeAgain(e, next, r)
	}
	if held.cancelled {
		return
	}
	ran, isOneBatch := held.ranUntil(r.batch), held.batch == r.batch
	held.isOwed = !r.isCancel && ran && held.isDueAtOnce()
	outlives := held.followsDue() && !ran && !isOneBatch
	if !r.isCancel {
		mayShareCommit := r.batch.acceptedUnpaused && (isOneBatch || r.mayBeDueAtOnce())
		outlives = held.followsDue() || mayShareCommit && held.mayBeDueAtOnce()
	}
	if outlives {
		held.mayBeReplaced = !held.isOwed
	} else {
		k.cancel(held, r.batch.inFlightEnd)
	}
}

// supersedeAgain applies r to the record e, which already has the successor next.
func (k *Model) supersedeAgain(e, next, r *Record) {
	ran := e.ranUntil(r.batch)
	// A batch with a cancellation protects no record from its own earlier ones.
	isWithdrawn := r.isCancel && next.batch == r.batch
	// A record whose successor has not waited for it may still be the one that has the ID.
	mayHaveID := !ran && !e.cancelled && next.batch != e.batch
	if isWithdrawn || mayHaveID {
		e.isOwed, e.mayBeReplaced = false, true
	}
	if r.isCancel && (ran || e.batch == r.batch) {
		k.cancel(e, r.batch.inFlightEnd)
	}
}

// isLost reports whether r is owed, but can no longer be delivered.
func (r *Record) isLost(m Moment) bool {
	mayBeGone := r.lateCancel || r.mayBeWithdrawn || r.mayExpire || r.expired ||
		r.ExpireMs > 0 && m.NowMs > r.ExpireMs
	return r.isOwed && r.cancelled && r.delivered == 0 && !mayBeGone
}
