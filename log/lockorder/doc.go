// Package lockorder is the one order in which the server's locks are taken, and mutexes that are
// held to it.
//
// The order is the file ranks.go, from top to bottom. Each mutex names its rank in its type:
//
//	mu struct {
//		lockorder.Mutex[lockorder.Partition]
//		closed bool
//	}
//
// In a normal build that is a sync.Mutex by another name. In a checking build each goroutine's
// locks are recorded, and whoever takes one while it holds one of the same or a later rank panics
// with both ranks and places. It does so before it waits, and whether or not anybody else wants the
// lock: a test need not meet the deadlock, only take the way that is against the order.
//
//   - Reading counts as writing: a writer that waits keeps new readers out.
//   - TryLock waits for nobody and may go against the order. What it has got counts as held.
//   - A sync.Cond lets go of its lock and takes it again, which is judged like the first time.
//   - A lock may be released by another goroutine. Until then it counts for the one that took it.
//     If that may end before, it takes the lock within [Apart]: the runtime gives a goroutine's
//     identity to a new one, which would be charged with the lock.
//   - To wait for a channel or for another goroutine with a lock held is not seen.
//
// A checking build is one with the race detector, or with the tag invariants or locks (make locks).
// The last one turns on nothing else. The tag invariants is Pebble's as well, which then ends every
// test that abandons an index as a crash does.
package lockorder
