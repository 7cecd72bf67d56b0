package recordid

import (
	"context"
	"slices"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
)

// Key is the hash of a schedule ID or a message ID: see Hashes. Two IDs with the same key only make
// their batches wait for each other.
type Key = uint64

// Locks decides which partition of a topic may accept an ID at the moment. A batch holds its locks
// from before its lookup in the other partitions until after its append. Of two batches with the
// same ID, the second therefore finds the first. Batches for the same partition share a lock,
// because their log already orders them.
//
// A batch acquires all its locks at once, and before any other shared resource, so there is no
// deadlock. The batches in flight bound the number of locks.
type Locks struct {
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		held  map[Key]lock
		freed chan struct{} // closed at the next Unlock; nil if no batch waits
		// contended is closed when a lock next becomes wanted. It is nil if HoldUntil has not asked.
		contended chan struct{}
	}
}

// lock records which partition holds an ID, and for how many records.
type lock struct {
	partition, records int32
	// wanted is set when another partition waits for the ID. No further batch may then share the lock,
	// because overlapping batches could starve the waiter.
	wanted bool
}

// NewLocks returns the empty lock table of a topic.
func NewLocks() *Locks {
	l := &Locks{}
	l.mu.held = map[Key]lock{}
	return l
}

// Lock acquires the keys for a partition, and waits while another partition holds any of them. It
// returns false if ctx ends or closed is closed first.
func (l *Locks) Lock(
	ctx context.Context, partition int32, keys []Key, closed <-chan struct{},
) bool {
	for {
		freed := l.tryLock(partition, keys)
		if freed == nil {
			return true
		}
		select {
		case <-freed:
		case <-ctx.Done():
			return false
		case <-closed:
			return false
		}
	}
}

// noPartition is the owner that AwaitFree uses. It conflicts with every real partition.
const noPartition = -1

// AwaitFree waits until the current holders of the keys have released them. If wait is false, it
// only reports whether the keys are free.
func (l *Locks) AwaitFree(ctx context.Context, keys []Key, wait bool) bool {
	if l.areFree(keys) {
		return true
	}
	if wait && !l.Lock(ctx, noPartition, keys, nil) || !wait && l.tryLock(noPartition, keys) != nil {
		return false
	}
	l.Unlock(keys)
	return true
}

// HoldUntil lets the holder of the keys wait until done is closed. It returns false if another
// batch wants one of them first. The caller must then unlock, which rules out a deadlock.
func (l *Locks) HoldUntil(keys []Key, done <-chan struct{}) bool {
	for {
		if task.IsClosed(done) {
			return true
		}
		l.mu.Lock()
		isWanted := slices.ContainsFunc(keys, func(key Key) bool { return l.mu.held[key].wanted })
		if l.mu.contended == nil {
			l.mu.contended = make(chan struct{})
		}
		contended := l.mu.contended
		l.mu.Unlock()
		if isWanted {
			return false
		}
		select {
		case <-done:
		case <-contended:
		}
	}
}

func (l *Locks) areFree(keys []Key) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !slices.ContainsFunc(keys, func(key Key) bool { return l.mu.held[key].records > 0 })
}

// tryLock acquires all the keys and returns nil, or acquires none and returns a channel to wait on.
func (l *Locks) tryLock(partition int32, keys []Key) (freed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, key := range keys {
		held := l.mu.held[key]
		if isOther := held.records > 0 && held.partition != partition; isOther || held.wanted {
			held.wanted = true
			l.mu.held[key] = held
			l.unlockLocked(keys[:i])
			if l.mu.contended != nil {
				close(l.mu.contended)
				l.mu.contended = nil
			}
			if l.mu.freed == nil {
				l.mu.freed = make(chan struct{})
			}
			return l.mu.freed
		}
		l.mu.held[key] = lock{partition: partition, records: held.records + 1}
	}
	return nil
}

// Unlock releases the keys.
func (l *Locks) Unlock(keys []Key) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unlockLocked(keys)
	if l.mu.freed != nil {
		close(l.mu.freed)
		l.mu.freed = nil
	}
}

func (l *Locks) unlockLocked(keys []Key) {
	for _, key := range keys {
		if held := l.mu.held[key]; held.records > 1 {
			held.records--
			l.mu.held[key] = held
		} else {
			delete(l.mu.held, key)
		}
	}
}
