package ledger

import "github.com/chronosdb/chronosdb/groups/share"

// This file decides which records may share a response. A bad record makes others fail if it
// crashes their worker, or if the worker fails a whole poll, as with one database statement.

// isSuspect reports whether the record is suspected of crashing or hanging its worker. A suspect is
// delivered alone to every kind of worker, so that no other record is blamed.
func (e *entry) isSuspect() bool { return e.phase == share.Suspect }

// needsOwnPoll reports whether the record has failed before and has only its final attempt left,
// which another record of the same poll must not spoil. That follows from the stored count, and so
// also holds at a new leader.
func (l *Ledger) needsOwnPoll(e *entry, w *Demand) bool {
	isFinal := e.count > 0 && e.count+1 >= l.rules.DeliveryLimit
	return isFinal && !w.IsIndependent
}

// mayJoin reports whether a ready record may be added to the response.
func (l *Ledger) mayJoin(e *entry, w *Demand) bool {
	if w.NoFinal && l.needsOwnPoll(e, w) {
		return false
	}
	return !w.HasSome || !e.isSuspect() && l.needsOwnPoll(e, w) == w.IsOnePerPoll
}

// narrow limits w to the records that may share a response with e, including e.
func (l *Ledger) narrow(e *entry, w *Demand) {
	switch {
	case e.isSuspect():
		w.Records, w.IsExact, w.NoNew, w.HasSuspect = 1, true, true, true
	case l.needsOwnPoll(e, w):
		w.Records, w.IsExact, w.NoNew = min(w.Records, max(w.Polls, 1)), true, true
		w.IsOnePerPoll = true
	}
}
