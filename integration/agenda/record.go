package agenda

import (
	"math"
	"slices"
)

// Header is a record header.
type Header struct {
	Key   string
	Value string
}

// Record is what a producer sent for later, and what became of it.
type Record struct {
	Value, Key string
	Headers    []Header // the producer's own
	CreatedMs  int64    // its timestamp
	Plain      bool     // no schedule: it only shares a batch with others
	MessageID  string   // of several records with the same one the first counts
	Copied     bool     // the message id came with its accepted header: it is no order

	// When: at DueMs; or, if HasDelay, DelayMs after the append; or by the rule.
	DueMs, DelayMs int64
	HasDelay       bool
	EveryMs        int64 // 0: by the cron, if there is one
	Cron, Zone     string
	Count          int32 // 0: no limit
	UntilMs        int64 // 0: no end
	ExpireMs       int64 // 0: never
	ID, Cancel     string

	batch   *Batch
	shown   int32 // deliveries that were read
	dropped bool  // its message id came before
	killed  bool  // a cancel or replacement behind it in the log
	grace   int64 // killed: only deliveries at offsets below were on their way
	expired bool
	late    bool // it may have expired: the clock was beyond it
	ended   bool // a recurring one has had its last time
	mayEnd  bool // it has, if its next time was computed at the one moment and not the other
	loose   bool // an operator's move came too late
	// stalled: a crash came between a delivery and the command for the next time. That is made when
	// the delivery's time, or where it was moved to, is near again: a clock may have stepped back.
	stalled bool
	asked   bool // an operator's cancel came too late; a crash may have taken the delivery back

	times    []int64 // when the occurrence that is to come can be scheduled for, by the rule
	moves    []int64 // where operators have moved it to
	moved    bool    // and one of them it is
	waiting  bool    // its next time is computed about now
	bases    []int64 // what from
	origin   int64   // the first time, where the grid of EveryMs begins
	armedAt  int64   // step by whose end the server knew of the occurrence; 0: not said
	isCancel bool

	continues []*Record // earlier declarations of the job, whose runs it may have taken over
}

// recurs says whether the record has more than one delivery.
func (r *Record) recurs() bool { return r.EveryMs > 0 || r.Cron != "" }

// Batch is what was sent together.
type Batch struct {
	Records []*Record
	Sender  any // whose batches have an order; nil: nobody's

	appended []int64 // when it was given to the server; more than once after a crash
	// The same as delays are counted from it: while the clock was right, and while it was wrong.
	counted, doubted []int64
	lost             bool // it was given up, and was not there after a crash
	grace            int64
	cancels          *Record // not a batch, but an operator's cancel
	place            int     // among what its producer sent
	halved           bool    // a crash may have left a part of it, and nobody sends the rest
	// showable: it was taken while nothing was held back. What was due then is among its plain records
	// for good, also if a crash has kept these for later.
	showable bool
}

// firstTimes returns when a record is due first, for each time at which it may have been appended.
func (r *Record) firstTimes() ([]int64, error) {
	var all []int64
	if r.HasDelay {
		for _, at := range slices.Concat(r.batch.counted, r.batch.doubted) {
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
			at += r.EveryMs // 0 for a record that only has an id
		default:
			at = r.DueMs
		}
		all = with(all, at)
	}
	return all, nil
}

// next adds the times at which the next occurrence can be scheduled, if it is computed now.
func (r *Record) next(nowMs int64) error {
	if r.Count > 0 && r.shown >= r.Count {
		r.mayEnd = true
		return nil
	}
	if r.Count > 0 && r.shown+r.earlierRuns() >= r.Count {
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

// dues returns when the occurrence that is to come can be due.
func (r *Record) dues() []int64 {
	if r.moved {
		return r.moves
	}
	return append(slices.Clone(r.times), r.moves...)
}

// latestDue returns from when the occurrence that is to come must be delivered. A time in the past
// was due at the append, however the clock was set back since.
func (r *Record) latestDue() int64 {
	latest := int64(math.MinInt64)
	for _, due := range r.dues() {
		latest = max(latest, due)
	}
	if r.shown == 0 && !r.moved {
		latest = max(latest, slices.Max(r.batch.appended))
	}
	return latest
}

// EarliestDue returns the earliest time at which the occurrence that is to come can be due.
func (r *Record) EarliestDue() int64 {
	earliest := int64(math.MaxInt64)
	for _, due := range r.dues() {
		earliest = min(earliest, due)
	}
	return earliest
}

// isSettled says that nothing is to come of the record.
func (r *Record) isSettled() bool {
	return r.isCancel || r.dropped || r.killed || r.expired || r.ended || r.batch.lost ||
		!r.recurs() && r.shown > 0
}

// with adds a number to a set.
func with(set []int64, n int64) []int64 {
	if slices.Contains(set, n) {
		return set
	}
	return append(set, n)
}

// CancelTooLate notes that the record was on its way: it comes, unless a crash takes it back.
func (r *Record) CancelTooLate() { r.asked = true }

// MoveTooLate notes that the occurrence was delivered, or on its way, when it was moved. The next
// one of a recurring record may then be computed as late as the time that it was moved to.
func (r *Record) MoveTooLate() { r.loose = true }

// MoveAsked notes that an operator is about to move an occurrence.
func (r *Record) MoveAsked(occurrence int32, due int64) {
	if occurrence == r.shown {
		r.moves = with(r.moves, due)
	}
}

// Moved notes that the move was done.
func (r *Record) Moved(occurrence int32, due int64, m Moment) {
	if occurrence == r.shown {
		r.moves, r.moved, r.armedAt = []int64{due}, true, m.Step
	}
}

// MovedBefore notes that the move was done, now or when it was asked for earlier.
func (r *Record) MovedBefore(occurrence int32, m Moment) {
	if occurrence == r.shown {
		r.moved, r.armedAt = true, m.Step
	}
}

// PerhapsMoved notes that an order whose answer was lost may have moved it: its place among the
// others counts from now.
func (r *Record) PerhapsMoved(occurrence int32, m Moment) {
	if occurrence == r.shown {
		r.armedAt = m.Step
	}
}

// advance turns to the next occurrence.
func (r *Record) advance(due, deliveredMs int64) error {
	if r.isInherited(due) {
		r.times = with(r.times, due)
	}
	if r.shown == 0 {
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
	r.shown++
	r.times, r.moves, r.moved, r.armedAt, r.asked = nil, nil, false, 0, false
	r.stalled = false
	if r.recurs() {
		r.waiting = true
		return r.next(deliveredMs)
	}
	return nil
}

// isBetween says whether a time lies between those at which the next occurrence can be scheduled.
func (r *Record) isBetween(due int64) bool {
	if !r.recurs() || r.shown == 0 || len(r.times) == 0 {
		return false
	}
	last := slices.Max(r.times)
	if r.mayEnd && r.UntilMs > 0 {
		last = r.UntilMs
	}
	return due > slices.Min(r.times) && due <= last
}
