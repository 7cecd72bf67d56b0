package idoracle

// A record is not delivered before the time that its producer asked for, nor before its due time by
// the broker's own clock. No attempt starts before then, or after the job's deadline, even if the
// job was redriven or is replayed.

func (c *checker) checkTiming(f *fact) {
	notBefore := map[Run]Time{}
	for _, j := range f.jobs {
		if j.isCopy() || j.IsExtra {
			continue
		}
		notBefore[j.Run] = max(j.Due-c.slack(), f.PendingUntil)
		if due := max(j.Due, f.PendingUntil); j.Appended != 0 && j.Appended < due {
			c.report(f.ID, Early, "%s was delivered %s early", j.label(), due-j.Appended)
		}
	}
	for _, a := range f.attempts {
		if a.Ended < notBefore[a.Run] {
			c.report(f.ID, Early, "%s got %s %s early", a.Group, a.label(), notBefore[a.Run]-a.Ended)
		}
		if c.isExpiredAt(a.Began, f) {
			c.report(f.ID, Late, "%s got %s from a fetch that began %s after its deadline", a.Group,
				a.label(), a.Began-f.Deadline)
		}
	}
}

// isExpiredAt reports whether the record's deadline has passed on every clock.
func (h *History) isExpiredAt(at Time, f *fact) bool {
	return f.Deadline != 0 && f.Deadline+h.slack() < at
}

// mayExpire reports whether the record's deadline may have passed before the end of the history.
func (h *History) mayExpire(f *fact) bool {
	return f.Deadline != 0 && f.Deadline-h.slack() < h.Drained
}
