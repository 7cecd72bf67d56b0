package idoracle

// Once an operation is acknowledged, no earlier record with its ID is delivered any more, and no
// fetch that begins then gets a job that the operation reaches.
//
// A record that is due at once is a job from its acceptance on, so it may still be appended. The
// same holds for an extra run. A declaration without a difference leaves the earlier one in place.

// isObeyed checks an operation that is in force from a time on against the records before it.
func (s *search) isObeyed(p *fact, inForce Time, earlier []*fact, left int) bool {
	for _, r := range earlier {
		if j, ok := s.deliveryAfter(inForce, r); ok && !p.repeats(r) {
			return s.fail(left, NotWithdrawn, "%s was delivered after %s was in force", j.label(), p)
		}
		for _, g := range s.Groups {
			for _, a := range r.attempts {
				if a.Group == g.Name && a.Began > inForce && s.reachOf(p, target{r, a.Run, g}) == always {
					return s.fail(left, NotWithdrawn,
						"%s got %s from a fetch that began %s after %s was in force", g.Name, a.label(),
						a.Began-inForce, p)
				}
			}
		}
	}
	return true
}

// deliveryAfter returns a run that was certainly still pending at a time.
func (h *History) deliveryAfter(at Time, r *fact) (_ Job, ok bool) {
	hasWaited := r.recurs() || r.PendingUntil > r.inForce
	for _, j := range r.jobs {
		isLater := at < r.PendingUntil || hasWaited && at < j.Appended-h.slack()
		if isLater && !j.isCopy() && !j.IsExtra {
			return j, true
		}
	}
	return Job{}, false
}

// repeats reports whether f declares the same recurring record as an earlier operation.
func (f *fact) repeats(earlier *fact) bool {
	return f.recurs() && f.Rule == earlier.Rule && f.Content != "" && f.Content == earlier.Content
}
