package timer

import (
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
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
	s    *Schedule
	base Offset // of the staged batch
	wake func()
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
	b := &Barrier{s: s, base: base, wake: wake, from: base + Offset(index)}
	s.barriers.mu.Lock()
	defer s.barriers.mu.Unlock()
	if s.barriers.mu.byBase == nil {
		s.barriers.mu.byBase = map[Offset]*Barrier{}
	}
	s.barriers.mu.byBase[base] = b
	s.barriers.count.Add(1)
	return b
}

// IsReached reports whether deliveries have reached the barrier, which implies that its batch is
// committed. b may be nil.
func (b *Barrier) IsReached() bool {
	if b == nil {
		return false
	}
	b.s.barriers.mu.Lock()
	defer b.s.barriers.mu.Unlock()
	return b.isReached
}

// Move lets deliveries continue up to the record at index.
func (b *Barrier) Move(index int) {
	b.s.barriers.mu.Lock()
	b.from, b.isReached = b.base+Offset(index), false
	b.s.barriers.mu.Unlock()
	b.s.wakeLoop()
}

// End lets deliveries continue. It must be called once. b may be nil.
func (b *Barrier) End() {
	if b == nil {
		return
	}
	all := &b.s.barriers
	all.mu.Lock()
	if all.mu.byBase[b.base] == b { // After a truncation, another batch may have the offset.
		delete(all.mu.byBase, b.base)
	}
	all.mu.Unlock()
	all.count.Add(-1)
	b.s.wakeLoop()
}

// beforeBarrier returns the due entries that precede the first barrier. If there are none, that
// barrier is reached.
func (s *Schedule) beforeBarrier(due []entry.Entry) []entry.Entry {
	if s.barriers.count.Load() == 0 {
		return due
	}
	now, wake := s.o.Clock.Elapsed(), func() {}
	s.barriers.mu.Lock()
	for i := range due {
		e := &due[i]
		b := s.barriers.mu.byBase[e.Base()]
		if b == nil || !e.Flags.Has(entry.DueNow) || e.Offset < b.from ||
			b.isReached && now-b.reachedAt >= barrierTimeMax {
			continue
		}
		if i == 0 && !b.isReached {
			b.isReached, b.reachedAt, wake = true, now, b.wake
		}
		due, s.step.isAtBarrier = due[:i], i == 0
		break
	}
	s.barriers.mu.Unlock()
	wake()
	return due
}
