package coordinator

import (
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Effects collects what a transition wants done outside of the entities. The shard carries it out:
// writes under its lock, so that the log's order is the order of the decisions, answers after it
// has let go.
type Effects struct {
	// Now is one reading of the clock for the whole transition, for deadlines that are over with the
	// process: it counts how long that has run, so that setting the time of day moves none of them.
	Now     time.Time
	clock   clock.Clock
	nowMs   clock.UnixMs
	answers []func()
	writes  []Write
	touched []Entity

	memory *memory.Account
	// owed is by how much the touched entities have grown, less what is set aside for them.
	owed memory.Usage
}

// Write is a set of records that are stored together.
type Write struct {
	Records []Record
	// Append, if set, writes in another way than with Log.Append.
	Append func(log Log) (Pending, error)
	// Decided is called exactly once, under the shard's lock: with nil when the records are durable,
	// with the reason when they are not and will not be.
	Decided func(fx *Effects, err error)
}

func (w *Write) to(log Log) (Pending, error) {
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

// NowMs returns the time of day at the same moment, for what is written into records.
func (fx *Effects) NowMs() clock.UnixMs { return fx.nowMs }

// NowFor returns the time by which something is judged that is kept for so long after the time in
// its record.
func (fx *Effects) NowFor(keep time.Duration) clock.UnixMs { return fx.clock.NowFor(keep) }

// Answer has f called once the lock is free.
func (fx *Effects) Answer(f func()) { fx.answers = append(fx.answers, f) }

// Store has records written, behind those that were stored before.
func (fx *Effects) Store(w Write) { fx.writes = append(fx.writes, w) }

// Touch says that an entity's deadline or its reason to exist may have changed. It may be called
// often for the same one: looking after it twice does no harm, and only the common case, one entity
// touched repeatedly, is worth a comparison.
func (fx *Effects) Touch(e Entity) {
	if n := len(fx.touched); n == 0 || fx.touched[n-1] != e {
		fx.touched = append(fx.touched, e)
	}
}

// Grow makes sure of the memory by which an entity is about to grow: ErrLimit. It need not be
// exact: what the entity takes at the end of the transition is charged. Nothing is asked for 0 or
// less.
func (fx *Effects) Grow(e Entity, more memory.Usage) error {
	if more.Total() <= 0 {
		return nil
	}
	return fx.claim(e, more, fx.memory.Claim(more))
}

// claim notes what was set aside for an entity, or refuses.
func (fx *Effects) claim(e Entity, more memory.Usage, isSetAside bool) error {
	if isSetAside {
		fx.owed = fx.owed.Minus(more)
		return nil
	}
	fx.memory.Refuse(fx.Now, e.ID())
	m := fx.memory.Metrics()
	return fmt.Errorf("no memory for %d bytes more of %q: groups, their offsets and transactional "+
		"ids take %d of %d; delete what is not used, or raise coordinator-memory: %w",
		more.Total(), e.ID(), m.Used.Total(), m.Limit, ErrLimit)
}

// charge ends the claims: what the entities have grown by counts in their place.
func (fx *Effects) charge() {
	if fx.owed != (memory.Usage{}) {
		fx.memory.Charge(fx.owed)
		fx.owed = memory.Usage{}
	}
}

// deliver gives the answers. No lock may be held.
func (fx *Effects) deliver() {
	for _, f := range fx.answers {
		f()
	}
}
