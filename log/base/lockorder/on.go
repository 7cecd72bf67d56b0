//go:build race || assertions

package lockorder

import "sync"

// Mutex is a sync.Mutex of rank R.
type Mutex[R Rank] struct {
	mu     sync.Mutex
	rank   rankOf[R]
	holder *holder // the goroutine that holds mu
}

// Lock takes the mutex. It panics if that is against the order.
func (m *Mutex[R]) Lock() {
	h := current()
	h.acquire(newHold(m.rank.level(), m))
	m.mu.Lock()
	m.holder = h
}

// TryLock takes the mutex if it is free, in any order, and reports whether it was.
func (m *Mutex[R]) TryLock() bool {
	if !m.mu.TryLock() {
		return false
	}
	m.holder = current()
	m.holder.add(newHold(m.rank.level(), m))
	return true
}

// Unlock releases the mutex.
func (m *Mutex[R]) Unlock() {
	m.holder.remove(m.rank.level(), m)
	m.mu.Unlock()
}

// RWMutex is a sync.RWMutex of rank R.
type RWMutex[R Rank] struct {
	mu     sync.RWMutex
	rank   rankOf[R]
	holder *holder // the goroutine that holds mu for writing
}

// Lock takes the mutex for writing. It panics if that is against the order.
func (m *RWMutex[R]) Lock() {
	h := current()
	h.acquire(newHold(m.rank.level(), m))
	m.mu.Lock()
	m.holder = h
}

// TryLock takes the mutex for writing if it is free, in any order, and reports whether it was.
func (m *RWMutex[R]) TryLock() bool {
	if !m.mu.TryLock() {
		return false
	}
	m.holder = current()
	m.holder.add(newHold(m.rank.level(), m))
	return true
}

// Unlock releases what Lock has taken.
func (m *RWMutex[R]) Unlock() {
	m.holder.remove(m.rank.level(), m)
	m.mu.Unlock()
}

// RLock takes the mutex for reading. It panics if that is against the order.
func (m *RWMutex[R]) RLock() {
	current().acquire(newHold(m.rank.level(), m))
	m.mu.RLock()
}

// TryRLock takes the mutex for reading if it need not wait, in any order, and reports whether it
// did.
func (m *RWMutex[R]) TryRLock() bool {
	if !m.mu.TryRLock() {
		return false
	}
	current().add(newHold(m.rank.level(), m))
	return true
}

// RUnlock releases what RLock has taken.
func (m *RWMutex[R]) RUnlock() {
	releaseRead(m.rank.level(), m)
	m.mu.RUnlock()
}

// MayTake declares that the caller sometimes acquires a lock of rank R, too rarely for tests to
// see. It panics if that would violate the order.
func MayTake[R Rank]() {
	h, l := current(), levelOf[R]()
	h.acquire(newHold(l, nil))
	h.remove(l, nil)
}

// Detached runs f as if in another goroutine. The caller's locks do not count inside f, and locks
// that f leaves held belong to no goroutine. It serves workers that acquire locks for others to
// release, and test hooks that run in the middle of an operation.
func Detached(f func()) {
	h := current()
	defer h.swap(h.swap(noHolds()))
	f()
}
