package staging

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/idfilter"
)

// HashID returns the hash of a schedule ID for Info.IDHashes and Schedule.Fence. It ignores quotes
// around the ID, and differs between processes.
func HashID(id []byte) uint64 { return idfilter.HashBytes(batch.WithoutQuotes(id)) }

// HashIDString is like HashID for an ID that is already unquoted.
func HashIDString(id string) uint64 { return idfilter.Hash(id) }
