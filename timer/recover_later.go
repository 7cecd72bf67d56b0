package timer

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
)

// This file moves a long catch-up from Open to the schedule's first step, so that the node serves
// meanwhile. The index has no write-ahead log, so it can be far behind after a crash.
// Until the catch-up ends, the schedule is said to be recovering. It then delivers nothing, and
// gives only answers that hold whatever the unread batches contain.

const (
	// openWorkMax is the default bound of the catch-up work, in records, that all schedules of a node
	// together do in Open.
	openWorkMax = 32_768
	// recoveringMax bounds the catch-ups that run at once, because each buffers a large change.
	recoveringMax = 4
	// guessesMax bounds the IDs that the recovering schedules of a node report as possibly pending to
	// other partitions. Each such answer costs two commands in the staging log, because the ID may
	// also be stored in quotes.
	guessesMax = 1 << 18
)

// Recoveries holds the limits that the recoveries of a node's schedules share. It is safe for
// concurrent use.
type Recoveries struct {
	workLeft, guessesLeft atomic.Int64
	running               chan struct{} // semaphore
	hasPostponed          atomic.Bool
}

// NewRecoveries returns the limits for one start of a node. workMax bounds the catch-up work of all
// calls of Open, in records; 0 means 32,768.
func NewRecoveries(workMax int64) *Recoveries {
	r := &Recoveries{running: make(chan struct{}, recoveringMax)}
	r.workLeft.Store(cmp.Or(workMax, openWorkMax))
	r.guessesLeft.Store(guessesMax)
	return r
}

// admit reports whether Open may do the given work. A nil r admits all work.
func (r *Recoveries) admit(work int64) bool { return r == nil || take(&r.workLeft, work) }

// renewGuesses gives a takeover the budget that a start has.
func (r *Recoveries) renewGuesses() {
	if r != nil {
		r.guessesLeft.Store(guessesMax)
	}
}

// take subtracts n from a budget, unless less than n is left.
func take(budget *atomic.Int64, n int64) bool {
	for left := budget.Load(); left >= n; left = budget.Load() {
		if budget.CompareAndSwap(left, left-n) {
			return true
		}
	}
	return false
}

// catchUpWork returns an upper bound of the records that a catch-up from found reads.
func catchUpWork(found index.Applied, to ends) int64 {
	unapplied := int64(to.staging - found.Staging)
	if found.Pending == 0 && unapplied == 0 {
		return 0 // No delivery can have an entry.
	}
	work := unapplied + int64(to.partitionLog-found.PartitionLog)
	return work + int64(max(found.Staging-found.DueNowFrom, 0)) +
		int64(max(found.Relocation.To-found.Relocation.From, 0))
}

// postponeRecovery leaves the catch-up to the first step, and publishes what holds until then.
// SettledTo and the applied staging offset stay at zero, so that nothing is deleted from either
// log.
func (s *Schedule) postponeRecovery(found index.Applied, to ends) {
	// Thousands of partitions may have a short catch-up each, so only the first of those is logged.
	isFirst := !s.o.Recoveries.hasPostponed.Swap(true)
	if work := catchUpWork(found, to); isFirst || work > openWorkMax {
		s.logger.Info("the schedule index catches up with the logs in the background; "+
			"the partition delivers no scheduled records until then", zap.Int64("records", work))
	}
	s.beginRecovery()
	s.step.recoverTo = to
	s.quotedIDs.Store(true) // An older version may have written the unread batches.
	s.nowDone.Store(int64(min(found.DueNowFrom, found.Staging)))
	s.stats.paused.Store(found.Paused)
	s.stats.pending.Store(found.Pending)
	s.stats.pendingBytes.Store(found.PendingBytes)
	s.stats.nextDue.Store(int64(found.Low.Due))
	s.progress.Lock()
	defer s.progress.Unlock()
	s.progress.pending, s.progress.low = found.Pending+int64(to.staging-found.Staging), entry.MinKey
}

