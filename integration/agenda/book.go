package agenda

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

// One sentinel for each promise that can be broken.
var (
	ErrPhantom  = errors.New("delivered out of nothing")
	ErrTwice    = errors.New("delivered twice")
	ErrSkipped  = errors.New("an occurrence was left out")
	ErrKilled   = errors.New("delivered after its cancel or replacement")
	ErrExpired  = errors.New("delivered after its expiry")
	ErrEarly    = errors.New("delivered before it was due")
	ErrTime     = errors.New("due at another time than it asked for")
	ErrContent  = errors.New("delivered with other content")
	ErrOrder    = errors.New("delivered out of due order")
	ErrHeldBack = errors.New("delivered while deliveries are held back")
	ErrLate     = errors.New("not delivered though it was due")
	ErrCount    = errors.New("another number of records is pending")
	ErrListed   = errors.New("listed as pending and should not be")
)

// The headers that a delivery gains.
const (
	headerScheduledFor = "chronos-scheduled-for"
	headerCreatedAt    = "chronos-created-at"
	headerPosition     = "chronos-position"
)

// The headers that a record with a message id has.
const (
	headerMessageID       = "chronos-message-id"
	headerMessageAccepted = "chronos-message-accepted"
)

// Accepted is the header by which a consumer, and the server, know a copy of a record with that
// message id.
func Accepted(id string) Header {
	letters := strings.Map(func(hex rune) rune {
		return 'a' + rune(strings.IndexRune("0123456789abcdef", hex))
	}, fmt.Sprintf("%016x", xxhash.Sum64String(id)))
	return Header{headerMessageAccepted, letters[:12]}
}

// Moment is when something happened: between two moments the clock stands still.
type Moment struct {
	Step     int64
	NowMs    int64 // the time by which the server goes
	PassedMs int64 // how much time has really passed since the history began
	BackMs   int64 // by how much the clock was set back since then, a little each time
	Paused   bool  // by an operator, since before the moment
	Held     bool  // the clock is not to be trusted
	Found    bool  // not when it happened, but when a start found it
	Wrong    bool  // the clock is far ahead or behind, and will be right again or accepted
}

// Delivery is a marked record as a consumer reads it.
type Delivery struct {
	Among      bool // plain records, and not in a batch of deliveries
	Offset     int64
	StampMs    int64
	MadeMs     int64 // the time of its batch
	Key, Value string
	Headers    []Header
}

// order is the place of a delivery in due order.
type order struct {
	step             int64
	dueMin, dueMax   int64
	epoch, stagingAt int64
}

// Book is what is known of one partition.
type Book struct {
	// CatchesUp says that the next run of a recurring record follows from when the last one was
	// delivered, as the log says: so one that fell into an outage comes. Else it may be left out.
	CatchesUp bool
	// Parts says that the plain records of a batch go to the partition log as any others do, at once.
	// Else they are deliveries, and a pause holds them back.
	Parts bool

	log       []*Batch // in the order of the staging log
	byValue   map[string]*Record
	holders   map[string]*Record // the last record of each id
	messages  map[string]*Record // the first record of each message id; nil: it was no staged one
	positions map[string]int64
	cells     []Moment // when each offset of the partition log was written
	orders    []order  // of deliveries, for the order of later ones
	stampMs   int64    // of the last delivery
	senders   map[any]*sender

	Delivered, Dropped, Expired int64 // for the minima
}

// NewBook returns the book of an empty partition.
func NewBook() *Book {
	return &Book{
		byValue: map[string]*Record{}, holders: map[string]*Record{}, positions: map[string]int64{},
		messages: map[string]*Record{}, senders: map[any]*sender{},
		stampMs: math.MinInt64,
	}
}

// Append notes that a batch is given to the server, and was taken: for the first time, or again
// after a crash. Its records replace and cancel from here on.
func (k *Book) Append(b *Batch, m Moment) error {
	again := len(b.appended) > 0
	b.appended = with(b.appended, m.NowMs)
	b.showable = b.showable || !m.Paused && !m.Held
	if m.Wrong {
		b.doubted = with(b.doubted, m.NowMs)
	} else {
		b.counted = with(b.counted, m.NowMs)
	}
	if !again {
		b.grace = int64(len(k.cells))
		k.log = append(k.log, b)
		b.place = k.senderOf(b).enter()
	}
	for _, r := range b.Records {
		r.batch, r.isCancel = b, r.Cancel != ""
		k.byValue[r.Value] = r
		if r.isCancel {
			continue
		}
		if r.shown == 0 {
			var err error
			if r.times, err = r.firstTimes(); err != nil {
				return err
			}
			r.armedAt = 0
		}
	}
	if !again {
		k.take(b)
	} else if end := int64(len(k.cells)); end > b.grace { // perhaps it was not there before
		b.grace = end
		k.retell()
	}
	for _, r := range b.Records {
		if err := r.inherit(); err != nil {
			return err
		}
	}
	return nil
}

