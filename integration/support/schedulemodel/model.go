package schedulemodel

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Each error identifies one violated guarantee.
var (
	ErrPhantom   = errors.New("delivered but never scheduled")
	ErrTwice     = errors.New("delivered twice")
	ErrSkipped   = errors.New("an occurrence was skipped")
	ErrCancelled = errors.New("delivered after its cancellation or replacement")
	ErrExpired   = errors.New("delivered after its expiry")
	ErrEarly     = errors.New("delivered before it was due")
	ErrTime      = errors.New("wrong due time")
	ErrContent   = errors.New("delivered with wrong content")
	ErrOrder     = errors.New("delivered out of due order")
	ErrHeldBack  = errors.New("delivered while deliveries are held back")
	ErrLate      = errors.New("not delivered though it was due")
	ErrCount     = errors.New("wrong number of pending records")
	ErrListed    = errors.New("listed as pending and should not be")
)

// Headers that the server adds to a delivery.
const (
	headerScheduledFor = "chronos-scheduled-for"
	headerCreatedAt    = "chronos-created-at"
	headerPosition     = "chronos-position"
	headerJobName      = "chronos-job-name"
	headerJobDeadline  = "chronos-job-deadline"
)

// Headers of a record with a message ID.
const (
	headerMessageID       = "chronos-message-id"
	headerMessageAccepted = "chronos-message-accepted"
)

// Accepted returns the header that the server adds when it accepts a message ID. The header lets
// consumers and the server recognize a copy of that record.
func Accepted(id string) Header {
	letters := strings.Map(func(hex rune) rune {
		return 'a' + rune(strings.IndexRune("0123456789abcdef", hex))
	}, fmt.Sprintf("%016x", xxhash.Sum64String(id)))
	return Header{headerMessageAccepted, letters[:12]}
}

// Moment is the state of the simulated clock at one step of a test. The clock changes only between
// steps.
type Moment struct {
	Step       int64
	NowMs      int64 // the server's time of day
	PassedMs   int64 // true elapsed time since the start of the test
	BackMs     int64 // total of the small backward clock steps so far
	Paused     bool  // an operator paused deliveries before this step
	Pausing    bool  // a pause or resume has no response yet, so either state is possible
	Held       bool  // deliveries are held because the clock is untrusted
	Recovered  bool  // the event was found by recovery and happened earlier
	ClockWrong bool  // the clock is far off, and will be corrected or accepted later
}

// Delivery is a delivered record as a consumer reads it.
type Delivery struct {
	Inline      bool // among plain records, rather than in a delivery batch
	Offset      int64
	StampMs     int64
	BatchTimeMs int64 // the timestamp of its batch
	Key, Value  string
	Headers     []Header
}

// order is a delivery's sort key for the due order check.
type order struct {
	step             int64
	dueMin, dueMax   int64
	epoch, stagingAt int64
}

// Model tracks the expected state of one partition's scheduled records.
type Model struct {
	// CatchesUp means that a recurring record's next occurrence is computed from the logged time of
	// its last delivery, so an occurrence that falls in an outage is still delivered. Otherwise it may
	// be skipped.
	CatchesUp bool
	// SplitsBatches means that the plain records of a mixed batch go directly to the partition log.
	// Otherwise they are treated as deliveries, and a pause delays them.
	SplitsBatches bool

	log          []*Batch // in the order of the staging log
	byValue      map[string]*Record
	byScheduleID map[string]*Record // the latest record of each schedule ID
	messages     map[string]*Record // the first record of each message ID; nil if it was not staged
	positions    map[string]int64
	writtenAt    []Moment // when each offset of the partition log was written
	orders       []order  // sort keys of the deliveries so far
	stampMs      int64    // timestamp of the last delivery
	senders      map[any]*sender
	suspensions  int // counts the reported moments at which deliveries may have been suspended

	Delivered, Dropped, Expired int64 // counts for the tests' minimum coverage checks
}

// NewModel returns the model of an empty partition.
func NewModel() *Model {
	return &Model{
		byValue: map[string]*Record{}, byScheduleID: map[string]*Record{}, positions: map[string]int64{},
		messages: map[string]*Record{}, senders: map[any]*sender{},
		stampMs: math.MinInt64,
	}
}

