package batchorder

import "slices"

// refusedIDsMax bounds the schedule IDs that a connection remembers. Above it, every ID counts.
const refusedIDsMax = 1 << 15

// batchIDs has the hashes of the schedule IDs that a batch sets or cancels. They are unknown if the
// batch was refused before its records were read.
type batchIDs struct {
	hashes  []uint64
	isKnown bool
}

func (b *batchIDs) isEmpty() bool { return b.isKnown && len(b.hashes) == 0 }

// NeedsIDs reports whether SetIDs can spare the client a refusal.
func (t Turn) NeedsIDs() bool { return t.ids != nil }

// SetIDs takes the hashes of all schedule IDs that the batch sets or cancels. It needs NeedsIDs,
// and must return before the turn is used again.
func (t Turn) SetIDs(hashes []uint64) { *t.ids = batchIDs{hashes, true} }

// Held returns the bytes that the turn keeps of its batch.
func (t Turn) Held() int64 {
	if t.ids == nil {
		return 0
	}
	return 8 * int64(len(t.ids.hashes))
}

// refusedIDs has the schedule IDs of a connection's refused batches, until its last mark goes.
type refusedIDs struct {
	hashes map[uint64]bool
	hasAll bool
}

func (r *refusedIDs) add(b *batchIDs) {
	if r.hasAll || !b.isKnown || len(r.hashes)+len(b.hashes) > refusedIDsMax {
		*r = refusedIDs{hasAll: true}
		return
	}
	if r.hashes == nil {
		r.hashes = map[uint64]bool{}
	}
	for _, hash := range b.hashes {
		r.hashes[hash] = true
	}
}

func (r *refusedIDs) mayShare(b *batchIDs) bool {
	return r.hasAll || !b.isKnown ||
		slices.ContainsFunc(b.hashes, func(hash uint64) bool { return r.hashes[hash] })
}
