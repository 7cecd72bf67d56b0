package schedulemodel

import (
	"errors"
	"fmt"
	"slices"
)

// ErrLost means that an acknowledged record was never delivered.
var ErrLost = errors.New("acknowledged and lost")

// OneShot is a non-recurring scheduled record in any partition of a topic.
type OneShot struct {
	Value      string
	Partition  int32
	DelayMs    int64  // elapsed time after the server accepts the record
	DueMs      int64  // absolute due time; 0 means that DelayMs applies
	ScheduleID string // schedule ID; replaces any pending record with this ID in the topic
	Cancels    bool   // only cancels the pending record with this ID, and is never delivered

	offered         Moment // the first produce attempt
	acked           Moment // Step is 0 until the record is acknowledged
	stampMs         int64  // server time at the acknowledgement; an earlier due time counts as this
	delivered       bool
	maybeSuperseded bool  // a replacement or cancellation was sent
	superseded      bool  // a replacement or cancellation was acknowledged
	inFlightEnd     int64 // if superseded, only a delivery below this offset was already in flight
}

// OneShots tracks the expected deliveries of a topic's one-shot records. A [Model] uses the
// server's clock and one partition's log. OneShots uses true elapsed time and the acknowledgements
// of all partitions.
type OneShots struct {
	all     []*OneShot // in the order in which they were offered
	byValue map[string]*OneShot
}

// NewOneShots returns the model of an empty topic.
func NewOneShots() *OneShots { return &OneShots{byValue: map[string]*OneShot{}} }

// Has reports whether value belongs to a one-shot record.
func (k *OneShots) Has(value string) bool { return k.byValue[value] != nil }

// Offer records that o is about to be sent to the server. A retry has no effect.
func (k *OneShots) Offer(o *OneShot, m Moment) {
	if k.Has(o.Value) {
		return
	}
	o.offered = m
	for _, older := range k.predecessors(o) {
		older.maybeSuperseded = true
	}
	k.all = append(k.all, o)
	k.byValue[o.Value] = o
}

// predecessors returns the earlier records with the same schedule ID as o.
func (k *OneShots) predecessors(o *OneShot) (older []*OneShot) {
	for _, other := range k.all {
		if other == o {
			break
		}
		if o.ScheduleID != "" && other.ScheduleID == o.ScheduleID {
			older = append(older, other)
		}
	}
	return older
}

// Acked records that the server acknowledged o. ends holds the end offset of each partition log. No
// earlier record with the same schedule ID may be delivered at or after those offsets.
func (k *OneShots) Acked(o *OneShot, m Moment, ends []int64) {
	o.acked, o.stampMs = m, m.NowMs
	for _, older := range k.predecessors(o) {
		if !older.superseded {
			older.superseded, older.inFlightEnd = true, ends[older.Partition]
		}
	}
}

// Crashed records the end offset of a partition's log after a crash.
func (k *OneShots) Crashed(partition int32, end int64) {
	for _, o := range k.all {
		if o.Partition == partition {
			o.inFlightEnd = min(o.inFlightEnd, end)
		}
	}
}

// Observe checks a delivery. written is when its offset was written.
func (k *OneShots) Observe(partition int32, d Delivery, written Moment) error {
	o := k.byValue[d.Value]
	switch {
	case o == nil || o.Cancels || o.Partition != partition:
		return fmt.Errorf("%w: %q", ErrPhantom, d.Value)
	case o.delivered:
		return fmt.Errorf("%w: %q", ErrTwice, d.Value)
	case o.superseded && d.Offset >= o.inFlightEnd:
		return fmt.Errorf("%w: %q, schedule ID %q", ErrCancelled, d.Value, o.ScheduleID)
	case written.Paused || written.Held:
		return fmt.Errorf("%w: %q, paused %v, clock distrusted %v", ErrHeldBack, d.Value,
			written.Paused, written.Held)
	case o.DueMs > 0 && written.NowMs < o.DueMs:
		return fmt.Errorf("%w: %q by %d ms", ErrEarly, d.Value, o.DueMs-written.NowMs)
	case o.DueMs == 0 && o.waited(written) < o.DelayMs:
		return fmt.Errorf("%w: %q has a delay of %d ms, but was delivered after %d ms", ErrEarly,
			d.Value, o.DelayMs, o.waited(written))
	}
	o.delivered = true
	return nil
}

// ClockTrusted records that the clock has been corrected or accepted. Times recorded under the
// wrong clock are recomputed as if the clock had been right.
func (k *OneShots) ClockTrusted(m Moment) {
	for _, o := range k.all {
		for _, then := range []*Moment{&o.offered, &o.acked} {
			if then.ClockWrong {
				then.NowMs, then.ClockWrong = m.NowMs-(m.PassedMs-then.PassedMs), false
			}
		}
	}
}

// waited returns the time since the record was first sent. If the clock was wrong at that point,
// only true elapsed time counts. Otherwise a forward jump counts too, because accepting the jump
// makes the skipped records due immediately.
func (o *OneShot) waited(m Moment) int64 {
	passed, byClock := m.PassedMs-o.offered.PassedMs, m.NowMs-o.offered.NowMs
	switch {
	case o.offered.ClockWrong:
		return passed
	case m.ClockWrong:
		return max(passed, byClock)
	}
	return byClock
}

// isExpected reports whether the record must still be delivered.
func (o *OneShot) isExpected() bool {
	return o.acked.Step > 0 && !o.Cancels && !o.delivered && !o.maybeSuperseded
}

// Idle checks, when the server has no work left, that every due record has been delivered. A
// backward clock step after a record was accepted delays it accordingly.
func (k *OneShots) Idle(m Moment) error {
	if m.Paused || m.Held {
		return nil
	}
	for _, o := range k.all {
		due := m.NowMs >= max(o.DueMs, o.stampMs)
		if o.DueMs == 0 {
			due = m.PassedMs-m.BackMs >= o.acked.PassedMs-o.acked.BackMs+o.DelayMs &&
				m.NowMs >= o.acked.NowMs+o.DelayMs
		}
		if o.isExpected() && due {
			return fmt.Errorf(
				"%w: %q was accepted %d ms ago with delay %d ms and due time %d; the time is %d",
				ErrLate,
				o.Value, m.PassedMs-o.acked.PassedMs, o.DelayMs, o.DueMs, m.NowMs)
		}
	}
	return nil
}

// Pending returns lower and upper bounds for the number of pending records in a partition.
func (k *OneShots) Pending(partition int32) (lower, upper int64) {
	for _, o := range k.all {
		if o.Partition != partition || o.Cancels || o.delivered || o.superseded {
			continue
		}
		upper++
		if o.isExpected() {
			lower++
		}
	}
	return lower, upper
}

// Finish checks that no expected delivery is missing.
func (k *OneShots) Finish() error {
	if i := slices.IndexFunc(k.all, (*OneShot).isExpected); i >= 0 {
		return fmt.Errorf("%w: %q of partition %d, schedule ID %q", ErrLost, k.all[i].Value,
			k.all[i].Partition,
			k.all[i].ScheduleID)
	}
	return nil
}