// Append records that the server accepted a batch, for the first time or as a retry after a crash.
// Its replacements and cancellations take effect from this point.
func (k *Model) Append(b *Batch, m Moment) error {
	again := len(b.appended) > 0
	k.noteAttempt(b, m)
	b.appended = with(b.appended, m.NowMs)
	b.acceptedUnpaused = b.acceptedUnpaused || !m.Paused && !m.Held
	if m.ClockWrong {
		b.untrustedAt = with(b.untrustedAt, m.NowMs)
	} else {
		b.trustedAt = with(b.trustedAt, m.NowMs)
	}
	if !again {
		b.inFlightEnd = int64(len(k.writtenAt))
		k.log = append(k.log, b)
		b.seq = k.senderOf(b).nextSeq()
	}
	for _, r := range b.Records {
		r.batch, r.isCancel = b, r.Cancel != ""
		k.byValue[r.Value] = r
		if r.isCancel {
			continue
		}
		if r.delivered == 0 {
			var err error
			r.times, err = r.firstTimes()
			if err != nil {
				return err
			}
			r.armedAt = 0
		}
	}
	if !again {
		k.apply(b)
	} else if end := int64(len(k.writtenAt)); end > b.inFlightEnd {
		// The earlier attempt may have been lost.
		b.inFlightEnd = end
		k.replay()
	} else if k.involvesDue(b) {
		k.replay() // This attempt may have found other records due, or deliveries suspended.
	}
	for _, r := range b.Records {
		if err := r.inherit(); err != nil {
			return err
		}
	}
	if again {
		k.Repeated(b)
	}
	return nil
}

// Repeated records that the server sees a batch more than once.
func (k *Model) Repeated(b *Batch) {
	for _, r := range b.Records {
		if current := k.byScheduleID[r.ID]; r.recurs() && current != nil && current.recurs() {
			current.mayBeHeld = true
		}
	}
}

// Stepped records that the server's clock jumped by byMs, to m.NowMs. Delayed records that were
// appended while the clock was wrong are shifted by the same amount. right means that the clock is
// correct after the jump.
func (k *Model) Stepped(byMs int64, right bool, m Moment) error {
	for _, b := range k.log {
		if len(b.untrustedAt) == 0 {
			continue
		}
		for i := range b.untrustedAt {
			b.untrustedAt[i] += byMs
		}
		if right {
			b.trustedAt, b.untrustedAt = append(b.trustedAt, b.untrustedAt...), nil
		}
		for _, r := range b.Records {
			if !r.HasDelay || r.delivered > 0 || r.isSettled() {
				continue
			}
			before, err := r.times, error(nil)
			r.times, err = r.firstTimes()
			if err != nil {
				return err
			}
			for _, due := range before {
				if due <= m.NowMs-byMs { // it may already be delivered but not yet read
					r.times = with(r.times, due)
				}
			}
		}
	}
	return nil
}

// apply applies a batch's cancellations, replacements and message IDs.
func (k *Model) apply(b *Batch) {
	if b.cancels != nil {
		k.cancel(b.cancels, b.inFlightEnd)
		b.cancels.isOwed = false
	}
	for _, r := range b.Records {
		if r.MessageID != "" && !r.Copied {
			if first, known := k.messages[r.MessageID]; known && first != r {
				r.dropped = true
				k.Dropped++
				continue
			}
			k.messages[r.MessageID] = r
		}
		if id := r.ID + r.Cancel; id != "" {
			if held := k.byScheduleID[id]; held != nil {
				k.supersede(held, r)
				r.mayContinue(held)
			}
			delete(k.byScheduleID, id)
			if r.ID != "" {
				k.byScheduleID[id] = r
			}
		}
	}
}

// Remember records that the partition log durably holds a record with this message ID.
func (k *Model) Remember(messageID string) { k.messages[messageID] = nil }

func (k *Model) cancel(r *Record, inFlightEnd int64) {
	if !r.cancelled {
		r.cancelled, r.inFlightEnd = true, inFlightEnd
	}
}

// Crashed records the end offset of the partition log after a crash.
func (k *Model) Crashed(end int64, m Moment) {
	k.writtenAt = k.writtenAt[:min(int64(len(k.writtenAt)), end)]
	m.Recovered = true
	k.Grow(end, m)
	for _, b := range k.log {
		b.inFlightEnd = min(b.inFlightEnd, end)
		for _, r := range b.Records {
			r.stalled = r.stalled || r.rescheduling && !k.CatchesUp
		}
	}
	k.replay()
}

// Lose records that batches were lost in a crash and will not be retried.
func (k *Model) Lose(lost ...*Batch) {
	for _, b := range lost {
		b.lost = true
	}
	k.log = slices.DeleteFunc(k.log, func(b *Batch) bool { return b.lost })
	k.replay()
}