// Stepped notes that the server's time has gone ahead, or back, by so much at once, to that of the
// moment. What was appended while the clock was wrong, to come a while later, is put off by that;
// right says that it is not wrong any more.
func (k *Book) Stepped(byMs int64, right bool, m Moment) error {
	for _, b := range k.log {
		if len(b.doubted) == 0 {
			continue
		}
		for i := range b.doubted {
			b.doubted[i] += byMs
		}
		if right {
			b.counted, b.doubted = append(b.counted, b.doubted...), nil
		}
		for _, r := range b.Records {
			if !r.HasDelay || r.shown > 0 || r.isSettled() {
				continue
			}
			before, err := r.times, error(nil)
			if r.times, err = r.firstTimes(); err != nil {
				return err
			}
			for _, due := range before {
				if due <= m.NowMs-byMs { // it may have been delivered already, and nobody has read it yet
					r.times = with(r.times, due)
				}
			}
		}
	}
	return nil
}

// take lets a batch do to the pending records what it says.
func (k *Book) take(b *Batch) {
	if b.cancels != nil {
		k.kill(b.cancels, b.grace)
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
			if held := k.holders[id]; held != nil {
				k.kill(held, b.grace)
				r.mayContinue(held)
			}
			delete(k.holders, id)
			if r.ID != "" {
				k.holders[id] = r
			}
		}
	}
}

// Remember notes that a record with that message id is in the partition log, durably.
func (k *Book) Remember(messageID string) { k.messages[messageID] = nil }

func (k *Book) kill(r *Record, grace int64) {
	if !r.killed {
		r.killed, r.grace = true, grace
	}
}

// Crashed tells where the partition log ends after a crash.
func (k *Book) Crashed(end int64, m Moment) {
	k.cells = k.cells[:min(int64(len(k.cells)), end)]
	m.Found = true
	k.Grow(end, m)
	for _, b := range k.log {
		b.grace = min(b.grace, end)
		for _, r := range b.Records {
			r.stalled = r.stalled || r.waiting && !k.CatchesUp
		}
	}
	k.retell()
}

// Lose says that batches that nobody sends again were not there after a crash.
func (k *Book) Lose(lost ...*Batch) {
	for _, b := range lost {
		b.lost = true
	}
	k.log = slices.DeleteFunc(k.log, func(b *Batch) bool { return b.lost })
	k.retell()
}

// retell goes through the log from its beginning: cancels in what is lost have not been.
func (k *Book) retell() {
	clear(k.holders)
	maps.DeleteFunc(k.messages, func(_ string, r *Record) bool { return r != nil })
	for _, b := range k.log {
		for _, r := range b.Records {
			r.killed, r.dropped = false, false
		}
	}
	for _, b := range k.log {
		k.take(b)
	}
}

// Grow notes that the partition log has grown up to an offset.
func (k *Book) Grow(end int64, m Moment) {
	for int64(len(k.cells)) < end {
		k.cells = append(k.cells, m)
	}
}

// Written returns when an offset of the partition log was written.
func (k *Book) Written(offset int64) Moment { return k.cells[offset] }

// End returns how far the partition log is known to reach.
func (k *Book) End() int64 { return int64(len(k.cells)) }

