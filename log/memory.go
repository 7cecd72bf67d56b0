package log

import (
	"math"
	"math/bits"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file supplies the memory of chunks, and decides when the arena grows and shrinks.

const (
	// classMin is the size class of the smallest chunk.
	classMin = 10
	// The arena keeps spareBytesMin ready for appends, and up to spareBytesMax while the cache fills.
	spareBytesMin, spareBytesMax = 2 * vfs.HugeBytes, 64 << 20
	// Beyond eagerBytes, the arena pauses after each new page for growthPause times as long as the
	// page took. Where new memory is slow, filling a large cache then takes a fifth of one CPU.
	eagerBytes, growthPause = 512 << 20, 4

	// tendInterval is the time between calls of Buffers.tend.
	tendInterval = time.Second
	// unusedTicks is the number of intervals after which free memory returns to the system.
	unusedTicks = 10
	// The cache is emptied if it receives less than idleBytes in idleTicks intervals.
	idleTicks, idleBytes = 300, 1 << 20
)

// chunkMemory is the backing memory of a chunk: a block of the arena, or else part of the Go heap.
type chunkMemory struct {
	block arenaBlock
	heap  *[]byte
}

func (m chunkMemory) bytes() []byte {
	if m.heap != nil {
		return *m.heap
	}
	return m.block.bytes()
}

// newMemory returns memory of at most the given size class. It never waits for the arena to grow,
// because its caller holds a log's lock. It takes the place of the oldest cached chunks instead.
func (b *Buffers) newMemory(class uint8) chunkMemory {
	if class >= blockClassMin {
		block, left := b.arena.take(class)
		if block.class < class || left < b.spareBytes.Load() {
			b.needsPages.Notify()
		}
		if block.page == nil && b.evictForReuse(1<<class) {
			block, _ = b.arena.take(class)
		}
		if block.page != nil {
			return chunkMemory{block: block}
		}
	}
	if p, ok := b.pools[class-classMin].Get().(*[]byte); ok {
		return chunkMemory{heap: p}
	}
	if 1<<class <= smallChunkBytesMax {
		return chunkMemory{heap: new(make([]byte, 1<<class))}
	}
	return chunkMemory{heap: new(vfs.AlignedBuffer(1 << class))}
}

// free makes the memory of an unreferenced chunk available to later chunks.
func (b *Buffers) free(m chunkMemory) {
	if m.heap == nil {
		b.arena.put(m.block)
		return
	}
	b.pools[bits.Len(uint(len(*m.heap)))-1-classMin].Put(m.heap)
}

// grow adds a page to the arena if it needs one, and reports whether it has. Chunks that readers
// hold after their eviction are within the arena's limit too.
func (b *Buffers) grow() bool {
	limit := b.o.DirtyBytesMax + b.o.RecentBytesMax + b.o.ConsumerBytesMax + b.CacheLimit()
	return b.arena.grow(b.spareBytes.Load(), limit)
}

// memoryLoop grows the arena on demand and calls tend, until stop is closed. The first access to a
// huge page can take 40 ms on a virtual machine whose host assigns memory lazily. The loop has no
// timer while it holds no memory.
func (b *Buffers) memoryLoop(stop <-chan struct{}) {
	defer b.arena.shrink(math.MaxInt64)
	clk := clock.Real() // Memory has no effect on what a log stores or serves.
	timer, isTending := clk.NewTimer(tendInterval), true
	defer timer.Stop()
	for tick := 1; ; {
		select {
		case <-b.needsPages:
			b.growPaced(clk, stop)
			if !isTending {
				timer.Reset(tendInterval)
			}
			isTending = true
		case <-timer.C():
			if isTending = b.tend(tick); isTending {
				timer.Reset(tendInterval)
			}
			tick++
		case <-stop:
			return
		}
	}
}

// growPaced adds at most one page, and asks for another turn of memoryLoop if it has.
func (b *Buffers) growPaced(clk clock.Clock, stop <-chan struct{}) {
	began := clk.Now()
	if !b.grow() {
		return
	}
	b.needsPages.Notify()
	if resident, _ := b.arena.usage(); resident > eagerBytes {
		task.Sleep(clk, min(growthPause*clk.Now().Sub(began), tendInterval), stop)
	}
}

// tend fits the cache into the room that the process has, empties an idle cache, and returns unused
// memory to the system. tick counts the calls. It reports whether memory is still held.
func (b *Buffers) tend(tick int) (isHeld bool) {
	limit := b.o.CacheBytesMax
	if b.o.CacheRoom != nil {
		limit = min(limit, max(b.o.CacheRoom(), b.o.RecentBytesMax))
	}
	hasShrunk := b.resizeCache(limit, tick%idleTicks == 0)
	surplus := int64(0)
	if hasShrunk {
		_, surplus = b.arena.usage()
	} else if tick%unusedTicks == 0 {
		surplus = b.arena.unusedBytes()
	}
	b.arena.shrink(surplus - b.spareBytes.Load())
	resident, free := b.arena.usage()
	return resident > free || free > spareBytesMin+vfs.HugeBytes
}
