package idoracle

import "slices"

// A job is running while a leader has it locked for a worker. Clients know that a lock was held if
// a worker had the job, the lock's time had not run out, and the leader was steady. They know that
// none was held if each attempt was confirmed, and no fetch can have locked the job unseen.

// span returns the times at which the operation may have applied.
func (f *fact) span() Span { return Span{f.Invoked, f.inForce} }

// isSteady reports whether one leader had a partition throughout a span, without any fault. It
// takes two deliveries of the same epoch around the span to show that.
func (h *History) isSteady(partition int32, s Span) bool {
	if slices.ContainsFunc(h.Faults, s.overlaps) {
		return false
	}
	before := -1
	for i, j := range h.Jobs {
		switch {
		case j.Partition != partition || j.isCopy() || j.Appended == 0:
		case j.Appended+h.slack() < s.From:
			before = i
		case j.Appended-h.slack() > s.To:
			return before >= 0 && h.Jobs[before].Epoch == j.Epoch
		}
	}
	return false
}

// wasRunning reports whether the job was certainly locked throughout a span.
func (h *History) wasRunning(t target, s Span) bool {
	return t.of.hasAttempt(t.Run, t.group, func(a Attempt) bool {
		return a.Ended < s.From && s.To < min(a.Reported, a.Began+h.Lock) &&
			h.isSteady(a.Partition, Span{a.Began, s.To})
	})
}

// mayHaveRun reports whether the job may have been locked at some time of a span.
func (h *History) mayHaveRun(t target, s Span) bool {
	return slices.ContainsFunc(t.of.jobs, func(j Job) bool {
		return j.Run == t.Run && j.isFor(t.group) && h.mayBeLocked(t, j, s)
	})
}

// mayBeLocked is mayHaveRun for one record of the topic, which is the delivery or a copy.
func (h *History) mayBeLocked(t target, j Job, s Span) bool {
	attempts := t.attempts(func(a Attempt) bool {
		return t.isOwn(a) && a.Offset == j.Offset && a.Began < s.To
	})
	var last Attempt // of those that had certainly ended
	for _, a := range attempts {
		if a.Confirmed != 0 && a.Confirmed < s.From && a.Began > last.Began {
			last = a
		}
	}
	isOpen := func(a Attempt) bool { return a != last && a.Ended > last.Began }
	if slices.ContainsFunc(attempts, isOpen) {
		return true
	}
	if last.Verdict != "" && last.Verdict != Fails {
		return false
	}
	available := j.Appended - h.slack()
	if last.Verdict == Fails { // Unless its lock had expired, the backoff began after the report.
		available = min(last.Reported, last.Began+h.Lock) + t.group.Backoff - h.slack()
	}
	return available < s.To && slices.ContainsFunc(h.Fetches, func(f Fetch) bool {
		return f.Group == t.group.Name && f.overlaps(Span{available, s.To}) &&
			(!f.IsExact || !h.isSteady(j.Partition, f.Span))
	})
}
