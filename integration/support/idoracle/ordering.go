package idoracle

import "slices"

// In an ordered queue, the jobs of a key in one partition run in the order of their offsets, and
// each has finished before the next starts. The records that an idempotent producer sends without a
// delay get their offsets in the order in which it sent them.
//
// That includes plain records only in the topic of an ordered queue. There, a plain record also
// stays behind each record of its key that was due at once and acknowledged before it was sent,
// even if a pause holds that one.

func (c *checker) checkOrdering(facts []*fact) {
	for _, g := range c.Groups {
		if g.IsOrdered {
			c.checkKeys(g, facts)
		}
	}
	if c.Skew == 0 { // Otherwise the clock of a new leader can give a later record an earlier time.
		immediate := slices.DeleteFunc(slices.Clone(facts), func(f *fact) bool {
			return !f.IsImmediate || len(f.jobs) == 0 || f.IsPlain && !c.wasOrdered(f.Sent)
		})
		c.checkStreams(immediate)
		c.checkPlainRecords(immediate)
	}
}

// wasOrdered reports whether all brokers knew of an ordered queue at a time. The time of two
// locks outlasts a fault that keeps a new one from them.
func (h *History) wasOrdered(at Time) bool {
	return slices.ContainsFunc(h.Groups, func(g Group) bool {
		return g.IsOrdered && (g.Acked == 0 || g.Acked+2*h.Lock < at)
	})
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
		if f.Stream == "" {
			continue
		}
		j := f.jobs[0]
		if earlier, ok := last[f.Stream]; ok && earlier.Offset > j.Offset {
			c.reportPair(f.ID, earlier.ID, OutOfOrder, "%s has overtaken %s", f, earlier.Value)
		}
		last[f.Stream] = j
	}
}

func (c *checker) checkPlainRecords(facts []*fact) {
	for _, f := range facts {
		if !f.IsPlain {
			continue
		}
		for _, held := range facts {
			a, b := held.jobs[0], f.jobs[0]
			isEarlier := held.Acked != 0 && held.Acked < f.Sent
			if isEarlier && a.Key == b.Key && a.Partition == b.Partition && a.Offset > b.Offset {
				c.reportPair(f.ID, held.ID, OutOfOrder, "%s has overtaken %s", f, held.Value)
			}
		}
	}
}
