package vfs

import (
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

const (
	// StallAfter is how long an operation must have been running, with no sync finishing in that
	// time, for the disk to count as hung. A disk that finishes syncs is only slow.
	StallAfter = 5 * time.Second
	// stallAnywayAfter is how long one operation may take on a disk that finishes other syncs.
	stallAnywayAfter = 30 * time.Second
	// stallSlots bounds the number of distinct start times tracked for running operations.
	stallSlots = 64
)

// StallTimer detects a hung disk. An operation costs two atomic additions and reads no clock,
// because it only counts itself in the slot of the current tick. Time advances only in Tick, so a
// paused process is not mistaken for a hung disk.
type StallTimer struct {
	slots   [stallSlots]stallSlot
	current atomic.Pointer[stallSlot]
	synced  atomic.Bool  // a sync has finished since the last tick
	stall   atomic.Int64 // the result of Stall

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		now, syncedAt time.Duration
		stalled       chan struct{} // closed while the disk hangs
	}
}

// stallSlot counts the running operations that began at about the same time.
type stallSlot struct {
	// bulk counts operations that consist of many system calls. Only stallAnywayAfter applies to them.
	single, bulk atomic.Int32
	since        time.Duration // guarded by StallTimer.mu
}

// NewStallTimer returns a timer with no running operations.
func NewStallTimer() *StallTimer {
	t := &StallTimer{}
	t.current.Store(&t.slots[0])
	t.mu.stalled = make(chan struct{})
	return t
}

// Operation is a disk operation that is running.
type Operation struct{ count *atomic.Int32 }

// Begin starts timing an operation. The caller must call End once.
func (t *StallTimer) Begin() Operation { return beginIn(&t.current.Load().single) }

func (t *StallTimer) beginBulk() Operation { return beginIn(&t.current.Load().bulk) }

func beginIn(count *atomic.Int32) Operation {
	count.Add(1)
	return Operation{count}
}

// End records that the operation has returned, with or without an error.
func (o Operation) End() { o.count.Add(-1) }

// endSync is End for a sync. Only a sync shows that the device responds: other operations may be
// served by the page cache.
func (t *StallTimer) endSync(o Operation) {
	o.End()
	t.synced.Store(true)
}

// Tick lets d pass and decides whether the disk hangs. A stall ends when no operation that is older
// than StallAfter is left.
func (t *StallTimer) Tick(d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.now += d
	if t.synced.Swap(false) {
		t.mu.syncedAt = t.mu.now
	}
	single, oldest := t.ageSlots()
	wasStalled, isSilent := t.Stall() > 0, t.mu.now-t.mu.syncedAt >= StallAfter
	isStalled := oldest >= stallAnywayAfter || single >= StallAfter && (isSilent || wasStalled)
	if isStalled {
		t.stall.Store(int64(oldest))
		if !wasStalled {
			close(t.mu.stalled)
		}
	} else if wasStalled {
		t.stall.Store(0)
		t.mu.stalled = make(chan struct{})
	}
}

// ageSlots returns the age of the oldest single operation and of the oldest of any kind. It makes a
// free slot the current one. If none is free, new operations share the newest slot.
func (t *StallTimer) ageSlots() (single, oldest time.Duration) {
	for i := range t.slots {
		s := &t.slots[i]
		switch age := t.mu.now - s.since; {
		case s.single.Load() > 0:
			single, oldest = max(single, age), max(oldest, age)
		case s.bulk.Load() > 0:
			oldest = max(oldest, age)
		default:
			s.since = t.mu.now
			t.current.Store(s)
		}
	}
	return single, oldest
}

// Stall returns how long the disk has been hanging, as of the last Tick, or 0 if it does not hang.
// The timer may be nil.
func (t *StallTimer) Stall() time.Duration {
	if t == nil {
		return 0
	}
	return time.Duration(t.stall.Load())
}

// Stalled returns a channel that is closed if the disk hangs, or as soon as it does.
func (t *StallTimer) Stalled() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.stalled
}
