package kafkaproto

import (
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// frameBytesSmall and frameBytesMedium are the largest frames in the small and medium pools. A
	// batch of the default max.message.bytes fits in a medium frame.
	frameBytesSmall  = 64 << 10
	frameBytesMedium = 1<<20 + 64<<10
	// privateBytes is the request memory that each connection has outside the shared pools. It is
	// enough for a heartbeat or another frame that fits in the read buffer, and for a parked fetch of
	// a few partitions.
	privateBytes = 8 << 10
)

const (
	// connShareDivisor limits a connection with requests in flight to 1/16 of a pool. Reading pauses
	// while the next request would exceed that share. A produce request counts only with the memory
	// that it keeps after its append, which completes before the next request is read. Otherwise
	// pipelined 1 MiB batches would wait for each other's fsync.
	connShareDivisor = 16
	// headroomDivisor keeps 1/4 of a pool for connections with no request in flight. Clients that
	// pipeline requests behind a parked one thus cannot starve clients that send one request at a
	// time.
	headroomDivisor = 4
)

// requestBudget limits the total memory of requests. A frame's buffer is charged as the bytes
// arrive. The decoded form is charged only when the frame is complete, so a slow sender cannot hold
// that memory. Each size class has its own pool, so that a heartbeat never waits for a large
// upload.
type requestBudget struct {
	small, medium, large        *memoryPool // frame buffers
	decodedSmall, decodedLarger *memoryPool
}

// newRequestBudget divides bytes among the pools. In each pool, one request at a time may exceed
// the limit (see memoryPool).
func newRequestBudget(bytes int64, c clock.Clock, evictSlow func(*memoryPool, int)) *requestBudget {
	part := func(sixteenths int64) *memoryPool {
		return &memoryPool{bytes: bytes * sixteenths / 16, clock: c, evictSlow: evictSlow}
	}
	return &requestBudget{
		small: part(2), medium: part(4), large: part(4), decodedSmall: part(3), decodedLarger: part(3),
	}
}

// pools returns the pools for a frame of n bytes and for its decoded form.
func (b *requestBudget) pools(n int) (frames, decoded *memoryPool) {
	switch {
	case n <= frameBytesSmall:
		return b.small, b.decodedSmall
	case n <= frameBytesMedium:
		return b.medium, b.decodedLarger
	default:
		return b.large, b.decodedLarger
	}
}

func (b *requestBudget) inUse() (bytes int64) {
	for _, l := range [...]*memoryPool{b.small, b.medium, b.large, b.decodedSmall, b.decodedLarger} {
		bytes += l.inUse()
	}
	return bytes
}

// connUsage tracks the request memory of one connection. The reader acquires the memory and the
// writer releases it.
type connUsage struct {
	private atomic.Int64 // the used part of privateBytes
	held    atomic.Int64 // bytes of requests past their first stage, including private bytes
	freed   task.Signal  // signals that memory was released
}

// tryPrivate acquires n of the connection's private bytes, and reports whether they were available.
func (s *connUsage) tryPrivate(n int64) bool {
	if s.private.Load()+n > privateBytes {
		return false
	}
	s.private.Add(n) // Only the reader acquires, so the check above still holds.
	return true
}

// requestMemory is the memory charged to one request.
type requestMemory struct {
	usage   *connUsage
	frame   reservation // the frame buffer, unless it has the smallest size
	decoded reservation
	private int64 // private bytes used instead of decoded
	counted int64 // bytes added to usage.held
}

// keep releases all memory except the bytes that the response needs. The caller has already freed
// the frame.
func (c *requestMemory) keep(bytes int64) {
	c.frame.release()
	if c.private > 0 {
		bytes = min(bytes, c.private)
		c.usage.private.Add(bytes - c.private)
		c.private = bytes
		return
	}
	bytes = min(bytes, c.decoded.bytes)
	if c.usage.tryPrivate(bytes) {
		c.private, bytes = bytes, 0
	}
	c.decoded.pool.release(&c.decoded, c.decoded.bytes-bytes)
}

// markQueued counts the remaining memory against the connection's share until release.
func (c *requestMemory) markQueued() {
	c.counted = c.private + c.frame.bytes + c.decoded.bytes
	c.usage.held.Add(c.counted)
}

// release frees all memory of the request. It is idempotent.
func (c *requestMemory) release() {
	c.frame.release()
	c.decoded.release()
	if c.usage == nil {
		return
	}
	c.usage.private.Add(-c.private)
	c.usage.held.Add(-c.counted)
	c.private, c.counted = 0, 0
	c.usage.freed.Notify()
}
