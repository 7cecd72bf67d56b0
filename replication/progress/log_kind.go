package progress

import "github.com/chronosdb/chronosdb/log/batch"

// LogKind selects one of a partition's two logs.
type LogKind uint8

const (
	PartitionLog LogKind = iota // the log that consumers read
	Staging                     // the hidden log of scheduled records
)

// Watermarks are the offsets that producers and acknowledgements wait for.
type Watermarks struct {
	HighWatermarks [2]batch.Offset // by LogKind
	// NowDone is an offset of the staging log. All records below it that were due on arrival have been
	// appended to the partition log.
	NowDone batch.Offset
}
