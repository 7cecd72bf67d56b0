package idoracle

import "slices"

// The topic stores the first operation with a message ID. A later one is a duplicate: it delivers,
// replaces and cancels nothing, so the search leaves it out of the order. Its acknowledgement
// stands for that of the first.

// originalOf returns the index of the operation that makes f a duplicate, or -1.
func originalOf(f *fact, order []*fact) int {
	return slices.IndexFunc(order, func(o *fact) bool {
		return f.MessageID != "" && o.MessageID == f.MessageID
	})
}

// isDropped checks a duplicate of the operation at an index of the order.
func (s *search) isDropped(f *fact, order []*fact, index, left int) bool {
	original := order[index]
	if f.wasSeen() {
		return s.fail(left, DuplicateTaken, "%s was delivered, but %s has its message ID", f, original)
	}
	return s.isExcused(f) || s.isObeyed(original, f.inForce, order[:index], left)
}
