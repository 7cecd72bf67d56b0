package metadata

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// RestoreLevel is the feature level that has Restore and the command FinishRestore.
const RestoreLevel = 3

// Restore describes the backup from which the data was restored. The metadata has it from the
// restore until FinishRestore. Meanwhile no broker delivers scheduled records or applies retention.
type Restore struct {
	Backup  string       `json:"backup"`      // the backup's ID
	TakenAt clock.UnixMs `json:"taken_at_ms"` // the time of the backup's cut
	// Epoch is above every leader epoch in the restored logs. No later leader of a restored partition
	// has a lower epoch.
	Epoch batch.LeaderEpoch `json:"epoch"`
	// NextPartition is the number of the first partition that is created after the restore. The epochs
	// of such a partition may be below Epoch. WithRestore sets it.
	NextPartition PartitionNumber `json:"next_partition"`
}

// Restore returns the restore that is not finished yet, or nil.
func (m *Image) Restore() *Restore { return m.restore }

// WithRestore returns a copy of the image that has an unfinished restore. No command sets one,
// because a restore writes the snapshot of a stopped server.
func (m *Image) WithRestore(r Restore) *Image {
	next := m.clone()
	r.NextPartition, next.restore = m.nextPartition, &r
	return next
}

// FinishRestore removes the Restore. It changes nothing if there is none.
type FinishRestore struct{}

func applyFinishRestore(m *Image) (*Image, Result, error) {
	next := m.clone()
	next.restore = nil
	return next, Result{}, nil
}
