package idoracle

// A run is appended once, and only a redrive copies it. A single record has one run. Nothing is
// appended or handed out that no client has sent, or whose transaction was aborted.

func (c *checker) checkOnce(f *fact) {
	if f.IsAborted && f.wasSeen() {
		c.report(f.ID, Invented, "%s was aborted, but its record was delivered", f)
	}
	isDelivered := map[Run]bool{}
	for _, j := range f.jobs {
		switch {
		case j.isCopy() && !isDelivered[j.Run]:
			c.report(f.ID, Invented, "%s was redriven, but never delivered", j.label())
		case j.isCopy():
		case isDelivered[j.Run] || !f.recurs() && len(isDelivered) > 0:
			c.report(f.ID, AppendedTwice, "%s was delivered again at offset %d", j.label(), j.Offset)
		default:
			isDelivered[j.Run] = true
		}
	}
}

// checkOrigins traces each attempt to a record of the topic, and each record to a put.
func (c *checker) checkOrigins() {
	type record struct {
		Run
		offset int64
	}
	ids, isStored := map[string]string{}, map[record]bool{}
	for _, o := range c.Ops {
		if o.Kind == Put {
			ids[o.Value] = o.ID
		}
	}
	for _, j := range c.Jobs {
		isStored[record{j.Run, j.Offset}] = true
		if ids[j.Value] == "" {
			c.report(j.ID, Invented, "no client has sent %q", j.Value)
		}
	}
	for _, a := range c.Attempts {
		if !isStored[record{a.Run, a.Offset}] {
			c.report(ids[a.Value], Invented, "%s got %s, which is not at offset %d of the topic", a.Group,
				a.label(), a.Offset)
		}
	}
}
