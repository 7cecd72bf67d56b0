package kafkaproto

import (
	"context"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/log/clock"
)

// responseBudget limits the total memory of responses that exceed the smallest buffer. It cannot
// deadlock with requestBudget: reading a request never needs this memory, and a connection that
// holds it waits only for a socket write, which has a deadline.
type responseBudget struct {
	// shared is for fetched records. A fetch uses the free part of this pool and never waits for it.
	shared *memoryPool
	// chunks is for fetches that must wait for memory. Chunks are small, so they are released soon.
	chunks *memoryPool
	// small and large are for responses of other APIs, which cannot be encoded in parts. Small
	// responses have their own pool so that producers do not wait for consumers.
	small, large *memoryPool
}

// newResponseBudget divides bytes among the pools. In each pool except shared, one response at a
// time may exceed the limit (see memoryPool).
func newResponseBudget(
	bytes int64, c clock.Clock, evictSlow func(*memoryPool, int),
) *responseBudget {
	part := func(sixteenths int64) *memoryPool {
		return &memoryPool{bytes: bytes * sixteenths / 16, clock: c, evictSlow: evictSlow}
	}
	return &responseBudget{shared: part(10), chunks: part(2), small: part(1), large: part(3)}
}

func (b *responseBudget) inUse() int64 {
	return b.shared.inUse() + b.chunks.inUse() + b.small.inUse() + b.large.inUse()
}

// responseMemory tracks the response memory of one connection. The connection's writer owns it.
type responseMemory struct {
	budget   *responseBudget
	outbound *transfer // the client's progress in reading the responses

	shared, chunks, small, large reservation
}

// TryAcquire implements api.Memory.
func (m *responseMemory) TryAcquire(n int64) bool {
	l := m.budget.shared
	if !l.tryAcquire(&m.shared, n, 0) {
		l.maybeEvict()
		return false
	}
	m.outbound.memory.CompareAndSwap(nil, l) // A blocking pool takes precedence.
	return true
}

// Release implements api.Memory.
func (m *responseMemory) Release(n int64) {
	m.budget.shared.release(&m.shared, n)
	m.clearIfEmpty()
}

// AcquireChunk implements api.Memory.
func (m *responseMemory) AcquireChunk(ctx context.Context, n int64) error {
	l, c := m.budget.chunks, &m.chunks
	switch {
	case n < api.FetchChunkBytes:
		l, c = m.budget.small, &m.small
	case n > api.FetchChunkBytes:
		l, c = m.budget.large, &m.large
	}
	m.outbound.memory.Store(l)
	return l.acquire(ctx, c, n)
}

// ReleaseChunk implements api.Memory.
func (m *responseMemory) ReleaseChunk(n int64) {
	large := min(n, m.large.bytes)
	m.budget.large.release(&m.large, large)
	small := min(n-large, m.small.bytes)
	m.budget.small.release(&m.small, small)
	m.budget.chunks.release(&m.chunks, n-large-small)
	m.clearIfEmpty()
}

// clearIfEmpty exempts the client from slow-client eviction once it holds no response memory.
func (m *responseMemory) clearIfEmpty() {
	if m.shared.bytes+m.chunks.bytes+m.small.bytes+m.large.bytes == 0 {
		m.outbound.memory.Store(nil)
	}
}
