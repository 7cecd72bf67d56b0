package schedulemodel

import (
	"math"
	"slices"
)

// Header is a record header.
type Header struct {
	Key   string
	Value string
}

// Record is a record as it was produced, together with its state in the model.
type Record struct {
	Value, Key string
	Headers    []Header // application headers
	CreatedMs  int64    // the producer's timestamp
	Plain      bool     // has no schedule, but shares a batch with scheduled records
	MessageID  string   // only the first record with a given message ID is kept
	Copied     bool     // already has the Accepted header, so it is not deduplicated

	// The record is first due DelayMs after its append if HasDelay is set. Otherwise DueMs or the
	// recurrence rule determines the time.
	DueMs, DelayMs int64
	HasDelay       bool
	EveryMs        int64 // repeat interval; 0 for none or for Cron
	Cron, Zone     string
	Count          int32 // 0: no limit
	UntilMs        int64 // 0: no end
	ExpireMs       int64 // 0: never
	ID, Cancel     string

	batch       *Batch
	delivered   int32 // number of deliveries observed
	dropped     bool  // its message ID is a duplicate
	cancelled   bool  // cancelled or replaced by a later log entry
	inFlightEnd int64 // if cancelled, only deliveries below this offset were already in flight
	expired     bool
	mayExpire   bool // the clock has passed ExpireMs, so it may have expired
	ended       bool // the recurrence has had its last occurrence
	mayEnd      bool // it may have ended, depending on when the next occurrence was computed
	lateMove    bool // an operator's move arrived too late
	// stalled means that a crash came between a delivery and the command that schedules the next
	// occurrence. The server writes that command only when the delivery's due time, or the time it was
	// moved to, is near again. That can take a while if the clock has stepped back.
	stalled    bool
	lateCancel bool // a cancellation arrived too late, but a crash may undo the delivery

	earlier *Record // the previous record with its ID, unless a cancellation came between
	// isOwed means that it has a successor, and must be delivered nevertheless. mayBeReplaced means
	// that the model cannot know. See due.go.
	isOwed, mayBeReplaced bool
	mayBeWithdrawn        bool // the response to an operator's cancellation was lost
	// mayBeHeld means that a retried declaration may look like an edit. The server then holds the
	// record until its background check, and delivers others meanwhile.
	mayBeHeld bool

	times        []int64 // possible scheduled times of the next occurrence
	moves        []int64 // times to which operators may have moved it
	moved        bool    // one of moves has definitely taken effect
	rescheduling bool    // the server is about to compute the next occurrence
	bases        []int64 // possible base times for that computation
	origin       int64   // the first due time, from which EveryMs counts
	armedAt      int64   // step by whose end the scheduler knew of the occurrence; 0 if unknown
	isCancel     bool

	continues []*Record // earlier declarations whose occurrences it may have inherited
}

// recurs reports whether the record has a recurrence rule.
func (r *Record) recurs() bool { return r.EveryMs > 0 || r.Cron != "" }

// Batch is a produced batch, or the log entry of an operator's cancellation.
type Batch struct {
	Records []*Record
	Sender  any // batches of the same Sender are ordered; nil means no order

	appended []int64 // times of the append attempts; several after a crash
	// The append times from which delays count, split by whether the clock was right or wrong.
	trustedAt, untrustedAt []int64
	lost                   bool // lost in a crash and not retried
	inFlightEnd            int64
	cancels                *Record // the target, if this entry is an operator's cancellation
	seq                    int     // its number among the sender's batches
	partial                bool    // a crash may have left only a part, and it is not retried
	// acceptedUnpaused means that the batch was accepted while deliveries were running. Records that
	// were already due then stay among its plain records, even if a crash delays their write.
	acceptedUnpaused bool
	// These are Model.suspensions before the first attempt, and after the last.
	suspensionsBefore, suspensionsAfter int
}

// firstTimes returns the record's first due time for each possible append time.
func (r *Record) firstTimes() ([]int64, error) {
	var all []int64
	if r.HasDelay {
		for _, at := range slices.Concat(r.batch.trustedAt, r.batch.untrustedAt) {
			all = with(all, at+r.DelayMs)
		}
		return all, nil
	}
	for _, at := range r.batch.appended {
		switch {
		case r.Plain:
		case r.Cron != "":
			next, err := NextCron(r.Cron, r.Zone, at)
			if err != nil {
				return nil, err
			}
			at = next
		case r.DueMs == 0:
			at += r.EveryMs // 0 for a record that has only a schedule ID
		default:
			at = r.DueMs
		}
		all = with(all, at)
	}
	return all, nil
}

