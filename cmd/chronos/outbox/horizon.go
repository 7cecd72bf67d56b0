package outbox

import "slices"

// numbering is a reading of the table's sequence.
type numbering struct {
	// epoch changes with whatever can hand out a number again: a crash, a failover or a new table.
	epoch string
	next  int64 // no row has this number or a higher one; 0 if the sequence cannot be read
}

// horizon says which numbers need not be read again. PostgreSQL keeps deleted rows and their index
// entries for any older snapshot, so a read that began at the first number would visit them all.
//
// A row's number is taken before the row becomes visible. The trigger holds an advisory lock from
// before the one until after the other, and that lock's key identifies the committing transaction.
// The numbers of a reading are thus settled once those transactions have ended whose locks were
// seen just after it.
type horizon struct {
	numbering
	// settled is the number below which no further row can become visible.
	settled int64
	// listed is the number below which each waiting row has a lane. It is at most settled.
	listed int64
	// candidate becomes settled when all committers have ended.
	candidate  int64
	committers []int64
}

// advance takes a new reading. It returns false if that has made the horizon start over.
func (h *horizon) advance(n numbering) bool {
	if n.epoch != h.epoch || n.next < h.next {
		*h = horizon{numbering: n}
		return false
	}
	h.numbering = n
	return true
}

// observe takes the transactions that were committing after the last reading.
func (h *horizon) observe(committers []int64) {
	isAwaited := func(one int64) bool { return slices.Contains(h.committers, one) }
	if slices.ContainsFunc(committers, isAwaited) {
		return
	}
	h.settled, h.candidate, h.committers = h.candidate, h.next, committers
	if len(committers) == 0 {
		h.settled = h.next
	}
}

// window is the part of the horizon with which a queue's turn works.
type window struct {
	epoch string
	// floor is the number below which the queue has no waiting row. It never rises above settled.
	floor, settled int64
}

// raise takes the rows that a step has read, and what has become of them.
func (w *window) raise(rows []row, done result, isEmptied bool) {
	if isEmptied {
		w.floor = w.settled
		return
	}
	hasEnded := make(map[int64]bool, len(rows))
	for _, seq := range done.ended() {
		hasEnded[seq] = true
	}
	for _, r := range rows {
		if !hasEnded[r.seq] {
			w.floor = min(r.seq, w.settled)
			return
		}
		w.floor = min(r.seq+1, w.settled)
	}
}
