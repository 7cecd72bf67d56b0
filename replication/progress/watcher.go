package progress

import (
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/lockorder"
)

// isolation says up to where a reader reads, as in Kafka's IsolationLevel.
type isolation uint8

const (
	readUncommitted isolation = iota // to the high watermark
	readCommitted                    // to the last stable offset
	Isolations                       // how many there are
)

// Watcher waits for the high watermarks of any number of partitions, or for their last stable
// offsets, until they have let enough bytes pass together. It belongs to one parked fetch.
type Watcher struct {
	c    chan struct{}
	need atomic.Int64 // bytes that are still missing
	by   isolation
}

// NewWatcher returns a watcher of high watermarks, and of nothing yet.
func NewWatcher() *Watcher { return &Watcher{c: make(chan struct{}, 1)} }

// NewCommittedWatcher returns one of last stable offsets, for who reads committed records.
func NewCommittedWatcher() *Watcher {
	w := NewWatcher()
	w.by = readCommitted
	return w
}

// Need says how many more bytes are to come before the watcher is woken. It is called before Watch.
func (w *Watcher) Need(bytes int64) { w.need.Store(bytes) }

// C receives once for any number of wake-ups since the last receive. One may come early, and never
// late.
func (w *Watcher) C() <-chan struct{} { return w.c }

// CanRead says whether its reader may read anything above an offset.
func (w *Watcher) CanRead(readable [Isolations]batch.Offset, above batch.Offset) bool {
	return readable[w.by] > above
}

// Wake makes C receive.
func (w *Watcher) Wake() {
	select {
	case w.c <- struct{}{}:
	default: // A wake-up is waiting to be received; one is enough.
	}
}

// Watchers is the set of watchers of one partition.
type Watchers struct {
	// passed are bytes that each kind of reader may read and no watcher has been told of.
	passed [Isolations]atomic.Int64

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		above map[*Watcher]batch.Offset // told of what passes above this
	}
}

// Add has a watcher told of the bytes that become readable above an offset.
func (s *Watchers) Add(w *Watcher, above batch.Offset) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.above == nil {
		s.mu.above = map[*Watcher]batch.Offset{}
	}
	s.mu.above[w] = above
}

// Remove ends that.
func (s *Watchers) Remove(w *Watcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.above, w)
}

// Count takes bytes that may be read from now on.
func (s *Watchers) Count(bytes [Isolations]int64) {
	for by, n := range bytes {
		if n > 0 {
			s.passed[by].Add(n)
		}
	}
}

// Advance tells the watchers whose offset can be read now of the bytes that can, and wakes those
// that have enough. The bytes are taken before the marks are read, which move before they are
// counted: so the bytes of another advance are never taken with an older mark.
func (s *Watchers) Advance(readable func() [Isolations]batch.Offset) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var passed [Isolations]int64
	for by := range passed {
		passed[by] = s.passed[by].Swap(0)
	}
	marks := readable()
	for w, above := range s.mu.above {
		if w.CanRead(marks, above) && w.need.Add(-passed[w.by]) <= 0 {
			w.Wake()
		}
	}
}

// WakeAll wakes everyone, for a partition that closes: what they read next tells them why.
func (s *Watchers) WakeAll() {
	s.mu.Lock()
	for w := range s.mu.above {
		w.Wake()
	}
	s.mu.Unlock()
}
