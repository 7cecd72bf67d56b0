package shared

import (
	"cmp"
	"slices"
	"time"
)

// This file decides which files to unshare: to empty by copying their live bytes into the segments.
// A byte is unshared at most once, so none is written more than twice.

const (
	// deadDivisor bounds the dead bytes to 1/deadDivisor of all shared files.
	deadDivisor = 6
	// deadTimeMax is how long a file may keep dead bytes, such as the records of a deleted topic.
	deadTimeMax = 24 * time.Hour
	// batchBytesMax bounds the live bytes of one plan. A plan costs each log a few syncs, so it should
	// have many bytes of each.
	batchBytesMax = 512 << 20
)

// Usage describes a finished shared file.
type Usage struct {
	ID         FileID
	Size, Live int64
	DeadSince  time.Duration // when dead bytes were first counted, if there are any
	RetryAt    time.Duration // before which Plan does not choose the file; 0 if it never has
	// IsHeld says that unsharing the open logs cannot free the file: a log that is not open, or a
	// removed segment that still has a reader, refers to it.
	IsHeld bool
}

func (u Usage) dead() int64 { return u.Size - u.Live }

// recounted returns the usage after a count.
func (u Usage) recounted(id FileID, size, live int64, now time.Duration) Usage {
	if u.dead() == 0 {
		u.DeadSince = now
	}
	u.ID, u.Size, u.Live = id, size, min(live, size)
	return u
}

// Situation is what Plan knows about the node.
type Situation struct {
	Now    time.Duration
	IsIdle bool // the disk has had bandwidth to spare for some time
	IsLow  bool // the disk is short of space
	// IsSpent says that half of the disk reserve is used.
	IsSpent bool
	Room    int64 // the space that copies may take; the first file of a plan may exceed it
}

// Plan returns the files to unshare next, in ascending order.
func Plan(files []Usage, s Situation) (plan []Usage) {
	files = slices.DeleteFunc(slices.Clone(files), func(u Usage) bool { return u.IsHeld })
	if s.IsSpent && slices.ContainsFunc(files, func(u Usage) bool { return u.RetryAt > 0 }) {
		// Earlier copies have freed nothing. Those of further files could use up the reserve.
		files = slices.DeleteFunc(files, func(u Usage) bool { return u.RetryAt == 0 })
	}
	var size, dead int64
	for _, u := range files {
		size, dead = size+u.Size, dead+u.dead()
	}
	share := func(u Usage) float64 { return float64(u.dead()) / float64(max(u.Size, 1)) }
	isWasteful := dead*deadDivisor > size
	for _, u := range files {
		isDue := u.dead() > 0 && (s.IsLow || s.Now-u.DeadSince >= deadTimeMax ||
			isWasteful && u.dead()*deadDivisor > u.Size)
		if s.Now >= u.RetryAt && (isDue || s.IsIdle && !s.IsLow) {
			plan = append(plan, u)
		}
	}
	// Rounding keeps files with similar shares in their order, so that a log's copies are adjacent.
	slices.SortStableFunc(plan, func(a, b Usage) int {
		return cmp.Compare(int(4*share(b)), int(4*share(a)))
	})
	room := min(s.Room, batchBytesMax)
	for i, u := range plan {
		room -= u.Live
		if room < 0 && i > 0 {
			plan = plan[:i]
			break
		}
	}
	slices.SortFunc(plan, func(a, b Usage) int { return cmp.Compare(a.ID, b.ID) })
	return plan
}
