package idoracle

// In an ordered queue, the jobs of a key in one partition run in the order of their offsets, and
// each has finished before the next starts. The records that an idempotent producer sends without a
// delay get their offsets in the order in which it sent them.

func (c *checker) checkOrdering(facts []*fact) {
	for _, g := range c.Groups {
		if g.IsOrdered {
			c.checkKeys(g, facts)
		}
	}
	if c.Skew == 0 { // Otherwise the clock of a new leader can give a later record an earlier time.
		c.checkStreams(facts)
	}
}

func (c *checker) checkKeys(g Group, facts []*fact) {
	turns := c.turnsIn(g, facts)
	for _, a := range turns {
		for _, b := range turns {
			isBehind := a.Key != "" && a.Key == b.Key && a.Partition == b.Partition && a.Offset < b.Offset
			if isBehind && b.from < a.to {
				c.reportPair(a.of.ID, b.of.ID, OutOfOrder, "%s got %s by %s, before %s had finished", g.Name,
					b.label(), seconds(b.from), a.label())
			}
		}
	}
}

func (c *checker) checkStreams(facts []*fact) {
	last := map[string]Job{}
	for _, f := range facts {
		if f.Stream == "" || !f.IsImmediate || len(f.jobs) == 0 {
			continue
		}
		j := f.jobs[0]
		if earlier, ok := last[f.Stream]; ok && earlier.Offset > j.Offset {
			c.reportPair(f.ID, earlier.ID, OutOfOrder, "%s has overtaken %s", f, earlier.Value)
		}
		last[f.Stream] = j
	}
}
