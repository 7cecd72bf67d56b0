//go:build !race && !assertions

package lockorder

import "sync"

// Mutex is a sync.Mutex of rank R.
type Mutex[R Rank] = sync.Mutex

// RWMutex is a sync.RWMutex of rank R.
type RWMutex[R Rank] = sync.RWMutex

// MayTake declares that the caller sometimes acquires a lock of rank R, too rarely for tests to
// see. A checking build verifies the order at each call.
func MayTake[R Rank]() {}

// Detached runs f as if in another goroutine. The caller's locks do not count inside f, and locks
// that f leaves held belong to no goroutine. It serves workers that acquire locks for others to
// release, and test hooks that run in the middle of an operation.
func Detached(f func()) { f() }
