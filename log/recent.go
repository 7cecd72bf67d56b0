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

// deliveredBytesMax is how much deliveries can make a chunkQueue grow. A burst would otherwise fill
// the cache when the server needs the memory most. It is more than one commit of deliveries has.
const deliveredBytesMax = 16 << 20

// chunkQueue lists clean chunks, which are kept for readers, from the oldest to the newest. It is
// linked through the chunks, so that no operation on it allocates or scans.
type chunkQueue struct {
	oldest, newest   *chunk
	bytes, heapBytes int64 // memory of the chunks, and the part of it that is in the Go heap
	limit, heapLimit int64
	addedBytes       int64  // memory that was added since the last check for idleness
	producedBytes    int64  // memory added by all but deliveries since the queue was last idle
	oldestAtExpiry   *chunk // oldest at the last Buffers.expire
}

func (q *chunkQueue) push(c *chunk) {
	c.older = q.newest
	if c.older != nil {
		c.older.newer = c
	} else {
		q.oldest = c
	}
	q.newest, c.state = c, chunkCached
	q.addedBytes += int64(len(c.buf))
	if c.delivered == 0 {
		q.producedBytes += int64(len(c.buf))
	} else {
		q.producedBytes += c.fill - c.from - c.delivered
	}
	q.count(c, 1)
}

func (q *chunkQueue) remove(c *chunk) {
	if c.older != nil {
		c.older.newer = c.newer
	} else {
		q.oldest = c.newer
	}
	if c.newer != nil {
		c.newer.older = c.older
	} else {
		q.newest = c.older
	}
	c.older, c.newer, c.state = nil, nil, chunkDropped
	q.count(c, -1)
}

func (q *chunkQueue) count(c *chunk, sign int64) {
	q.bytes += sign * int64(len(c.buf))
	if c.memory.heap != nil {
		q.heapBytes += sign * int64(len(c.buf))
	}
}

// excess returns how far the queue exceeds its limits.
func (q *chunkQueue) excess() int64 { return max(q.bytes-q.limit, q.heapBytes-q.heapLimit, 0) }

// evictTo removes the oldest chunks until at most n bytes remain, and appends them to evicted.
func (q *chunkQueue) evictTo(n int64, evicted []*chunk) []*chunk {
	for q.bytes > n {
		evicted = append(evicted, q.oldest)
		q.remove(q.oldest)
	}
	return evicted
}

// queueLocked returns the queue for the clean chunks of a log. All of them use the same one, so
// that a segment's chunks are evicted in file order.
func (b *Buffers) queueLocked(l *Log) *chunkQueue {
	if l.o.Cached && b.o.CacheBytesMax > 0 {
		return &b.mu.cache
	}
	return &b.mu.recent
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
	q := b.queueLocked(by.log)
	for _, c := range chunks {
		if c.state != chunkDirty {
			continue // dropped with its segment
		}
		b.mu.dirtyBytes -= int64(len(c.buf))
		c.seg, c.by = s, by
		q.push(c)
	}
	evicted := b.evictLocked(q, b.mu.servesConsumers, nil)
	b.planSpareLocked()
	b.admitLocked()
	b.mu.Unlock()
	dropEvicted(evicted)
}

// planSpareLocked keeps more memory ready while the cache fills, because a burst of appends that
// finds none evicts chunks.
func (b *Buffers) planSpareLocked() {
	q := &b.mu.cache
	growth := min(q.bytes, q.producedBytes, q.limit-q.bytes)
	b.spareBytes.Store(max(min(growth, spareBytesMax), spareBytesMin))
}

// evictLocked reduces a queue to its limits, and appends the chunks to evicted. The caller passes
// the result to dropEvicted after it has unlocked mu.
//
// A large commit can exceed a small limit on its own, and its records would leave memory before
// they became visible. If mayWait is set, eviction therefore stops at a chunk that a consumer will
// read next, for as long as the excess fits into ConsumerBytesMax.
func (b *Buffers) evictLocked(q *chunkQueue, mayWait bool, evicted []*chunk) []*chunk {
	q.producedBytes = min(q.producedBytes, q.bytes) // Room that they have left is not for deliveries.
	evicted = q.evictTo(q.producedBytes+deliveredBytesMax, evicted)
	for q.excess() > 0 {
		if mayWait && q.oldest.by.isAwaited() && b.consumerBytesLocked() <= b.o.ConsumerBytesMax {
			b.requestExpiry()
			break
		}
		evicted = append(evicted, q.oldest)
		q.remove(q.oldest)
	}
	return evicted
}

func dropEvicted(evicted []*chunk) {
	for _, c := range evicted {
		c.seg.dropChunk(c)
	}
}

// evictForReuse evicts n bytes from the cache, and reports whether it has. A cache that is still
// small enough for the Go heap keeps its chunks.
func (b *Buffers) evictForReuse(n int64) bool {
	b.mu.Lock()
	q := &b.mu.cache
	evicted := q.evictTo(max(q.bytes-n, q.heapLimit), nil)
	b.mu.Unlock()
	dropEvicted(evicted)
	return len(evicted) > 0
}

// resizeCache sets the cache's limit. If checksIdle is set, it also empties the cache if little was
// added since the last check. It reports whether it has evicted chunks.
func (b *Buffers) resizeCache(limit int64, checksIdle bool) bool {
	b.mu.Lock()
	q := &b.mu.cache
	q.limit = limit
	evicted := b.evictLocked(q, b.mu.servesConsumers, nil)
	if checksIdle {
		if q.addedBytes < idleBytes {
			evicted, q.producedBytes = q.evictTo(0, evicted), 0
		}
		q.addedBytes = 0
	}
	b.planSpareLocked()
	b.mu.Unlock()
	dropEvicted(evicted)
	return len(evicted) > 0
}

// CacheLimit returns how large the cache of the logs with Options.Cached may be at present.
func (b *Buffers) CacheLimit() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.cache.limit
}

// consumerBytesLocked returns the memory that counts against ConsumerBytesMax.
func (b *Buffers) consumerBytesLocked() int64 {
	return b.mu.recent.excess() + b.mu.cache.excess() + b.mu.windowCount*windowBytes
}

// serveConsumers allows the use of ConsumerBytesMax. The caller runs loadLoop and expire.
func (b *Buffers) serveConsumers() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.servesConsumers = true
}

// requestExpiry starts the timer of Committer.expiryLoop.
func (b *Buffers) requestExpiry() { b.needsExpiry.Notify() }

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
	var evicted []*chunk
	for _, q := range []*chunkQueue{&b.mu.recent, &b.mu.cache} {
		evicted = b.evictLocked(q, q.oldest != q.oldestAtExpiry, evicted)
		q.oldestAtExpiry = q.oldest
	}
	isHeld = b.consumerBytesLocked() > 0 || len(b.mu.spare) > 0
	b.mu.Unlock()
	dropEvicted(evicted)
	for _, memory := range unused {
		memory.Free()
	}
	return isHeld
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
