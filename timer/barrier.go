package timer

import (
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/entry"
)

const (
	// barrierTimeMax is how long deliveries wait at a barrier. After that they pass it.
	barrierTimeMax = 2 * time.Second
	// barrierPollMs is the interval at which that time is checked.
	barrierPollMs UnixMs = 250
)

// Barrier lets an append write plain records before a due-now record of the same batch. Deliveries
// stop at that record until the barrier is moved or ended. Cuts are kept only in memory.
type Barrier struct {
	all      *barriers
	base     Offset // of the staged batch
	wake     func()
	wakeLoop task.Signal
	// The lock of barriers guards these fields.
	from      Offset // the first staging offset that is held back
	isReached bool
	reachedAt time.Duration
}

// barriers has at most one Barrier for each append in progress.
type barriers struct {
	count atomic.Int32 // spares the deliveries the lock
	mu    struct {
		lockorder.Mutex[lockorder.Leaf]
		byBase map[Offset]*Barrier
	}
}

// NewBarrier holds back the due-now records of the uncommitted batch at base, from the given index
// on. A step calls wake when the barrier is reached. The caller must call End.
func (s *Schedule) NewBarrier(base Offset, index int, wake func()) *Barrier {
	b := &Barrier{
		all: &s.barriers, base: base, wake: wake, wakeLoop: s.wake, from: base + Offset(index),
	}
	s.barriers.add(b)
	return b
}

func (all *barriers) add(b *Barrier) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.mu.byBase == nil {
		all.mu.byBase = map[Offset]*Barrier{}
	}
	all.mu.byBase[b.base] = b
	all.count.Add(1)
}

// IsReached reports whether deliveries have reached the barrier, which implies that its batch is
// committed. b may be nil.
func (b *Barrier) IsReached() bool {
	if b == nil {
		return false
	}
	b.all.mu.Lock()
	defer b.all.mu.Unlock()
	return b.isReached
}

// Move lets deliveries continue up to the record at index.
func (b *Barrier) Move(index int) {
	b.all.mu.Lock()
	b.from, b.isReached = b.base+Offset(index), false
	b.all.mu.Unlock()
	b.wakeLoop.Notify()
}

// End lets deliveries continue. It must be called once. b may be nil.
func (b *Barrier) End() {
	if b == nil {
		return
	}
	all := b.all
	all.mu.Lock()
	if all.mu.byBase[b.base] == b { // After a truncation, another batch may have the offset.
		delete(all.mu.byBase, b.base)
	}
	all.mu.Unlock()
	all.count.Add(-1)
	b.wakeLoop.Notify()
}

// before returns the due entries that precede the first barrier. If there are none, that barrier is
// reached.
func (all *barriers) before(due []entry.Entry, c clock.Clock) (_ []entry.Entry, isAtBarrier bool) {
	if all.count.Load() == 0 {
		return due, false
	}
	now, wake := c.Elapsed(), func() {}
	all.mu.Lock()
	for i := range due {
		e := &due[i]
		b := all.mu.byBase[e.Base()]
		if b == nil || !e.Flags.Has(entry.DueNow) || e.Offset < b.from ||
			b.isReached && now-b.reachedAt >= barrierTimeMax {
			continue
		}
		if i == 0 && !b.isReached {
			b.isReached, b.reachedAt, wake = true, now, b.wake
		}
		due, isAtBarrier = due[:i], i == 0
		break
	}
	all.mu.Unlock()
	wake()
	return due, isAtBarrier
}
