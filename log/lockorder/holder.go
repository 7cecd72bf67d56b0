//go:build race || invariants || locks

package lockorder

import (
	"fmt"
	"runtime"
	"slices"
	"sync"

	"github.com/chronosdb/chronosdb/log/invariant"
)

// hold is a lock, and where it was taken.
type hold struct {
	level *level
	lock  any
	pc    [1]uintptr
}

// newHold is called by the method that takes the lock.
func newHold[R Rank](lock any) hold {
	h := hold{level: levelOf[R](), lock: lock}
	runtime.Callers(3, h.pc[:])
	return h
}

func (h hold) String() string {
	at, _ := runtime.CallersFrames([]uintptr{h.pc[0]}).Next()
	return fmt.Sprintf("%s (%s:%d)", h.level.name, at.File, at.Line)
}

// holds are locks by the index of their level: the committer has thousands of a few ranks.
type holds [][]hold

func noHolds() holds { return make(holds, len(levels)) }

// holder is what one goroutine holds. Each has a mutex of its own: a common one would put all
// goroutines in an order, and hide their races from the detector.
type holder struct {
	mu struct {
		sync.Mutex // others come only to release a lock that was handed to them
		holds      holds
	}
}

// holders has a *holder by goroutine. The runtime uses goroutines again, so there are as many as
// ever ran at one time.
var holders sync.Map

// current returns the holder of the goroutine that calls.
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

// check panics if a lock may not be taken beside those that are held.
func (h *holder) check(taken hold) {
	h.mu.Lock()
	defer h.mu.Unlock()
	l, from := taken.level, taken.level.index
	if l.several && (l.under == nil || len(h.mu.holds[l.under.index]) > 0) {
		from++
	}
	for _, held := range h.mu.holds[from:] {
		if len(held) > 0 {
			invariant.Unreachable("lock order: %v is taken while %v is held; see log/lockorder/ranks.go",
				taken, held[0])
		}
	}
}

func (h *holder) add(taken hold) {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := taken.level.index
	h.mu.holds[i] = append(h.mu.holds[i], taken)
}

// remove forgets a lock, and reports whether it was held.
func (h *holder) remove(l *level, lock any) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	held := h.mu.holds[l.index]
	i := slices.IndexFunc(held, func(h hold) bool { return h.lock == lock })
	if i >= 0 {
		h.mu.holds[l.index] = slices.Delete(held, i, i+1)
	}
	return i >= 0
}

// swap puts other holds in the place of those that it returns.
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
