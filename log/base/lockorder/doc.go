// Package lockorder defines the global order in which the server acquires its locks, and provides
// mutexes that check it.
//
// The order is that of the declarations in ranks.go. Each mutex states its rank in its type:
//
//	mu struct {
//		lockorder.Mutex[lockorder.Partition]
//		closed bool
//	}
//
// In a normal build Mutex is an alias of sync.Mutex. A checking build records the locks of each
// goroutine. It panics if a goroutine acquires a lock while it holds one of the same or a later
// rank, and prints both ranks. The check needs no contention, so a test finds a
// wrong order without running into the deadlock.
//
//   - A read lock counts like a write lock, because a waiting writer blocks new readers.
//   - TryLock cannot block, so it may ignore the order. A lock that it acquires counts as held.
//   - When a sync.Cond reacquires its lock, the order is checked again.
//   - Another goroutine may release a lock, which counts for the acquiring goroutine until then. If
//     that goroutine may exit first, it must acquire the lock inside [Detached]. The runtime reuses
//     goroutine identities, so a new goroutine would otherwise inherit the lock.
//   - Waiting for a channel or another goroutine while holding a lock is not detected.
//
// The race detector and the build tag assertions, which `make test` uses, select a checking build.
// The tag is not called invariants, because that would also enable Pebble's checks. They are
// random, and abort every test that abandons an index to simulate a crash.
package lockorder
