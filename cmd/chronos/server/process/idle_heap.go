package process

const (
	// idleBytes is what a server at rest allocates between two looks, at most.
	idleBytes = 4 << 20
	// idleLooks is after how many looks at rest its garbage is collected.
	idleLooks = 2
	// idleSpareBytes is the least memory for which that is worth it: what is neither live nor given
	// back to the machine.
	idleSpareBytes = 8 << 20
)

// idleHeap says when a server that has come to rest should give memory back. Go's collector waits
// for the heap to double, or for two minutes: until then a server that has just taken a million
// records holds twice the memory that it needs. Little work, such as showing the metrics, is not
// worth a collection.
type idleHeap struct {
	allocated int64 // since the process began, at the last look
	rested    int64 // the same, at the last look at which it was at rest
	looks     int   // in a row at which it was at rest
	worked    bool  // for idleSpareBytes in one go, since memory was given back last
}

// look takes what has been allocated since the process began, and how much memory is to spare. It
// says whether to give that back now: once for each time of work, so that what cannot be given back
// is not tried for ever.
func (h *idleHeap) look(allocated, spare int64) bool {
	rests := allocated-h.allocated <= idleBytes
	h.allocated = allocated
	if !rests {
		h.looks, h.worked = 0, h.worked || allocated-h.rested >= idleSpareBytes
		return false
	}
	h.looks++
	h.rested = allocated
	if !h.worked || h.looks < idleLooks || spare < idleSpareBytes {
		return false
	}
	h.worked = false
	return true
}
