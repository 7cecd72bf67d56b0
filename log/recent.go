package log

import (
	"slices"
	"time"
)

// This file keeps chunks in memory after their write-back, so that consumers near the end of a log
// do not read the disk. It also frees the memory of consumers that have stopped reading.

// consumerExpiry is the shortest time for which memory waits for a consumer. The longest is twice
// as long.
const consumerExpiry = time.Second

// cachedChunk is a clean chunk that is kept for readers. Eviction is FIFO across all logs.
type cachedChunk struct {
	seg   *segment
	chunk *chunk
	by    writtenRange
}

// writtenRange is the offsets [first, end) that one write-back made durable in a log's segments.
type writtenRange struct {
	log        *Log
	first, end Offset
}

// isAwaited reports whether a consumer will read the range next.
func (r writtenRange) isAwaited() bool {
	next := Offset(r.log.consumerAt.Load() - 1)
	return r.first <= next && next < r.end
}

// expectConsumer records that a consumer will read from offset next.
func (l *Log) expectConsumer(next Offset) { l.consumerAt.Store(int64(next) + 1) }

// markClean moves written-back chunks from the dirty memory to the cache, and evicts the oldest
// cached chunks if the cache exceeds its limit.
func (b *Buffers) markClean(s *segment, chunks []*chunk, by writtenRange) {
	b.mu.Lock()
	for _, c := range chunks {
		if c.state != chunkDirty {
			continue // dropped with its segment
		}
		c.state = chunkCached
		b.mu.dirtyBytes -= int64(len(c.buf))
		b.mu.recent += int64(len(c.buf))
		b.mu.cached = append(b.mu.cached, cachedChunk{s, c, by})
	}
	evicted := b.evictLocked(b.mu.servesConsumers)
	b.admitLocked()
	b.mu.Unlock()
	dropEvicted(evicted)
}

// evictLocked reduces the cache to RecentBytesMax. The caller passes the result to dropEvicted
// after it has unlocked mu.
//
// A large commit can exceed that limit on its own, and its records would leave memory before they
// became visible. If mayWait is set, eviction therefore stops at a chunk that a consumer will read
// next, for as long as the excess fits into ConsumerBytesMax.
func (b *Buffers) evictLocked(mayWait bool) (evicted []cachedChunk) {
	for b.mu.recent > b.o.RecentBytesMax && len(b.mu.cached) > 0 {
		k := b.mu.cached[0]
		switch {
		case k.chunk.state == chunkDropped:
			b.mu.dropped--
		case mayWait && k.by.isAwaited() && b.consumerBytesLocked() <= b.o.ConsumerBytesMax:
			b.requestExpiry()
			return evicted
		default:
			k.chunk.state = chunkDropped
			b.mu.recent -= int64(len(k.chunk.buf))
			evicted = append(evicted, k)
		}
		b.mu.cached[0] = cachedChunk{}
		b.mu.cached = b.mu.cached[1:]
	}
	return evicted
}

func dropEvicted(evicted []cachedChunk) {
	for _, k := range evicted {
		k.seg.dropChunk(k.chunk)
	}
}

// forgetDroppedLocked counts a cached chunk that was dropped out of order, and removes the entries
// of such chunks once they make up half of the cache's list.
func (b *Buffers) forgetDroppedLocked() {
	if b.mu.dropped++; 2*b.mu.dropped > len(b.mu.cached) {
		b.mu.cached = slices.DeleteFunc(b.mu.cached, func(k cachedChunk) bool {
			return k.chunk.state == chunkDropped
		})
		b.mu.dropped = 0
	}
}

// consumerBytesLocked returns the memory that counts against ConsumerBytesMax.
func (b *Buffers) consumerBytesLocked() int64 {
	return max(b.mu.recent-b.o.RecentBytesMax, 0) + b.mu.windowCount*windowBytes
}

// serveConsumers allows the use of ConsumerBytesMax. The caller runs loadLoop and expire.
func (b *Buffers) serveConsumers() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.servesConsumers = true
}

// requestExpiry starts the timer of Committer.expiryLoop.
func (b *Buffers) requestExpiry() {
	select {
	case b.needsExpiry <- struct{}{}:
	default:
	}
}

// expire frees the windows and the excess chunks that no consumer has used since the previous call.
// It reports whether memory is still held for consumers.
func (b *Buffers) expire() (isHeld bool) {
	b.mu.Lock()
	// Spare memory stays while windows are being added, as far as it fits into the limit.
	keep := 0
	if b.mu.addedWindow {
		room := (b.o.ConsumerBytesMax - b.consumerBytesLocked()) / windowBytes
		keep = min(len(b.mu.spare), int(max(room, 0)))
	}
	unused := slices.Clone(b.mu.spare[keep:])
	b.mu.spare, b.mu.addedWindow = slices.Delete(b.mu.spare, keep, len(b.mu.spare)), false
	b.dropWindowsLocked(func(w *window) bool { return w.idle })
	for _, w := range b.mu.windows {
		w.idle = true
	}
	evicted := b.evictLocked(b.oldestCachedLocked() != b.mu.oldestAtExpiry)
	b.mu.oldestAtExpiry = b.oldestCachedLocked()
	isHeld = b.consumerBytesLocked() > 0 || len(b.mu.spare) > 0
	b.mu.Unlock()
	dropEvicted(evicted)
	for _, memory := range unused {
		memory.Free()
	}
	return isHeld
}

func (b *Buffers) oldestCachedLocked() *chunk {
	if len(b.mu.cached) == 0 {
		return nil
	}
	return b.mu.cached[0].chunk
}

// expiryLoop calls Buffers.expire periodically while memory is held for consumers, until Close.
func (c *Committer) expiryLoop() {
	for {
		select {
		case <-c.o.Buffers.needsExpiry:
		case <-c.stop:
			return
		}
		for c.sleepFor(consumerExpiry) && c.o.Buffers.expire() {
		}
	}
}