func (s *Schedule) beginRecovery() { s.recovered.CompareAndSwap(nil, new(make(chan struct{}))) }

func (s *Schedule) endRecovery() { close(*s.recovered.Swap(nil)) }

// IsRecovering reports whether a catch-up that Open or Prepare has left to the steps is unfinished.
// Pending and IsPaused may then be out of date. Once false, it stays so during the leadership.
func (s *Schedule) IsRecovering() bool { return s.recovered.Load() != nil }

// isStarting reports whether the catch-up that Open has left to the first step is unfinished.
func (s *Schedule) isStarting() bool { return !s.o.Replicated && s.IsRecovering() }

// AwaitRecovery waits until IsRecovering is false. A Manual schedule runs the catch-up instead. The
// error is ErrClosed, the error that has failed the schedule, or ErrIndexBehind if ctx ends first.
func (s *Schedule) AwaitRecovery(ctx context.Context) error {
	if s.o.Manual && s.IsRecovering() {
		if _, err := s.Step(); err != nil {
			return err
		}
		if s.IsRecovering() {
			return ErrIndexBehind
		}
	}
	recovered := s.recovered.Load()
	if recovered == nil {
		return nil
	}
	select {
	case <-*recovered:
		return nil
	case <-s.failed:
		return s.step.failed
	case <-s.stop:
		return ErrClosed
	case <-ctx.Done():
		return ErrIndexBehind
	}
}

// MayGuess reports whether another partition may look up n IDs without AwaitRecovery. While the
// schedule is recovering, EachPendingID reports every ID, and the other partition sends commands
// for each. In a topic with many partitions, that would multiply the writes of a bulk load.
func (s *Schedule) MayGuess(n int) bool {
	return !s.IsRecovering() || take(&s.o.Recoveries.guessesLeft, int64(n))
}

// finishRecovery runs the catch-up that Open has postponed. The schedule is still recovering
// afterwards if it is closing, or if a transient error requires another attempt.
func (s *Schedule) finishRecovery() error {
	select {
	case s.o.Recoveries.running <- struct{}{}:
		defer func() { <-s.o.Recoveries.running }()
	case <-s.stop:
		return nil
	}
	s.step.Lock()
	defer s.step.Unlock()
	st := &s.step
	if st.failed != nil || !s.IsRecovering() || s.mustWait(s.wall()) {
		return st.failed
	}
	// A crash under load has usually interrupted a large compaction, which now begins again.
	resume := s.index.PauseCompactions()
	defer resume()
	began := s.o.Clock.Elapsed()
	switch err := s.recover(st.recoverTo); {
	case errors.Is(err, errClosing):
		return nil
	case log.IsTransient(err):
		backoff := st.backoff
		s.resetMemory() // The next attempt starts from the index, like one after a crash.
		st.backoff = backoff
		s.retryLater(s.wall(), err)
		st.wakeAt = st.retryAt
		return nil
	case err != nil:
		return s.failLocked(err)
	}
	st.retryAt, st.backoff = 0, 0
	s.endRecovery()
	s.o.OnNowDone(s.NowDone(), s.partitionLog.End())
	s.wakeLoop() // Batches may have been appended meanwhile.
	if took := s.o.Clock.Elapsed() - began; took >= time.Second {
		s.logger.Info("the schedule index has caught up with the logs; deliveries resume",
			zap.Int64("pending", st.applied.Pending), zap.Duration("took", took))
	}
	return nil
}

// errClosing ends a postponed catch-up early. It is never returned to callers.
var errClosing = errors.New("the schedule is closing")

// checkInterrupted ends a postponed catch-up at its next staged batch or delivery batch once Close
// is called. Close still waits for finishRelocation, findDueNow and a run of plain batches.
func (s *Schedule) checkInterrupted() error {
	if s.isStopping() && s.isStarting() {
		return errClosing
	}
	return nil
}
