package idoracle

import "slices"

// Within a partition, the jobs of one ID take turns if the queue is unique, or if both have the
// same overlap policy. A job keeps its turn through its retries, and a redriven job needs one too.
// In a unique queue, a cancelled job frees its ID even while it runs.

func (c *checker) checkExclusion(facts []*fact) {
	for _, g := range c.Groups {
		turns := c.turnsIn(g, facts)
		for i, a := range turns {
			for _, b := range turns[:i] {
				from := max(a.from, b.from)
				if a.Partition == b.Partition && from < min(a.to, b.to) && mustTakeTurns(a, b, g, facts) {
					c.report(a.of.ID, Overlaps, "%s had started both %s (offset %d) and %s (offset %d) at %s",
						g.Name, b.label(), b.Offset, a.label(), a.Offset, seconds(from))
				}
			}
		}
	}
}

func mustTakeTurns(a, b turn, g Group, facts []*fact) bool {
	if g.IsUnique {
		at := max(a.from, b.from)
		return !mayBeCancelled(a.of, at, facts) && !mayBeCancelled(b.of, at, facts)
	}
	// An ordered queue lets the key stand in for the ID of a record that waits.
	waitsByKey := a.of.Overlap == Wait && g.IsOrdered && a.Key != b.Key
	return a.of.Overlap != "" && a.of.Overlap == b.of.Overlap && !waitsByKey
}

func mayBeCancelled(f *fact, by Time, facts []*fact) bool {
	return slices.ContainsFunc(facts, func(o *fact) bool {
		return o.Kind != Put && !o.IsAborted && o.Invoked < by && !o.precedes(f)
	})
}
