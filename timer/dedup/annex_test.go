package dedup_test

import (
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/index"
)

// annex is a part of the schedule index as a store.
type annex struct{ index.Annex }

// Apply makes one change.
func (a annex) Apply(c *dedup.Change) error {
	change := index.AnnexChange{Remove: c.Remove}
	for _, p := range c.Set {
		change.Set = append(change.Set, index.AnnexPair(p))
	}
	return a.Annex.Apply(&change)
}
