package coordinator

import (
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Effects collects the side effects of a transition, a function that changes entities under the
// shard's lock. The shard appends the writes while it still holds the lock, so that the log order
// matches the order of the transitions. It sends the responses after unlocking.
type Effects struct {
	// Now is the monotonic time of the transition, for deadlines that are not stored. It measures how
	// long the process has run, so a step of the wall clock does not move those deadlines.
	Now       time.Time
	clock     clock.Clock
	nowMs     clock.UnixMs
	responses []func()
	writes    []Write
	touched   []Entity

	memory *memory.Account
	// uncharged is the growth of the touched entities minus the memory already reserved for them.
	uncharged memory.Usage

	bills    interface{ billOf(id string) *bill } // the shard
	reserved []userReservation
	// claimant is a principal with a limit, who owns the entity with the ID claimed unless that has an
	// owner already. It is empty if the transition has no owner to store.
	claimant, claimed string
}

// Write is a set of records that are stored together.
type Write struct {
	Records []Record
	// Append, if set, is called instead of Log.Append.
	Append func(log Log) (Pending, error)
	// OnComplete is called exactly once, under the shard's lock. err is nil if the records are
	// durable.
	OnComplete func(fx *Effects, err error)
}

func (w *Write) appendTo(log Log) (Pending, error) {
	if w.Append != nil {
		return w.Append(log)
	}
	return log.Append(w.Records)
}

// newEffects reads the clock.
func newEffects(c clock.Clock, m *memory.Account) Effects {
	now, running := c.Read()
	return Effects{Now: time.Unix(0, int64(running)), clock: c, nowMs: clock.ToMs(now), memory: m}
}

// NowMs returns the wall-clock time of the transition, for timestamps in records.
func (fx *Effects) NowMs() clock.UnixMs { return fx.nowMs }

// NowFor returns the wall-clock time to use when checking a retention period of length keep. See
// clock.Clock.
func (fx *Effects) NowFor(keep time.Duration) clock.UnixMs { return fx.clock.NowFor(keep) }

// Respond schedules f to run after the shard's lock is released.
func (fx *Effects) Respond(f func()) { fx.responses = append(fx.responses, f) }

// RespondAfterWrites is like Respond, but f also waits for the writes that the transition has
// queued so far. It receives the error of the last one.
func (fx *Effects) RespondAfterWrites(f func(err error)) {
	if len(fx.writes) == 0 {
		fx.Respond(func() { f(nil) })
		return
	}
	last := &fx.writes[len(fx.writes)-1]
	onComplete := last.OnComplete
	last.OnComplete = func(fx *Effects, err error) {
		onComplete(fx, err)
		fx.Respond(func() { f(err) })
	}
}

// Store queues a write. Writes are appended in the order in which they are queued.
func (fx *Effects) Store(w Write) { fx.writes = append(fx.writes, w) }

// Touch makes the shard recheck an entity's deadline, memory usage and removability at the end of
// the transition. Duplicates are harmless, so only the common case of consecutive calls is
// deduplicated.
func (fx *Effects) Touch(e Entity) {
	if n := len(fx.touched); n == 0 || fx.touched[n-1] != e {
		fx.touched = append(fx.touched, e)
	}
}

// Grow reserves memory for the expected growth of an entity, or returns ErrLimit. An estimate
// suffices, because the actual usage is charged at the end of the transition. An amount of 0 or
// less always succeeds.
func (fx *Effects) Grow(e Entity, more memory.Usage) error {
	if more.Total() <= 0 {
		return nil
	}
	if b := fx.bills.billOf(e.ID()); b != nil {
		if err := fx.reserveFor(b.owner, e, more, false); err != nil {
			return err
		}
	}
	return fx.recordReservation(e, more, fx.memory.Reserve(more))
}

// recordReservation tracks a successful reservation, or returns the error for a failed one.
func (fx *Effects) recordReservation(e Entity, more memory.Usage, isReserved bool) error {
	if isReserved {
		fx.uncharged = fx.uncharged.Minus(more)
		return nil
	}
	fx.memory.RecordRejection(fx.Now, e.ID())
	m := fx.memory.Metrics()
	return fmt.Errorf("cannot reserve %d more bytes for %q: groups, offsets and transactional IDs "+
		"use %d of %d bytes; delete unused groups or raise --coordinator-memory: %w",
		more.Total(), e.ID(), m.Used.Total(), m.Limit, ErrLimit)
}

// charge replaces the reservations with the actual growth of the entities.
func (fx *Effects) charge() {
	for _, r := range fx.reserved {
		fx.memory.ChargeUser(r.owner, memory.Usage{}.Minus(r.usage))
	}
	fx.reserved = nil
	if fx.uncharged != (memory.Usage{}) {
		fx.memory.Charge(fx.uncharged)
		fx.uncharged = memory.Usage{}
	}
}

// deliver sends the responses. The caller must not hold a lock.
func (fx *Effects) deliver() {
	for _, f := range fx.responses {
		f()
	}
}
