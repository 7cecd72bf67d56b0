package progress

import "github.com/chronosdb/chronosdb/log/batch"

// LogKind says which of a partition's two logs is meant.
type LogKind uint8

const (
	Visible LogKind = iota // the partition log
	Staging                // its hidden companion
)

// Marks are the moving points that the gate and the acknowledgements wait for.
type Marks struct {
	HighWatermarks [2]batch.Offset // by LogKind
	NowDone        batch.Offset    // staging: due-now records below it are in the partition log
}
