package entry

// Cutoffs say which delivered records with one schedule ID are void, which means that share groups
// must not run them. A record is void if its position is below a cutoff. The zero value voids none.
type Cutoffs struct{ Cancelled, Replaced Position }

// Later returns the later of two positions.
func Later(a, b Position) Position {
	if a.Compare(b) < 0 {
		return b
	}
	return a
}

// After returns the cutoffs that a share group with a baseline obeys, which are the later ones.
func (c Cutoffs) After(baseline Position) Cutoffs {
	if c.Cancelled.Compare(baseline) <= 0 {
		c.Cancelled = Position{}
	}
	if c.Replaced.Compare(baseline) <= 0 {
		c.Replaced = Position{}
	}
	return c
}

// Cancels reports whether a cancellation has followed the record at p.
func (c Cutoffs) Cancels(p Position) bool { return p.First().Compare(c.Cancelled) < 0 }

// Voids reports whether a cancellation or a replacement has followed the record at p. A group with
// unique jobs keeps the first job of an ID, and so ignores replacements.
func (c Cutoffs) Voids(p Position, isUnique bool) bool {
	return c.Cancels(p) || !isUnique && p.First().Compare(c.Replaced) < 0
}
