//go:build race || assertions

package lockorder

import (
	"fmt"
	"math/bits"
	"os"
	"runtime"
	"slices"
	"sync"

	"github.com/chronosdb/chronosdb/log/base/invariant"
)

// recordsSites is off by default, because finding the call sites takes a third of a simulation's
// time. The stack trace of a violation usually shows both.
var recordsSites = os.Getenv("CHRONOS_TEST_LOCK_SITES") != ""

// hold records a held lock and the call site that acquired it.
type hold struct {
	level *level
	lock  any
	pc    [1]uintptr
}

// newHold is called by the method that takes the lock.
func newHold(l *level, lock any) hold {
	h := hold{level: l, lock: lock}
	if recordsSites {
		runtime.Callers(3, h.pc[:])
	}
	return h
}

func (h hold) String() string {
	if h.pc[0] == 0 {
		return h.level.name + " (CHRONOS_TEST_LOCK_SITES=1 shows where)"
	}
	at, _ := runtime.CallersFrames([]uintptr{h.pc[0]}).Next()
	return fmt.Sprintf("%s (%s:%d)", h.level.name, at.File, at.Line)
}

// holds lists the held locks by level, because the committer holds thousands of locks of a few
// ranks.
type holds struct {
	byLevel [][]hold
	mask    uint64 // a bit for each level of which a lock is held
}

func noHolds() holds { return holds{byLevel: make([][]hold, len(levels))} }

func (s *holds) add(taken hold) {
	i := taken.level.index
	s.byLevel[i] = append(s.byLevel[i], taken)
	s.mask |= 1 << i
}

// holder records the locks of one goroutine. Each holder has its own mutex. A shared mutex would
// synchronize all goroutines, and hide their races from the race detector.
type holder struct {
	mu struct {
		sync.Mutex // Other goroutines use it only to release a lock that was handed to them.
		holds      holds
	}
}

// holders maps each goroutine to its *holder. The runtime reuses goroutines, so the peak number of
// goroutines bounds the map.
var holders sync.Map

// current returns the holder of the calling goroutine.
func current() *holder {
	g := goroutine()
	if h, ok := holders.Load(g); ok {
		return h.(*holder)
	}
	h := &holder{}
	h.mu.holds = noHolds()
	holders.Store(g, h)
	return h
}

// acquire records a lock. It panics if the lock would violate the order.
func (h *holder) acquire(taken hold) {
	h.mu.Lock()
	defer h.mu.Unlock()
	l, from := taken.level, taken.level.index
	if l.several && (l.under == nil || len(h.mu.holds.byLevel[l.under.index]) > 0) {
		from++
	}
	if later := h.mu.holds.mask >> from; later != 0 {
		invariant.Unreachable("lock order: %v is taken while %v is held; see log/base/lockorder/ranks.go",
			taken, h.mu.holds.byLevel[from+bits.TrailingZeros64(later)][0])
	}
	h.mu.holds.add(taken)
}

func (h *holder) add(taken hold) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.holds.add(taken)
}

// remove forgets a lock, and reports whether it was held.
func (h *holder) remove(l *level, lock any) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	held := h.mu.holds.byLevel[l.index]
	i := slices.IndexFunc(held, func(h hold) bool { return h.lock == lock })
	if i >= 0 {
		h.mu.holds.byLevel[l.index] = slices.Delete(held, i, i+1)
		if len(held) == 1 {
			h.mu.holds.mask &^= 1 << l.index
		}
	}
	return i >= 0
}

// swap replaces the recorded locks, and returns the previous ones.
func (h *holder) swap(next holds) holds {
	h.mu.Lock()
	defer h.mu.Unlock()
	was := h.mu.holds
	h.mu.holds = next
	return was
}

// releaseRead forgets a lock that was taken for reading, whichever goroutine has done so.
func releaseRead(l *level, lock any) {
	if !current().remove(l, lock) {
		holders.Range(func(_, h any) bool { return !h.(*holder).remove(l, lock) })
	}
}
