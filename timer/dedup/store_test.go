package dedup_test

import (
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/index"
)

// auxStore adapts the index's auxiliary keyspace to dedup.Store.
type auxStore struct{ index.Aux }

// Apply implements dedup.Store.
func (a auxStore) Apply(c *dedup.Change) error {
	change := index.AuxChange{Remove: c.Remove}
	for _, p := range c.Set {
		change.Set = append(change.Set, index.AuxPair(p))
	}
	return a.Aux.Apply(&change)
}
