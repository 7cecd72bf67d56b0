package names

import "testing"

// TestNobodyIsKeptFromANameForEver: batches of one partition share a name, and a stream of them that
// overlap must not keep another partition from it.
func TestNobodyIsKeptFromANameForEver(t *testing.T) {
	l, x := NewLocks(), []Name{{ScheduleID, "x"}}
	for range 2 {
		if l.tryLock(0, x) != nil {
			t.Fatal("two batches of one partition do not share a name")
		}
	}
	waits := l.tryLock(1, x)
	if waits == nil {
		t.Fatal("two partitions have a name")
	}
	if l.tryLock(0, x) == nil {
		t.Error("one more batch goes before the other partition")
	}
	l.Unlock(x)
	l.Unlock(x)
	select {
	case <-waits:
	default:
		t.Fatal("nobody is told that the name is free")
	}
	if l.tryLock(1, x) != nil {
		t.Fatal("the name is not free")
	}
	l.Unlock(x)
	if len(l.mu.held) != 0 {
		t.Errorf("%d names are kept", len(l.mu.held))
	}
}
