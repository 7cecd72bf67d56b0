package process

const (
	// idleBytes is the maximum allocation between two samples for the server to count as idle.
	idleBytes = 4 << 20
	// idleSamples is the number of consecutive idle samples before memory is released.
	idleSamples = 2
	// idleSpareBytes is the minimum amount of spare memory that justifies a collection. Spare memory
	// is neither live nor returned to the operating system.
	idleSpareBytes = 8 << 20
	// lightSpareBytes replaces it under a light load, which would soon take that much back: its
	// garbage, and the pools that a release empties. Refilling those would look like the next burst.
	lightSpareBytes = idleSpareBytes + 2*steadyGarbageBytes
)

// idleHeap decides when an idle server should return memory to the operating system. Go's garbage
// collector waits until the heap doubles or two minutes pass, so after a burst of a million records
// the server would hold twice the memory that it needs. Light work, such as a metrics scrape, does
// not trigger a collection.
type idleHeap struct {
	allocated       int64 // cumulative bytes allocated at the last sample
	allocatedAtIdle int64 // cumulative bytes allocated at the last idle sample
	idleCount       int   // number of consecutive idle samples
	hadBurst        bool  // a burst has allocated idleSpareBytes since the last release
}

// sample takes the cumulative bytes allocated and the spare memory, and reports whether to release
// memory now. It returns true at most once per burst of work, so that memory that cannot be
// released does not cause endless collections.
func (h *idleHeap) sample(allocated, spare int64) bool {
	isIdle, spareMin := allocated-h.allocated <= idleBytes, int64(idleSpareBytes)
	if allocated-h.allocated >= steadyBytesMin {
		spareMin = lightSpareBytes
	}
	h.allocated = allocated
	if !isIdle {
		h.idleCount, h.hadBurst = 0, h.hadBurst || allocated-h.allocatedAtIdle >= idleSpareBytes
		return false
	}
	h.idleCount++
	h.allocatedAtIdle = allocated
	if !h.hadBurst || h.idleCount < idleSamples || spare < spareMin {
		return false
	}
	h.hadBurst = false
	return true
}
