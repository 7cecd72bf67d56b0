package idoracle

// After the recovery, an unanswered operation has applied everywhere or nowhere, and an aborted one
// nowhere. A transaction has applied to all its IDs or to none. Only an unanswered cancellation by
// prefix may have reached some records and not others.

// judge returns the complaint about an ID that no order explains. A job that is lost or not
// withdrawn is put down to atomicity if half an operation would explain it.
func (s *search) judge() (_ Complaint, reason string) {
	if s.run(rules{}) {
		return "", ""
	}
	complaint, reason := s.complaint, s.reason
	if complaint != Lost && complaint != NotWithdrawn {
		return complaint, reason
	}
	if s.run(rules{excusesUnanswered: true}) {
		return NotAtomic, reason
	}
	return s.complaint, s.reason
}

// isExcused reports whether the current search lets f apply to any subset of the records.
func (s *search) isExcused(f *fact) bool { return f.Acked == 0 && s.rules.excusesUnanswered }

// need is an outcome of an unanswered commit without which an ID has no order.
type need struct {
	transaction string
	applies     bool
}

// checkTransactions adds the needs of an ID, and reports those that contradict another ID's.
func (c *checker) checkTransactions(id string, s *search, needs map[need]string) {
	for _, f := range s.facts {
		if f.Transaction == "" || f.isCertain || f.IsAborted {
			continue
		}
		for _, applies := range []bool{false, true} {
			opposite := need{f.Transaction, !applies}
			if s.run(rules{assumed: opposite}) || s.isExhausted() {
				continue
			}
			needs[need{f.Transaction, applies}] = id
			if other, ok := needs[opposite]; ok {
				c.reportPair(id, other, NotAtomic, "the transaction of %s has applied to only one ID", f)
			}
		}
	}
}
