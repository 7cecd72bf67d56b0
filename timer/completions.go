package timer

import (
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file remembers which jobs a share group has completed. A replay runs those again, although
// a cutoff of their ID has followed. See "Resets and later groups" in DESIGN.md.

// unstoredBlocksMax bounds the blocks of completions that wait to be stored. It is reached only
// while nothing can be stored, and the further ones are lost, as in a crash.
const unstoredBlocksMax = 4096

// completions has what a leader knows, and its index does not have yet.
type completions struct {
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		blocks map[string]*entry.Completions // by entry.BlockID
	}
}

func (c *completions) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.blocks = nil
}

// forgetStored forgets the blocks that some rows cover.
func (c *completions) forgetStored(rows []index.Row) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := 0; i < len(rows) && len(c.mu.blocks) > 0; i++ {
		r := &rows[i]
		if r.Completed != nil && *c.mu.blocks[r.ID].With(r.Completed) == *r.Completed {
			delete(c.mu.blocks, r.ID)
		}
	}
}

// Complete notes that a share group has accepted the records from first to last.
func (s *Schedule) Complete(first, last Offset) {
	mu := &s.completions.mu
	mu.Lock()
	defer mu.Unlock()
	if mu.blocks == nil {
		mu.blocks = map[string]*entry.Completions{}
	}
	for first <= last {
		id := entry.BlockID(first)
		if mu.blocks[id] == nil {
			if len(mu.blocks) == unstoredBlocksMax {
				return
			}
			mu.blocks[id] = new(entry.Completions)
		}
		for bits, end := mu.blocks[id], min(last+1, entry.BlockEnd(id)); first < end; first++ {
			bits.Set(first)
		}
	}
}

// UnstoredCompletions returns the commands that store what Complete has noted. It returns them
// again until the index has applied them.
func (s *Schedule) UnstoredCompletions() (commands []staging.Command) {
	mu := &s.completions.mu
	mu.Lock()
	defer mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(mu.blocks)) {
		commands = append(commands, staging.CompleteJobs(id, mu.blocks[id]))
	}
	return commands
}

// IsCompleted reports whether a share group has accepted the record at an offset. It may read the
// disk. The result is not valid while the schedule recovers.
func (s *Schedule) IsCompleted(offset Offset) (bool, error) {
	id, mu := entry.BlockID(offset), &s.completions.mu
	mu.Lock()
	isUnstored := mu.blocks[id].Has(offset) // Check this first, because bits move to the index.
	mu.Unlock()
	if isUnstored {
		return true, nil
	}
	r, err := s.index.Row(s.partition, id)
	return r.Completed.Has(offset), err
}
