package vfs

import "runtime"

// HugeBytes is the size of a HugeBuffer: one huge page of the usual processors.
const HugeBytes = 2 << 20

// HugeBuffer is memory for large direct writes, backed by one huge page where possible. A disk
// request then has a few contiguous segments instead of one per 4 KiB.
//
// The memory may be outside the Go heap. It is unmapped once the HugeBuffer is unreachable, even if
// slices of it are still in use.
type HugeBuffer struct {
	bytes   []byte
	mapping []byte // contains bytes; nil if they are in the Go heap
	cleanup runtime.Cleanup
}

// NewHugeBuffer returns HugeBytes of zeroed memory. It falls back to AlignedBuffer if mmap fails or
// the system is not Linux.
func NewHugeBuffer() *HugeBuffer {
	bytes, mapping := mapHuge()
	if mapping == nil {
		return &HugeBuffer{bytes: AlignedBuffer(HugeBytes)}
	}
	b := &HugeBuffer{bytes: bytes, mapping: mapping}
	b.cleanup = runtime.AddCleanup(b, unmap, mapping)
	return b
}

// Free returns the memory to the system now. The garbage collector may not run for minutes, because
// it does not count mapped memory. No slice of the memory may be used afterwards.
func (b *HugeBuffer) Free() {
	if b.mapping != nil {
		b.cleanup.Stop()
		unmap(b.mapping)
	}
	b.bytes, b.mapping = nil, nil
}

// Bytes returns the memory. It is valid for as long as the HugeBuffer can be reached.
func (b *HugeBuffer) Bytes() []byte { return b.bytes }
