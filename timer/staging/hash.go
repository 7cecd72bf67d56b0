package staging

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/idfilter"
)

// HashID returns the number under which Info.IDs and a schedule's Fence know an id. It is
// another one in every process, and the same for an id in quotes.
func HashID(id []byte) uint64 { return idfilter.HashBytes(batch.WithoutQuotes(id)) }

// HashName is HashID for an id that came without them.
func HashName(id string) uint64 { return idfilter.Hash(id) }