// Tick notes that the server may have made turns at this moment.
func (k *Book) Tick(m Moment) error {
	for _, b := range k.log {
		for _, r := range b.Records {
			if r.isSettled() {
				continue
			}
			if r.ExpireMs > 0 && m.NowMs > r.ExpireMs {
				r.late = true
			}
			if r.waiting && (!k.CatchesUp || r.loose) {
				if err := r.next(m.NowMs); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// Committed notes that all that was appended is durable, and known to the next turn.
func (k *Book) Committed(m Moment) {
	for _, b := range k.log {
		for _, r := range b.Records {
			if r.armedAt == 0 && r.shown == 0 {
				r.armedAt = m.Step
			}
		}
	}
}

// Idle notes that the server had nothing left to do at this moment. Then what is due must have
// come, and what has expired is gone.
func (k *Book) Idle(m Moment) error {
	held := m.Paused || m.Held
	for _, b := range k.log {
		for _, r := range b.Records {
			if r.isSettled() {
				continue
			}
			if r.Plain && k.Parts {
				if b.halved {
					continue
				}
				return fmt.Errorf("%w: %.20s has no schedule, paused %v, clock distrusted %v", ErrLate, r.Value,
					m.Paused, m.Held)
			}
			if r.waiting && !held && !r.loose && !r.stalled {
				r.waiting = false
				r.ended = r.mayEnd && len(r.times) == 0
			}
			if r.armedAt == 0 {
				r.armedAt = m.Step
			}
			if held || r.ended || r.mayEnd || r.recurs() && (r.loose || r.stalled) ||
				r.latestDue() > m.NowMs {
				continue
			}
			switch {
			case r.late:
				r.expired = true
				k.Expired++
			case r.asked:
				r.killed, r.grace = true, 0
			default:
				return fmt.Errorf("%w: %.20s was due at %v, it is %d", ErrLate, r.Value, r.dues(), m.NowMs)
			}
		}
	}
	return nil
}

// Pending returns how many records are pending, at least and at most, after Idle.
func (k *Book) Pending() (least, most int64) {
	for _, b := range k.log {
		for _, r := range b.Records {
			if r.isSettled() || r.Plain && k.Parts {
				continue
			}
			most++
			if !r.late && !r.mayEnd && !r.asked {
				least++
			}
		}
	}
	return least, most
}

// See judges a delivery below the high watermark, in the order of offsets.
func (k *Book) See(d Delivery, m Moment) error {
	if d.Offset >= int64(len(k.cells)) {
		return fmt.Errorf("%w: offset %d is beyond the log's end", ErrPhantom, d.Offset)
	}
	cell := k.cells[d.Offset]
	r := k.byValue[d.Value]
	if r == nil || r.isCancel || r.batch.lost {
		return fmt.Errorf("%w: %.20q", ErrPhantom, d.Value)
	}
	if r.Plain && k.Parts {
		return fmt.Errorf("%w: %.20q has no schedule, and came as a delivery with headers %v",
			ErrContent, d.Value,
			d.Headers)
	}
	if d.Among && !r.isShowable() {
		return fmt.Errorf("%w: %.20q came among plain records", ErrContent, d.Value)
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
	due, err := r.judge(&d, cell, occurrence, added)
	if err != nil {
		return err
	}
	if d.Among {
		k.Delivered++
		r.shown++
		return k.inPlace(r)
	}
	if d.StampMs < k.stampMs && !r.Plain {
		return fmt.Errorf("%w: stamped %d after %d", ErrOrder, d.StampMs, k.stampMs)
	}
	if !r.Plain {
		k.stampMs = d.StampMs
	}
	o := order{step: cell.Step, dueMin: due, dueMax: due, epoch: epoch, stagingAt: at}
	if r.shown == 0 && !r.moved {
		if len(r.moves) == 0 && !cell.Wrong { // else the two are by different clocks
			o.dueMin = max(due, slices.Min(r.batch.appended))
		}
		o.dueMax = max(due, slices.Max(r.batch.appended))
	}
	if err := k.judgeOrder(r, o); err != nil {
		return err
	}
	k.Delivered++
	if !k.CatchesUp {
		return r.advance(due, m.NowMs)
	}
	if err := r.advance(due, d.MadeMs); err != nil || !r.waiting {
		return err
	}
	// Of many that were due together, those that a crash has delayed count as delivered with the
	// others.
	return r.next(math.MinInt64)
}

// compare checks content and headers, and returns the position and when it was scheduled for.
func (r *Record) compare(d *Delivery) (position string, due int64, err error) {
	want := slices.Clone(r.Headers)
	if r.MessageID != "" {
		want = append(want, Header{headerMessageID, r.MessageID}, Accepted(r.MessageID))
	}
	if n := len(d.Headers); n > 0 && d.Headers[n-1].Key == headerPosition {
		position = d.Headers[n-1].Value
	}
	if !r.Plain {
		if n := len(d.Headers); n >= 3 {
			due, err = strconv.ParseInt(d.Headers[n-3].Value, 10, 64)
		}
		want = append(want, Header{headerScheduledFor, strconv.FormatInt(due, 10)},
			Header{headerCreatedAt, strconv.FormatInt(r.CreatedMs, 10)})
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

// judge checks when, and how often, and returns the due time.
func (r *Record) judge(d *Delivery, cell Moment, occurrence, due int64) (int64, error) {
	if r.Plain {
		due = r.EarliestDue() // it does not say
	}
	dues, now := r.dues(), cell.NowMs
	if d.Among { // it was judged when the batch was taken, also if a crash has kept it for later
		now = max(now, slices.Max(r.batch.appended))
	}
	switch {
	case r.dropped, occurrence < int64(r.shown), !r.recurs() && r.shown > 0:
		return 0, fmt.Errorf("%w: %.20q, occurrence %d", ErrTwice, d.Value, occurrence)
	case occurrence > int64(r.shown):
		return 0, fmt.Errorf("%w: %.20q, occurrence %d after %d", ErrSkipped, d.Value, occurrence,
			r.shown)
	case r.ended || r.Count > 0 && r.shown >= r.Count:
		return 0, fmt.Errorf("%w: %.20q has ended before occurrence %d", ErrTwice, d.Value,
			occurrence)
	case r.killed && d.Offset >= r.grace:
		return 0, fmt.Errorf("%w: %.20q at offset %d, the log ended at %d", ErrKilled, d.Value,
			d.Offset, r.grace)
	case r.expired, r.ExpireMs > 0 && cell.NowMs > r.ExpireMs && !cell.Found:
		return 0, fmt.Errorf("%w: %.20q expired at %d, it is %d", ErrExpired, d.Value, r.ExpireMs,
			cell.NowMs)
	case (cell.Paused || cell.Held) && !(d.Among && r.batch.showable):
		return 0, fmt.Errorf("%w: %.20q, paused %v, clock distrusted %v", ErrHeldBack, d.Value,
			cell.Paused, cell.Held)
	case !slices.Contains(dues, due) && !r.isBetween(due) && !r.isInherited(due):
		return 0, fmt.Errorf("%w: occurrence %d of %.20q was due at %d, it can be %v", ErrTime,
			occurrence, d.Value, due, dues)
	case now < due, d.StampMs < due && !r.Plain:
		return 0, fmt.Errorf("%w: %.20q is due at %d, appended at %d and stamped %d", ErrEarly, d.Value,
			due, now, d.StampMs)
	}
	return due, nil
}

// judgeOrder: no delivery may come after one of a later time that was appended when the server knew
// of both already.
func (k *Book) judgeOrder(r *Record, o order) error {
	for i := len(k.orders) - 1; i >= 0 && r.armedAt > 0; i-- {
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

// Find returns the record of a value that is listed as pending.
func (k *Book) Find(value string, due int64) (*Record, error) {
	r := k.byValue[value]
	switch {
	case r == nil || r.isCancel || r.batch.lost:
		return nil, fmt.Errorf("%w: %.20q was never sent", ErrListed, value)
	case r.dropped:
		return nil, fmt.Errorf("%w: the message id of %.20q came before", ErrListed, value)
	case r.expired, r.ended:
		return nil, fmt.Errorf("%w: %.20q has ended (expired: %v)", ErrListed, value, r.expired)
	}
	return r, nil
}

// Cancelled notes that an operator's cancel was done; end is where the partition log ended before.
func (k *Book) Cancelled(r *Record, end int64) {
	b := &Batch{cancels: r, grace: end}
	k.log = append(k.log, b)
	k.take(b)
}

// NotPending judges the answer that a record does not wait. lost says that an earlier answer was
// lost, so that this cancel may have been done before.
func (k *Book) NotPending(r *Record, occurrence int32, cancel, lost bool) error {
	if cancel && lost && r.recurs() && occurrence < r.shown {
		r.mayEnd = true // the occurrence was on its way, and perhaps nothing comes after it
		return nil
	}
	if r.isSettled() || r.late || r.mayEnd || r.asked || occurrence < r.shown {
		return nil
	}
	if cancel && lost {
		k.Cancelled(r, k.End())
		return nil
	}
	return fmt.Errorf("%w: %.20s is not pending, and nobody took it", ErrCount, r.Value)
}

// Unsettled returns records that wait for something, for the report of a failure.
func (k *Book) Unsettled() string {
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
