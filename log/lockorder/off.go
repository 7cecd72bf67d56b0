//go:build !race && !invariants && !locks

package lockorder

import "sync"

// Mutex is a sync.Mutex of rank R.
type Mutex[R Rank] = sync.Mutex

// RWMutex is a sync.RWMutex of rank R.
type RWMutex[R Rank] = sync.RWMutex

// MayTake says that the caller takes a lock of rank R now and then, so seldom that a test would
// hardly see it. The checking build judges it as if it did each time.
func MayTake[R Rank]() {}

// Apart runs f as if another goroutine did: the caller's locks do not count for it, and what it
// leaves locked counts for nobody. It is for a worker that takes locks for others to release, and
// for the hooks by which a test acts in the middle of an operation.
func Apart(f func()) { f() }
