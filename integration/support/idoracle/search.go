package idoracle

import (
	"fmt"
	"slices"
)

// stepsMax bounds the searches for one ID, whose effort grows with its concurrent operations.
const stepsMax = 500_000

// rules vary a search. The zero value has all properties.
type rules struct {
	// excusesUnanswered lets unanswered and aborted operations apply to any subset of the records.
	excusesUnanswered bool
	assumed           need
}

// search tries the orders of the operations on one ID.
type search struct {
	*History
	facts []*fact
	steps int

	rules rules
	// partial has the operations that may have applied to any subset of the records.
	partial []*fact
	// complaint and reason say why the order that came closest has failed. It had this many
	// operations left to place.
	complaint Complaint
	reason    string
	left      int
}

func (s *search) isExhausted() bool { return s.steps > stepsMax }

// run reports whether an order satisfies the rules.
func (s *search) run(r rules) bool {
	s.rules, s.partial, s.left = r, nil, len(s.facts)+1
	s.complaint, s.reason = OutOfOrder, "the responses contradict the order of a producer's sequence"
	var certain, optional []*fact
	for _, f := range s.facts {
		isAssumed := f.Transaction != "" && f.Transaction == r.assumed.transaction
		switch {
		case f.IsAborted && f.Transaction == "": // It was never sent.
		case s.isExcused(f):
			s.partial = append(s.partial, f)
			if f.wasSeen() {
				certain = append(certain, f)
			}
		case f.IsAborted, isAssumed && !r.assumed.applies:
		case f.Acked == 0 && f.Kind == CancelPrefix:
			s.partial = append(s.partial, f)
		case f.isCertain, isAssumed:
			certain = append(certain, f)
		default:
			optional = append(optional, f)
		}
	}
	return s.choose(certain, optional)
}

// choose tries each subset of the optional operations in which all transactions are complete.
func (s *search) choose(applied, optional []*fact) bool {
	if len(optional) == 0 {
		return s.extend(nil, applied)
	}
	with, rest := slices.Clone(applied), []*fact(nil)
	for i, f := range optional {
		if i == 0 || f.Transaction != "" && f.Transaction == optional[0].Transaction {
			with = append(with, f)
		} else {
			rest = append(rest, f)
		}
	}
	return s.choose(applied, rest) || !s.isExhausted() && s.choose(with, rest)
}

// extend tries each way to append the remaining operations to an order.
func (s *search) extend(order, rest []*fact) bool {
	s.steps++
	if s.isExhausted() {
		return false
	}
	if len(rest) == 0 {
		return s.hasNoLoss(order) && (len(s.partial) > 0 || s.hasRightRuns(order))
	}
	for i, f := range rest {
		if slices.ContainsFunc(rest, func(other *fact) bool { return other.precedes(f) }) {
			continue
		}
		longer, ok := s.place(f, order, len(rest))
		if ok && s.extend(longer, slices.Concat(rest[:i], rest[i+1:])) {
			return true
		}
	}
	return false
}

// place appends an operation to an order, and reports whether it can stand there.
func (s *search) place(f *fact, order []*fact, left int) (longer []*fact, ok bool) {
	if original := originalOf(f, order); original >= 0 {
		return order, s.isDropped(f, order, original, left)
	}
	return append(order, f), s.isExcused(f) || s.isObeyed(f, f.inForce, order, left)
}

// fail notes why an order has failed with some operations left to place. It returns false.
func (s *search) fail(left int, complaint Complaint, format string, args ...any) bool {
	if left < s.left {
		s.complaint, s.reason, s.left = complaint, fmt.Sprintf(format, args...), left
	}
	return false
}
