package dueids

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// inheritedIDsMax bounds each set of an Inherited. A larger set counts as having every ID.
const inheritedIDsMax = 1 << 16

// Inherited has the hashed schedule IDs of the due records that earlier leaders may have left
// undelivered. The delivery may wait for a recovery of the index, or for a clock that has stepped
// back. Only the batches with these IDs need to wait as long. It is safe for concurrent use.
type Inherited struct {
	// reading is a semaphore. It guards the other fields until isRead is set, which freezes them.
	reading           chan struct{}
	next, end         batch.Offset // the unread range
	pending, detached idSet
	isRead            atomic.Bool
}

type idSet struct {
	hashes map[uint64]bool
	hasAll bool
}

func (s *idSet) add(hash uint64) {
	switch {
	case s.hasAll:
	case len(s.hashes) == inheritedIDsMax:
		*s = idSet{hasAll: true}
	case s.hashes == nil:
		s.hashes = map[uint64]bool{hash: true}
	default:
		s.hashes[hash] = true
	}
}

func (s *idSet) hasAny(hashes []uint64) bool {
	return slices.ContainsFunc(hashes, func(hash uint64) bool { return s.hasAll || s.hashes[hash] })
}

func newInherited(from, end batch.Offset) *Inherited {
	return &Inherited{reading: make(chan struct{}, 1), next: from, end: end}
}

// End returns the staging offset at which the batches of the earlier leaders end.
func (i *Inherited) End() batch.Offset { return i.end }

// MayHavePending reports whether a record that a successor would replace may have one of the IDs.
// That holds for every ID until Read has succeeded.
func (i *Inherited) MayHavePending(hashes []uint64) bool {
	return !i.isRead.Load() || i.pending.hasAny(hashes)
}

// MayHaveDetached is like MayHavePending, for the detached records.
func (i *Inherited) MayHaveDetached(hashes []uint64) bool {
	return !i.isRead.Load() || i.detached.hasAny(hashes)
}

// Read collects the IDs, unless that is done. It returns only the error of ctx, after which the
// next call continues. If the log is unreadable, every ID counts, and the recovery says why.
func (i *Inherited) Read(ctx context.Context, stagingLog *log.Log) error {
	if i.isRead.Load() {
		return nil
	}
	select {
	case i.reading <- struct{}{}:
		defer func() { <-i.reading }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if i.isRead.Load() {
		return nil
	}
	err := stagingLog.Batches(max(i.next, stagingLog.Start()), i.end, func(b batch.Batch) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		i.next = b.BaseOffset()
		return staging.EachDueID(b, i.add)
	})
	if err != nil && errors.Is(err, ctx.Err()) {
		return err
	}
	if err != nil {
		i.pending, i.detached = idSet{hasAll: true}, idSet{hasAll: true}
	}
	i.isRead.Store(true)
	return nil
}

func (i *Inherited) add(hash uint64, isDetached bool) {
	if isDetached {
		i.detached.add(hash)
	} else {
		i.pending.add(hash)
	}
}
