package replication

import (
	"sync"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/batch"
)

// isolation says up to where a reader reads, as in Kafka's IsolationLevel.
type isolation uint8

const (
	readUncommitted isolation = iota // to the high watermark
	readCommitted                    // to the last stable offset
	isolations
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

// canRead says whether its reader may read anything above an offset.
func (w *Watcher) canRead(readable [isolations]batch.Offset, above batch.Offset) bool {
	return readable[w.by] > above
}

// wake makes C receive.
func (w *Watcher) wake() {
	select {
	case w.c <- struct{}{}:
	default: // A wake-up is waiting to be received; one is enough.
	}
}

// watchers is the set of watchers of one partition.
type watchers struct {
	// passed are bytes that each kind of reader may read and no watcher has been told of.
	passed [isolations]atomic.Int64

	mu struct {
		sync.Mutex
		above map[*Watcher]batch.Offset // told of what passes above this
	}
}

// readable returns up to where each kind of reader reads.
func (p *Partition) readable() [isolations]batch.Offset {
	return [isolations]batch.Offset{p.HighWatermark(), p.LastStable()}
}

// Watch tells w of the bytes that the high watermark passes above the given offset, or the last
// stable offset, if that is what w is for. If it is above already, nobody knows by how much: then w
// is woken at once, and looks; so it is if the partition has closed. A second Watch of the same
// pair replaces the first.
func (p *Partition) Watch(w *Watcher, above batch.Offset) {
	p.watchers.add(w, above)
	// Looked at after it is registered, so that an advance in between, or the end, wakes it one way
	// or the other.
	if w.canRead(p.readable(), above) || p.closed.Load() {
		w.wake()
	}
}

// Unwatch ends a Watch; it is a no-op for a pair that is not watched.
func (p *Partition) Unwatch(w *Watcher) { p.watchers.remove(w) }

// add has a watcher told of the bytes that become readable above an offset.
func (s *watchers) add(w *Watcher, above batch.Offset) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.above == nil {
		s.mu.above = map[*Watcher]batch.Offset{}
	}
	s.mu.above[w] = above
}

// remove ends that.
func (s *watchers) remove(w *Watcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.above, w)
}

// count takes bytes that may be read from now on.
func (s *watchers) count(bytes [isolations]int64) {
	for by, n := range bytes {
		if n > 0 {
			s.passed[by].Add(n)
		}
	}
}

// advance tells the watchers whose offset can be read now of the bytes that can, and wakes those
// that have enough. The bytes are taken before the marks are read, which move before they are
// counted: so the bytes of another advance are never taken with an older mark.
func (s *watchers) advance(readable func() [isolations]batch.Offset) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var passed [isolations]int64
	for by := range passed {
		passed[by] = s.passed[by].Swap(0)
	}
	marks := readable()
	for w, above := range s.mu.above {
		if w.canRead(marks, above) && w.need.Add(-passed[w.by]) <= 0 {
			w.wake()
		}
	}
}

// wakeAll wakes everyone, for a partition that closes: what they read next tells them why.
func (s *watchers) wakeAll() {
	s.mu.Lock()
	for w := range s.mu.above {
		w.wake()
	}
	s.mu.Unlock()
}
