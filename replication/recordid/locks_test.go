package recordid

import "testing"

// TestSharedLockDoesNotStarveOtherPartition checks that overlapping batches for one partition
// cannot hold an ID forever while another partition waits for it.
func TestSharedLockDoesNotStarveOtherPartition(t *testing.T) {
	l, x := NewLocks(), Hashes([]string{"x"})
	for range 2 {
		if l.tryLock(0, x) != nil {
			t.Fatal("two batches for one partition do not share the lock")
		}
	}
	waits := l.tryLock(1, x)
	if waits == nil {
		t.Fatal("two partitions hold the same lock")
	}
	if l.tryLock(0, x) == nil {
		t.Error("a new batch overtook the waiting partition")
	}
	l.Unlock(x)
	l.Unlock(x)
	select {
	case <-waits:
	default:
		t.Fatal("the waiter was not woken")
	}
	if l.tryLock(1, x) != nil {
		t.Fatal("the ID is still locked")
	}
	l.Unlock(x)
	if len(l.mu.held) != 0 {
		t.Errorf("%d locks remain", len(l.mu.held))
	}
}
