package share

import (
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
)

// LeaseStatus is what a partition leader tells a member whose session has a lease.
type LeaseStatus struct {
	// IsStopping means that the broker delivers nothing more, and that the member's locks outlast a
	// broken connection to it.
	IsStopping bool
	// Inherited lists locks that the lease has from a previous leader, and has not renewed since. The
	// member gives up those for which it has no job.
	Inherited []Lock
	// Cancelled lists the lease's locks whose jobs have been cancelled. Only a renewal gets them.
	Cancelled []Lock
	// IsQueue means that the group sets the TimeLimit of an attempt, where 0 is no limit.
	IsQueue   bool
	TimeLimit time.Duration
}

// Lock names a locked record.
type Lock struct {
	Partition Partition
	Offset    batch.Offset
}
