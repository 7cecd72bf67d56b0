package vfs

import (
	"runtime"
	"sync/atomic"
)

// HugeBytes is the size of a HugeBuffer: one huge page of the usual processors.
const HugeBytes = 2 << 20

// HugeBuffer is memory for large direct writes, backed by one huge page where possible. A disk
// request then has a few contiguous segments instead of one per 4 KiB.
//
// The memory may be outside the Go heap. It is unmapped once the HugeBuffer is unreachable, even if
// slices of it are still in use.
type HugeBuffer struct {
	bytes   []byte
	mapping *hugeMapping // contains bytes; nil if they are in the Go heap
	cleanup runtime.Cleanup
}

// hugeMapping is separate from its HugeBuffer, so that the cleanup does not keep that reachable.
type hugeMapping struct {
	all       []byte
	discarded int64
}

func (m *hugeMapping) free() {
	unmap(m.all)
	mappedBytes.Add(m.discarded - HugeBytes)
}

var mappedBytes atomic.Int64

// MappedBytes returns the memory of the process's HugeBuffers that the Go runtime does not count.
func MappedBytes() int64 { return mappedBytes.Load() }

// NewHugeBuffer returns HugeBytes of zeroed memory. It falls back to AlignedBuffer if mmap fails or
// the system is not Linux.
func NewHugeBuffer() *HugeBuffer {
	bytes, mapping := mapHuge()
	if mapping == nil {
		return &HugeBuffer{bytes: AlignedBuffer(HugeBytes)}
	}
	b := &HugeBuffer{bytes: bytes, mapping: &hugeMapping{all: mapping}}
	b.cleanup = runtime.AddCleanup(b, (*hugeMapping).free, b.mapping)
	mappedBytes.Add(HugeBytes)
	return b
}

// Touch makes the memory of a new buffer resident, so that no later access waits for the system.
func (b *HugeBuffer) Touch() {
	if b.mapping == nil || !populate(b.bytes) {
		clear(b.bytes)
	}
	runtime.KeepAlive(b)
}

// Discard returns the bytes [from, to) to the system. They must not be used or discarded again.
func (b *HugeBuffer) Discard(from, to int64) {
	if b.mapping != nil && discard(b.bytes, from, to) {
		b.mapping.discarded += to - from
		mappedBytes.Add(from - to)
	}
}

// Free returns the memory to the system now. The garbage collector may not run for minutes, because
// it does not count mapped memory. No slice of the memory may be used afterwards.
func (b *HugeBuffer) Free() {
	if b.mapping != nil {
		b.cleanup.Stop()
		b.mapping.free()
	}
	b.bytes, b.mapping = nil, nil
}

// Bytes returns the memory. It is valid for as long as the HugeBuffer can be reached.
func (b *HugeBuffer) Bytes() []byte { return b.bytes }
