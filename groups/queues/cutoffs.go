package queues

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file reads and pins the cutoffs of a partition, which make cancelled and replaced jobs void.

// indexRetry is the pause after a partition's index was not ready.
const indexRetry = 50 * time.Millisecond

func (l *leaderLog) HasCutoffs() bool {
	s := l.p.Schedule()
	return s != nil && s.HasCutoffs()
}

func (l *leaderLog) Cutoffs(id []byte) (entry.Cutoffs, error) {
	c, err := l.p.Cutoffs(id)
	return c, l.retryIfBehind(err)
}

// retryIfBehind makes the dispatcher wait for an index that is not ready.
func (l *leaderLog) retryIfBehind(err error) error {
	if !errors.Is(err, timer.ErrIndexBehind) {
		return err
	}
	notify := func(wake func()) func() bool {
		return l.n.o.Replicas.Clock().AfterFunc(indexRetry, wake).Stop
	}
	return &dispatch.RemoteError{Cause: err, IsIndex: true, LocalStart: math.MaxInt64, Notify: notify}
}

func (l *leaderLog) HasForgotten(from batch.Offset) bool {
	s := l.p.Schedule()
	if s == nil {
		return false
	}
	hasForgotten, err := s.HasForgotten(from)
	return hasForgotten || err != nil
}

func (l *leaderLog) Recall(offset batch.Offset) error {
	s := l.p.Schedule()
	if s == nil {
		return nil
	}
	switch hasForgotten, err := s.HasForgotten(offset); {
	case err != nil && !errors.Is(err, timer.ErrIndexBehind):
		return l.p.ScheduleError(err)
	case hasForgotten:
		l.p.WantRecall(offset)
	case err == nil:
		return nil
	}
	return l.retryIfBehind(timer.ErrIndexBehind)
}

func (l *leaderLog) Complete(first, last batch.Offset) bool { return l.p.CompleteJobs(first, last) }

func (l *leaderLog) IsCompleted(offset batch.Offset) (bool, error) {
	return l.p.IsCompleted(offset)
}

func (l *leaderLog) Confirm() dispatch.Confirmation {
	if c := l.p.InEpoch(l.epoch).BeginConfirm(); c != nil {
		return c
	}
	return nil
}

func (l *leaderLog) Claimed(from batch.Offset) {
	if s := l.p.Schedule(); s != nil {
		s.LowerFloor(max(from, l.Start()))
	}
}

func (l *leaderLog) Pin(ctx context.Context, ids []string) error {
	_, err := l.p.PinJobs(ctx, ids)
	return err
}

func (l *leaderLog) TidyAgain(ids []string) { l.p.Schedule().RepeatRisen(ids) }

// expectRedriven keeps redriven jobs within the reach of cancellations, even after their pins end.
func expectRedriven(p *partition.Partition, b batch.Batch) {
	var hashes []uint64
	_ = dispatch.EachRecord(b, func(_ batch.Offset, r batch.Record) { // The partition has checked b.
		if id := deadletter.OptionsOf(b, r).Name; len(id) > 0 {
			hashes = append(hashes, staging.HashID(id))
		}
	})
	if s := p.Schedule(); s != nil && len(hashes) > 0 {
		s.ExpectJobs(hashes...)
	}
}

// NamedJob identifies a job for AskVoid.
type NamedJob struct {
	ID       []byte         `json:"ID"`
	Position entry.Position `json:"Position"`
}

// VoidQuery asks which dead jobs of a partition have been cancelled or replaced.
type VoidQuery struct {
	Partition share.Partition `json:"Partition"`
	Jobs      []NamedJob      `json:"Jobs"`
	// Pins lets later cancellations reach the jobs, even if an older version wrote their dead letters.
	Pins bool `json:"Pins"`
	// KeepsPins limits Pins to the IDs that have no pin.
	KeepsPins bool `json:"KeepsPins,omitempty"`
}

// VoidJobs is the response to a VoidQuery.
type VoidJobs struct {
	IsVoid []bool `json:"IsVoid"` // for each job
	// Next follows the positions of all records that the partition has accepted. It needs Pins.
	Next entry.Position `json:"Next"`
}

var voidCall = Call[VoidQuery, VoidJobs]{Name: "void jobs of share group"}

// AskVoid sends a query to the partition's leader.
func (n *Node) AskVoid(ctx context.Context, group string, q *VoidQuery) (VoidJobs, error) {
	found, err := voidCall.At(ctx, n, n.LeaderOf(q.Partition), group, q)
	if err == nil && len(found.IsVoid) != len(q.Jobs) {
		err = fmt.Errorf("the leader has judged %d of %d dead jobs", len(found.IsVoid), len(q.Jobs))
	}
	return found, err
}

// idsToPin returns the IDs that the query pins in a schedule, which may be nil.
func (q *VoidQuery) idsToPin(s *timer.Schedule) (ids []string) {
	for i := range q.Jobs {
		id, isPinned := string(q.Jobs[i].ID), false
		if q.KeepsPins && s != nil {
			isPinned, _ = s.IsPinned(id) // A second pin does no harm.
		}
		if !isPinned {
			ids = append(ids, id)
		}
	}
	return ids
}

// pin returns VoidJobs.Next.
func (q *VoidQuery) pin(ctx context.Context, p *partition.Partition) (entry.Position, error) {
	ids := q.idsToPin(p.Schedule())
	release, err := p.LockUnpinned(ctx, ids)
	if err != nil {
		return entry.Position{}, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	defer release()
	return p.PinJobs(ctx, ids)
}

func (n *Node) handleVoid(
	ctx context.Context, group string, q *VoidQuery,
) (found VoidJobs, _ error) {
	p, err := n.Leading(q.Partition)
	if err == nil && q.Pins {
		found.Next, err = q.pin(ctx, p)
	}
	for i := 0; i < len(q.Jobs) && err == nil; i++ {
		var c entry.Cutoffs
		c, err = p.Cutoffs(q.Jobs[i].ID)
		found.IsVoid = append(found.IsVoid, c.Voids(q.Jobs[i].Position, n.config(group).Queue.IsUnique))
	}
	if errors.Is(err, timer.ErrIndexBehind) || errors.Is(err, timer.ErrNotLeader) {
		err = fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return found, err
}
