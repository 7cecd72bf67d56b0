package worker

import (
	"math"
	"time"
)

// This file divides the slots among the brokers. A fetch reserves a slot for each record that it
// asks for, and the worker never cancels a fetch, because that could cost a record an attempt. A
// fetch therefore waits for records only if no other broker has a use for its slot.

const (
	// idleRound is the total fetch wait of an idle worker, divided among its brokers. It also bounds
	// how long an idle worker takes to react to a signal.
	idleRound = 300 * time.Millisecond
	// probeInterval is how often the worker asks a broker without jobs while another one has some.
	probeInterval = 20 * time.Millisecond
	// An acknowledgement has to wait for the fetch before it. That fetch therefore waits only for
	// 1/busyWaitDivisor of the time that the newest job has run, but at least for busyWaitMin.
	busyWaitDivisor, busyWaitMin = 8, 5 * time.Millisecond
)

// rivals describes the other sessions.
type rivals struct {
	backlogs int // those whose brokers probably have jobs
	idle     int // those of the backlogs that could fetch now
	// starving counts those that need a slot from another session: the idle backlogs without any, and
	// those that are due to find out whether their brokers have jobs.
	starving int
	occupied int // the slots of those without a backlog
}

func (w *worker) rivalsOf(s *session) (r rivals) {
	for _, other := range w.sessions {
		isIdle := other.request == nil && other.canFetch(&w.moment)
		switch {
		case other == s:
		case other.hasMore && other.canFetch(&w.moment):
			r.backlogs++
			if isIdle {
				r.idle++
			}
			if isIdle && len(other.jobs) == 0 {
				r.starving++
			}
		default:
			r.occupied += other.slots()
			if isIdle && other.isProbeDue(&w.moment) {
				r.starving++
			}
		}
	}
	return r
}

// slots returns the number of slots that the session holds or has reserved.
func (s *session) slots() int {
	if s.request == nil {
		return len(s.jobs)
	}
	return len(s.jobs) + max(s.request.records-len(s.request.jobs), 0)
}

func (s *session) canFetch(at *moment) bool { return len(s.wanted) > 0 && at.isDue(s.retryAt) }

func (s *session) isProbeDue(at *moment) bool { return at.isDue(s.fetchedAt + probeInterval) }

// usage returns the number of slots that are held or reserved, and the number of deliveries that
// the worker may still ask for.
func (w *worker) usage() (used, left int) {
	left = math.MaxInt32
	if w.Count > 0 {
		left = int(min(w.Count-w.delivered, math.MaxInt32))
	}
	for _, s := range w.sessions {
		used += s.slots()
		if s.request != nil {
			left -= s.request.records
		}
	}
	return used, left
}

// planFetch returns how many records the next request of s asks for, and how long it may wait for
// them. The request carries the given number of acknowledgements.
func (w *worker) planFetch(s *session, acks int) (records int, wait time.Duration) {
	if w.isStopping() || !s.canFetch(&w.moment) {
		return 0, 0
	}
	slots, r := w.brake.slots(w.Concurrency, &w.moment), w.rivalsOf(s)
	used, left := w.usage()
	free, mayWait := max(slots-used, 0), r.backlogs+r.starving == 0
	switch {
	case s.hasMore || acks > 0:
		// The session reuses the slots of its finished jobs only up to its fair share. The other slots
		// become free with the response, and then go to the session that has waited longest.
		share := (slots - r.occupied) / (r.backlogs + 1)
		reused := max(min(share-(len(s.jobs)-acks), acks-r.starving), 0)
		records = reused + (free+r.idle)/(r.idle+1)
	case mayWait && len(w.sessions) == 1:
		records, wait = free, w.fetchWait(s)
	case mayWait:
		records, wait = 1, w.fetchWait(s) // The other slots stay free for a burst at any broker.
	case s.isProbeDue(&w.moment):
		records = 1
	}
	return max(min(records, slots-used+acks, left), 0), wait
}

func (w *worker) fetchWait(s *session) time.Duration {
	wait := idleRound / time.Duration(len(w.sessions))
	if len(s.jobs) > 0 {
		wait = min(wait, max((w.now-s.deliveredAt)/busyWaitDivisor, busyWaitMin), s.renewAt-w.now)
	}
	return max(wait, time.Millisecond)
}