// replay reapplies all batches from the start, which undoes the effects of lost batches.
func (k *Model) replay() {
	clear(k.byScheduleID)
	maps.DeleteFunc(k.messages, func(_ string, r *Record) bool { return r != nil })
	for _, b := range k.log {
		for _, r := range b.Records {
			r.cancelled, r.dropped = false, false
			r.earlier, r.isOwed, r.mayBeReplaced = nil, false, false
		}
	}
	for _, b := range k.log {
		k.apply(b)
	}
}

// Grow records that the partition log has grown to the offset end.
func (k *Model) Grow(end int64, m Moment) {
	k.noteSuspension(m)
	for int64(len(k.writtenAt)) < end {
		k.writtenAt = append(k.writtenAt, m)
	}
}

// Written returns when an offset of the partition log was written.
func (k *Model) Written(offset int64) Moment { return k.writtenAt[offset] }

// End returns the known end offset of the partition log.
func (k *Model) End() int64 { return int64(len(k.writtenAt)) }

// Tick records that the server's scheduler may have run at m.
func (k *Model) Tick(m Moment) error {
	for _, b := range k.log {
		for _, r := range b.Records {
			if r.isSettled() {
				continue
			}
			if r.ExpireMs > 0 && m.NowMs > r.ExpireMs {
				r.mayExpire = true
			}
			if r.rescheduling && (!k.CatchesUp || r.lateMove) {
				if err := r.next(m.NowMs); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// Committed records that all appended batches are durable and visible to the scheduler's next step.
func (k *Model) Committed(m Moment) {
	for _, b := range k.log {
		for _, r := range b.Records {
			if r.armedAt == 0 && r.delivered == 0 {
				r.armedAt = m.Step
			}
		}
	}
}

// Idle records that the server had no work left at m. It checks that every due record has been
// delivered or has expired.
func (k *Model) Idle(m Moment) error {
	held := m.Paused || m.Held
	for _, b := range k.log {
		for _, r := range b.Records {
			if r.isLost(m) {
				return fmt.Errorf("%w: %.20s was due at once, and was replaced", ErrLost, r.Value)
			}
			if r.isSettled() {
				continue
			}
			if r.Plain && k.SplitsBatches {
				if b.partial {
					continue
				}
				return fmt.Errorf("%w: %.20s has no schedule, paused %v, clock distrusted %v", ErrLate, r.Value,
					m.Paused, m.Held)
			}
			if r.rescheduling && !held && !r.lateMove && !r.stalled {
				r.rescheduling = false
				r.ended = r.mayEnd && len(r.times) == 0
			}
			if r.armedAt == 0 || r.mayBeHeld {
				r.armedAt, r.mayBeHeld = m.Step, false
			}
			if held || r.ended || r.mayEnd || r.recurs() && (r.lateMove || r.stalled) ||
				r.latestDue() > m.NowMs {
				continue
			}
			switch {
			case r.mayExpire:
				r.expired = true
				k.Expired++
			case r.lateCancel, r.mayBeReplaced:
				r.cancelled, r.inFlightEnd = true, 0
			default:
				return fmt.Errorf("%w: %.20s was due at %v, and the time is %d", ErrLate, r.Value, r.dues(),
					m.NowMs)
			}
		}
	}
	return nil
}

// Pending returns lower and upper bounds for the number of pending records. Call it after Idle.
func (k *Model) Pending() (lower, upper int64) {
	for _, b := range k.log {
		for _, r := range b.Records {
			if r.isSettled() || r.Plain && k.SplitsBatches {
				continue
			}
			upper++
			if !r.mayExpire && !r.mayEnd && !r.lateCancel && !r.mayBeReplaced {
				lower++
			}
		}
	}
	return lower, upper
}

// Observe checks a delivery below the high watermark. Calls must be in offset order.
func (k *Model) Observe(d Delivery, m Moment) error {
	if d.Offset >= int64(len(k.writtenAt)) {
		return fmt.Errorf("%w: offset %d is beyond the log's end", ErrPhantom, d.Offset)
	}
	written := k.writtenAt[d.Offset]
	r := k.byValue[d.Value]
	if r == nil || r.isCancel || r.batch.lost {
		return fmt.Errorf("%w: %.20q", ErrPhantom, d.Value)
	}
	if r.Plain && k.SplitsBatches {
		return fmt.Errorf("%w: %.20q has no schedule, but arrived as a delivery with headers %v",
			ErrContent, d.Value,
			d.Headers)
	}
	if d.Inline && !r.mayBeInline() {
		return fmt.Errorf("%w: %.20q arrived among plain records", ErrContent, d.Value)
	}
	position, added, err := r.compare(&d)
	if err != nil {
		return err
	}
	if first, known := k.positions[position]; known {
		return fmt.Errorf("%w: %s at offsets %d and %d", ErrTwice, position, first, d.Offset)
	}
	k.positions[position] = d.Offset
	var epoch, at, occurrence int64
	if _, err := fmt.Sscanf(position, "%d.%d.%d", &epoch, &at, &occurrence); err != nil {
		return fmt.Errorf("%w: position %q: %w", ErrContent, position, err)
	}
	due, err := r.check(&d, written, occurrence, added)
	if err != nil {
		return err
	}
	if d.Inline {
		k.Delivered++
		r.delivered++
		return k.checkProducerOrder(r)
	}
	if d.StampMs < k.stampMs && !r.Plain {
		return fmt.Errorf("%w: timestamp %d after %d", ErrOrder, d.StampMs, k.stampMs)
	}
	if !r.Plain {
		k.stampMs = d.StampMs
	}
	o := order{step: written.Step, dueMin: due, dueMax: due, epoch: epoch, stagingAt: at}
	if r.delivered == 0 && !r.moved {
		if len(r.moves) == 0 && !written.ClockWrong {
			// Otherwise the due and append times are not comparable.
			o.dueMin = max(due, slices.Min(r.batch.appended))
		}
		o.dueMax = max(due, slices.Max(r.batch.appended))
	}
	if err := k.checkOrder(r, o); err != nil {
		return err
	}
	k.Delivered++
	if !k.CatchesUp {
		return r.advance(due, m.NowMs)
	}
	if err := r.advance(due, d.BatchTimeMs); err != nil || !r.rescheduling {
		return err
	}
	// If a crash delayed some of the records that were due together, they count as delivered at the
	// same time as the others.
	return r.next(math.MinInt64)
}

// compare checks a delivery's key and headers, and returns its position and due time from the
// headers.
func (r *Record) compare(d *Delivery) (position string, due int64, err error) {
	want := slices.Clone(r.Headers)
	if r.MessageID != "" {
		want = append(want, Header{headerMessageID, r.MessageID}, Accepted(r.MessageID))
	}
	if n := len(d.Headers); n > 0 && d.Headers[n-1].Key == headerPosition {
		position = d.Headers[n-1].Value
	}
	if !r.Plain {
		if len(d.Headers) > len(want) {
			due, err = strconv.ParseInt(d.Headers[len(want)].Value, 10, 64)
		}
		want = append(want, Header{headerScheduledFor, strconv.FormatInt(due, 10)},
			Header{headerCreatedAt, strconv.FormatInt(r.CreatedMs, 10)})
		if r.ID != "" {
			want = append(want, Header{headerJobName, r.ID})
		}
		if r.ExpireMs != 0 {
			want = append(want, Header{headerJobDeadline, strconv.FormatInt(r.ExpireMs, 10)})
		}
	} else if d.StampMs != r.CreatedMs {
		err = fmt.Errorf("its timestamp is %d, not %d", d.StampMs, r.CreatedMs)
	}
	want = append(want, Header{headerPosition, position})
	if err != nil || position == "" || d.Key != r.Key || !slices.Equal(d.Headers, want) {
		return "", 0, fmt.Errorf("%w: %.20q has key %q and headers %v, want %q and %v (%w)", ErrContent,
			d.Value, d.Key, d.Headers, r.Key, want, errors.Join(err))
	}
	return position, due, nil
}

// check verifies a delivery's timing and occurrence number, and returns its due time.
func (r *Record) check(d *Delivery, written Moment, occurrence, due int64) (int64, error) {
	if r.Plain {
		due = r.EarliestDue() // a plain record has no due time header
	}
	dues, now := r.dues(), written.NowMs
	if d.Inline { // the due time was checked at the append, even if a crash delayed the write
		now = max(now, slices.Max(r.batch.appended))
	}
	switch {
	case r.dropped, occurrence < int64(r.delivered), !r.recurs() && r.delivered > 0:
		return 0, fmt.Errorf("%w: %.20q, occurrence %d", ErrTwice, d.Value, occurrence)
	case occurrence > int64(r.delivered):
		return 0, fmt.Errorf("%w: %.20q, occurrence %d after %d", ErrSkipped, d.Value, occurrence,
			r.delivered)
	case r.ended || r.Count > 0 && r.delivered >= r.Count:
		return 0, fmt.Errorf("%w: %.20q has ended before occurrence %d", ErrTwice, d.Value,
			occurrence)
	case r.cancelled && d.Offset >= r.inFlightEnd:
		return 0, fmt.Errorf("%w: %.20q at offset %d, the log ended at %d", ErrCancelled, d.Value,
			d.Offset, r.inFlightEnd)
	case r.expired, r.ExpireMs > 0 && written.NowMs > r.ExpireMs && !written.Recovered:
		return 0, fmt.Errorf("%w: %.20q expired at %d, and the time is %d", ErrExpired, d.Value,
			r.ExpireMs,
			written.NowMs)
	case (written.Paused || written.Held) && !(d.Inline && r.batch.acceptedUnpaused):
		return 0, fmt.Errorf("%w: %.20q, paused %v, clock distrusted %v", ErrHeldBack, d.Value,
			written.Paused, written.Held)
	case !slices.Contains(dues, due) && !r.isBetween(due) && !r.isInherited(due):
		return 0, fmt.Errorf("%w: occurrence %d of %.20q was due at %d, want one of %v", ErrTime,
			occurrence, d.Value, due, dues)
	case now < due, d.StampMs < due && !r.Plain:
		return 0, fmt.Errorf("%w: %.20q is due at %d, appended at %d and stamped %d", ErrEarly, d.Value,
			due, now, d.StampMs)
	}
	return due, nil
}

// checkOrder verifies due order. Once the scheduler knows of a record, no record with a later due
// time may be delivered before it. Ties are broken by position.
func (k *Model) checkOrder(r *Record, o order) error {
	for i := len(k.orders) - 1; i >= 0 && r.armedAt > 0 && !r.mayBeHeld; i-- {
		before := k.orders[i]
		if before.step <= r.armedAt {
			break
		}
		if before.dueMin > o.dueMax || before.dueMin == o.dueMax && o.dueMin == o.dueMax &&
			before.dueMin == before.dueMax &&
			(before.epoch > o.epoch || before.epoch == o.epoch && before.stagingAt > o.stagingAt) {
			return fmt.Errorf("%w: %.20q (due %d, position %d.%d, known since step %d) after one that"+
				" was due at %d (position %d.%d, step %d)", ErrOrder, r.Value,
				o.dueMax, o.epoch, o.stagingAt, r.armedAt,
				before.dueMin, before.epoch, before.stagingAt, before.step)
		}
	}
	k.orders = append(k.orders, o)
	return nil
}

// Find returns the record for a value that the server lists as pending, or an error if it cannot be
// pending.
func (k *Model) Find(value string, due int64) (*Record, error) {
	r := k.byValue[value]
	switch {
	case r == nil || r.isCancel || r.batch.lost:
		return nil, fmt.Errorf("%w: %.20q was never sent", ErrListed, value)
	case r.dropped:
		return nil, fmt.Errorf("%w: %.20q has a duplicate message ID", ErrListed, value)
	case r.expired, r.ended:
		return nil, fmt.Errorf("%w: %.20q has ended (expired: %v)", ErrListed, value, r.expired)
	}
	return r, nil
}

// Cancelled records an operator's successful cancellation. end is the end offset of the partition
// log before it.
func (k *Model) Cancelled(r *Record, end int64) {
	b := &Batch{cancels: r, inFlightEnd: end}
	k.log = append(k.log, b)
	k.apply(b)
}

// NotPending checks the server's response that a record is not pending. lost means that the
// response to an earlier attempt was lost, so the cancellation may already have taken effect.
func (k *Model) NotPending(r *Record, occurrence int32, cancel, lost bool) error {
	if cancel && lost && r.recurs() && occurrence < r.delivered {
		r.mayEnd = true // the occurrence was in flight, and may have been the last
		return nil
	}
	r.mayBeWithdrawn = r.mayBeWithdrawn || cancel && lost
	mayBeGone := r.mayExpire || r.mayEnd || r.lateCancel || r.mayBeReplaced
	if r.isSettled() || mayBeGone || occurrence < r.delivered {
		return nil
	}
	if cancel && lost {
		k.Cancelled(r, k.End())
		return nil
	}
	return fmt.Errorf("%w: %.20s is not pending, but was neither delivered nor cancelled", ErrCount,
		r.Value)
}

// Unsettled describes up to 40 pending records, for a failure message.
func (k *Model) Unsettled() string {
	var all []string
	for _, b := range k.log {
		for _, r := range b.Records {
			if !r.isSettled() && len(all) < 40 {
				all = append(all, fmt.Sprintf("%s due %v", strings.Fields(r.Value)[0], r.dues()))
			}
		}
	}
	return strings.Join(all, "; ")
}
