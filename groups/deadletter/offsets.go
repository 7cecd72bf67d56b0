package deadletter

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/batch/offsetset"
)

// Offsets is a set of offsets in a partition of the dead-letter topic.
type Offsets = offsetset.Set

// Range returns the offsets from first up to end.
func Range(first, end batch.Offset) Offsets { return offsetset.Range(first, end) }

// Union returns the offsets that are in any of the sets.
func Union(sets ...Offsets) Offsets { return offsetset.Union(sets...) }
