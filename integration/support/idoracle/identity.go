package idoracle

// Each job has the schedule ID of its record, also after a redrive, and a redriven job goes only to
// the queue in which it died. The other properties treat a copy as its original, so it also keeps
// its overlap policy and its deadline, and a cancellation reaches it.

func (c *checker) checkIdentity(f *fact) {
	for _, j := range f.jobs {
		if f.IsPlain && j.ID != "" || !f.IsPlain && j.ID != f.ID {
			c.report(f.ID, LostIdentity, "%s has the ID %q at offset %d", j.label(), j.ID, j.Offset)
		}
		for _, g := range c.Groups {
			isThis := func(a Attempt) bool { return a.Offset == j.Offset }
			if !j.isFor(g) && f.hasAttempt(j.Run, g, isThis) {
				c.report(f.ID, LostIdentity, "%s got %s, which was redriven for %s", g.Name, j.label(),
					j.RedrivenFor)
			}
		}
	}
}