// next adds the times that the next occurrence can have if the server computes it at nowMs.
func (r *Record) next(nowMs int64) error {
	if r.Count > 0 && r.delivered >= r.Count {
		r.mayEnd = true
		return nil
	}
	if r.Count > 0 && r.delivered+r.earlierRuns() >= r.Count {
		r.mayEnd = true
	}
	for _, base := range r.bases {
		at, err := r.after(r.origin, max(base, nowMs))
		if err != nil {
			return err
		}
		if r.UntilMs > 0 && at > r.UntilMs {
			r.mayEnd = true
			continue
		}
		r.times = with(r.times, at)
	}
	return nil
}

// dues returns the possible due times of the next occurrence.
func (r *Record) dues() []int64 {
	if r.moved {
		return r.moves
	}
	return append(slices.Clone(r.times), r.moves...)
}

// latestDue returns the time from which the next occurrence must be delivered. A due time in the
// past counts as the append time, even if the clock has since been set back.
func (r *Record) latestDue() int64 {
	latest := int64(math.MinInt64)
	for _, due := range r.dues() {
		latest = max(latest, due)
	}
	if r.delivered == 0 && !r.moved {
		latest = max(latest, slices.Max(r.batch.appended))
	}
	return latest
}

// EarliestDue returns the earliest possible due time of the next occurrence.
func (r *Record) EarliestDue() int64 {
	earliest := int64(math.MaxInt64)
	for _, due := range r.dues() {
		earliest = min(earliest, due)
	}
	return earliest
}

// isSettled reports whether the record has no further deliveries.
func (r *Record) isSettled() bool {
	return r.isCancel || r.dropped || r.cancelled || r.expired || r.ended || r.batch.lost ||
		!r.recurs() && r.delivered > 0
}

// with adds a number to a set.
func with(set []int64, n int64) []int64 {
	if slices.Contains(set, n) {
		return set
	}
	return append(set, n)
}

// CancelTooLate records that a cancellation found the delivery in flight. The record is delivered
// unless a crash undoes the delivery.
func (r *Record) CancelTooLate() { r.lateCancel = true }

// MoveTooLate records that a move found the occurrence delivered or in flight. The server may then
// compute the next occurrence as late as the move's target time.
func (r *Record) MoveTooLate() { r.lateMove = true }

// MoveRequested records that an operator is about to move an occurrence.
func (r *Record) MoveRequested(occurrence int32, due int64) {
	if occurrence == r.delivered {
		r.moves = with(r.moves, due)
	}
}

// Moved records that the move succeeded.
func (r *Record) Moved(occurrence int32, due int64, m Moment) {
	if occurrence == r.delivered {
		r.moves, r.moved, r.armedAt = []int64{due}, true, m.Step
	}
}

// MovedBefore records that either this attempt at a move or an earlier one succeeded.
func (r *Record) MovedBefore(occurrence int32, m Moment) {
	if occurrence == r.delivered {
		r.moved, r.armedAt = true, m.Step
	}
}

// PerhapsMoved records a move whose response was lost. Due order is checked for the record only
// from this step on.
func (r *Record) PerhapsMoved(occurrence int32, m Moment) {
	if occurrence == r.delivered {
		r.armedAt = m.Step
	}
}

// advance records a delivery and proceeds to the next occurrence.
func (r *Record) advance(due, deliveredMs int64) error {
	if r.isInherited(due) {
		r.times = with(r.times, due)
	}
	if r.delivered == 0 {
		r.origin = due
		if r.moved || len(r.moves) > 0 {
			r.origin = r.times[0]
		}
	}
	unmoved := !r.moved && slices.Contains(r.times, due)
	r.bases = r.times
	if unmoved {
		r.bases = []int64{due}
	}
	if r.delivered == 0 {
		r.bases = slices.Concat(r.bases, r.movedFrom(due))
	}
	r.delivered++
	r.times, r.moves, r.moved, r.armedAt, r.lateCancel = nil, nil, false, 0, false
	r.stalled = false
	if r.recurs() {
		r.rescheduling = true
		return r.next(deliveredMs)
	}
	return nil
}

// isBetween reports whether due lies within the range of possible times of the next occurrence.
func (r *Record) isBetween(due int64) bool {
	if !r.recurs() || r.delivered == 0 || len(r.times) == 0 {
		return false
	}
	last := slices.Max(r.times)
	if r.mayEnd && r.UntilMs > 0 {
		last = r.UntilMs
	}
	return due > slices.Min(r.times) && due <= last
}
