package kafkaproto

import (
	"cmp"
	"runtime"
	"slices"
	"sync"

	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// bufferClasses are the sizes of pooled buffers. The 1 MiB class fits a produce request with a
// batch of the default max.message.bytes, or a fetch response with the default 1 MiB of one
// partition. The larger classes serve requests for many partitions, where zeroing and collecting a
// new buffer for each request would be expensive.
var bufferClasses = [...]int{
	4 << 10, 16 << 10, 64 << 10, 256 << 10, 1<<20 + 64<<10, 4<<20 + 64<<10,
	8<<20 + 64<<10, 12<<20 + 64<<10, 16<<20 + 64<<10, 24<<20 + 64<<10, 32<<20 + 64<<10,
	48<<20 + 64<<10, 64<<20 + 64<<10, 80<<20 + 64<<10, maxRequestBytesMax,
}

// bufferBytes returns the capacity of the buffer that the pool uses for n bytes.
func bufferBytes(n int) int {
	for _, size := range bufferClasses {
		if n <= size {
			return size
		}
	}
	return n
}

// growBytesMax limits the extra capacity that Grow requests when it doubles a buffer.
const growBytesMax = 4 << 20

const (
	// largeBytes is the size from which idle buffers go to a bounded list instead of a sync.Pool.
	largeBytes = 8 << 20
	// largeIdleBytesMax limits that list to the size of one buffer of the largest class.
	largeIdleBytesMax = maxRequestBytesMax
	// largeStaleBytesMax is the size to which the list is trimmed when it lacks a requested class.
	largeStaleBytesMax = 32 << 20
)

// bufferPool recycles byte buffers by size class. Idle small buffers stay until the garbage
// collector clears them. Only a few large buffers are kept, and none above the largest class.
type bufferPool struct {
	idleBytesMax int // limits large.idle; 0 means largeIdleBytesMax

	classes [len(bufferClasses)]sync.Pool // holds *[]byte with exactly the class's capacity
	large   struct {
		lockorder.Mutex[lockorder.Leaf]
		idle  [][]byte // at least largeBytes each; most recently used last
		bytes int
	}
}

// get returns an empty buffer with room for at least n bytes.
func (p *bufferPool) get(n int) []byte {
	if size := bufferBytes(n); size >= largeBytes {
		return p.getLarge(size)
	}
	for i, size := range bufferClasses {
		if n > size {
			continue
		}
		if b, ok := p.classes[i].Get().(*[]byte); ok {
			return (*b)[:0]
		}
		return make([]byte, 0, size)
	}
	return make([]byte, 0, n) // Unreachable: getLarge handles these sizes.
}

func (p *bufferPool) idleLimit() int { return cmp.Or(p.idleBytesMax, largeIdleBytesMax) }

func (p *bufferPool) getLarge(size int) []byte {
	if b := p.takeIdle(size); b != nil {
		return b
	}
	if size > p.idleLimit() && size <= largeIdleBytesMax {
		// A small budget keeps no such buffer, so the previous one is garbage. A small container has no
		// room for both, and the new one would fill before a concurrent collection has freed the old.
		runtime.GC()
	}
	return make([]byte, 0, size)
}

// takeIdle returns an idle buffer of the size. If there is none, it trims the list and returns nil.
func (p *bufferPool) takeIdle(size int) []byte {
	p.large.Lock()
	defer p.large.Unlock()
	idle := p.large.idle
	for i, b := range slices.Backward(idle) {
		if cap(b) == size {
			p.large.idle = slices.Delete(idle, i, i+1)
			p.large.bytes -= cap(b)
			return b
		}
	}
	p.dropLargeLocked(min(largeStaleBytesMax, p.idleLimit()/3))
	return nil
}

// dropLargeLocked drops the oldest idle large buffers until at most keep bytes remain.
func (p *bufferPool) dropLargeLocked(keep int) {
	n := 0
	for p.large.bytes > keep {
		p.large.bytes -= cap(p.large.idle[n])
		n++
	}
	p.large.idle = slices.Delete(p.large.idle, 0, n)
}

// put returns b to the pool. The caller must not retain any slice of it. When invariant checks are
// enabled, put overwrites the buffer so that tests detect a use after free.
func (p *bufferPool) put(b []byte) {
	if invariant.Enabled {
		poison(b[:cap(b)])
	}
	i := slices.Index(bufferClasses[:], cap(b))
	if i < 0 {
		return
	}
	b = b[:0]
	if cap(b) < largeBytes {
		p.classes[i].Put(&b)
		return
	}
	p.large.Lock()
	defer p.large.Unlock()
	p.large.idle = append(p.large.idle, b)
	p.large.bytes += cap(b)
	p.dropLargeLocked(p.idleLimit())
}

// Grow returns a buffer with the content of b and room for n more bytes. If b is too small, Grow
// frees it and at least doubles the capacity, within growBytesMax.
func (p *bufferPool) Grow(b []byte, n int) []byte {
	if cap(b)-len(b) >= n {
		return b
	}
	return p.move(b, max(len(b)+n, min(2*cap(b), len(b)+n+growBytesMax)))
}

// move copies b into a buffer with a capacity of at least n bytes, and frees b.
func (p *bufferPool) move(b []byte, n int) []byte {
	bigger := append(p.get(n), b...)
	p.put(b)
	return bigger
}

// Shrink copies b into the smallest class that fits, and frees b. A buffer of the smallest class is
// returned unchanged.
func (p *bufferPool) Shrink(b []byte) []byte {
	if cap(b) <= bufferClasses[0] {
		return b
	}
	smaller := append(p.get(len(b)), b...)
	p.put(b)
	return smaller
}

// Clip is like Shrink, but leaves no spare capacity. The result does not come from the pool,
// because a pooled buffer could be up to four times as large.
func (p *bufferPool) Clip(b []byte) []byte {
	if cap(b) <= bufferClasses[0] {
		return b
	}
	clipped := make([]byte, len(b))
	copy(clipped, b)
	p.put(b)
	return clipped
}

// Free returns b to the pool.
func (p *bufferPool) Free(b []byte) { p.put(b) }

// poison fills b with a marker byte. It uses copy because the race detector makes a byte-by-byte
// loop slow.
func poison(b []byte) {
	for n := copy(b, []byte{0xDB}); n > 0 && n < len(b); n *= 2 {
		copy(b[n:], b[:n])
	}
}
