package vfs

import "runtime"

// HugeBytes is the size of a HugeBuffer: one huge page of the usual processors.
const HugeBytes = 2 << 20

// HugeBuffer is memory for large direct writes, backed by one huge page where possible. A disk
// request then has a few contiguous segments instead of one per 4 KiB.
//
// The memory may be outside the Go heap. It is unmapped once the HugeBuffer is unreachable, even if
// slices of it are still in use.
type HugeBuffer struct{ bytes []byte }

// NewHugeBuffer returns HugeBytes of zeroed memory. It falls back to AlignedBuffer if mmap fails or
// the system is not Linux.
func NewHugeBuffer() *HugeBuffer {
	bytes, mapping := mapHuge()
	if mapping == nil {
		return &HugeBuffer{bytes: AlignedBuffer(HugeBytes)}
	}
	b := &HugeBuffer{bytes: bytes}
	runtime.AddCleanup(b, unmap, mapping)
	return b
}

// Bytes returns the memory. It is valid for as long as the HugeBuffer can be reached.
func (b *HugeBuffer) Bytes() []byte { return b.bytes }
