//go:build race || invariants || locks

package lockorder

import "sync"

// Mutex is a sync.Mutex of rank R.
type Mutex[R Rank] struct {
	mu     sync.Mutex
	holder *holder // who has taken it; owned by mu
}

// Lock takes the mutex. It panics if that is against the order.
func (m *Mutex[R]) Lock() {
	h, taken := current(), newHold[R](m)
	h.check(taken)
	m.mu.Lock()
	m.holder = h
	h.add(taken)
}

// TryLock takes the mutex if it is free, in any order, and reports whether it was.
func (m *Mutex[R]) TryLock() bool {
	if !m.mu.TryLock() {
		return false
	}
	m.holder = current()
	m.holder.add(newHold[R](m))
	return true
}

// Unlock releases the mutex.
func (m *Mutex[R]) Unlock() {
	m.holder.remove(levelOf[R](), m)
	m.mu.Unlock()
}

// RWMutex is a sync.RWMutex of rank R.
type RWMutex[R Rank] struct {
	mu     sync.RWMutex
	holder *holder // who has taken it for writing; owned by mu
}

// Lock takes the mutex for writing. It panics if that is against the order.
func (m *RWMutex[R]) Lock() {
	h, taken := current(), newHold[R](m)
	h.check(taken)
	m.mu.Lock()
	m.holder = h
	h.add(taken)
}

// TryLock takes the mutex for writing if it is free, in any order, and reports whether it was.
func (m *RWMutex[R]) TryLock() bool {
	if !m.mu.TryLock() {
		return false
	}
	m.holder = current()
	m.holder.add(newHold[R](m))
	return true
}

// Unlock releases what Lock has taken.
func (m *RWMutex[R]) Unlock() {
	m.holder.remove(levelOf[R](), m)
	m.mu.Unlock()
}

// RLock takes the mutex for reading. It panics if that is against the order.
func (m *RWMutex[R]) RLock() {
	h, taken := current(), newHold[R](m)
	h.check(taken)
	m.mu.RLock()
	h.add(taken)
}

// TryRLock takes the mutex for reading if it need not wait, in any order, and reports whether it
// did.
func (m *RWMutex[R]) TryRLock() bool {
	if !m.mu.TryRLock() {
		return false
	}
	current().add(newHold[R](m))
	return true
}

// RUnlock releases what RLock has taken.
func (m *RWMutex[R]) RUnlock() {
	releaseRead(levelOf[R](), m)
	m.mu.RUnlock()
}

// MayTake says that the caller takes a lock of rank R now and then, so seldom that a test would
// hardly see it. It panics if that would be against the order.
func MayTake[R Rank]() { current().check(newHold[R](nil)) }

// Apart runs f as if another goroutine did: the caller's locks do not count for it, and what it
// leaves locked counts for nobody. It is for a worker that takes locks for others to release, and
// for the hooks by which a test acts in the middle of an operation.
func Apart(f func()) {
	h := current()
	defer h.swap(h.swap(noHolds()))
	f()
}
