package timer

import (
	"math"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/history"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file keeps the journal of history in the index, and its archives in the staging log. A seal
// is the part of a settlement that states how far the archives are complete.

const (
	// historyBytesMax bounds the events of one partition. Beyond it, history covers a shorter period.
	historyBytesMax = 2 << 30
	// historySlackPart is the divisor of the history's age that gives how long expired events may stay
	// in the index.
	historySlackPart = 8
)

func (s *Schedule) isHistoryOn() bool { return s.o.HistoryMs() > 0 }

// historyFrom returns the time before which events have expired.
func (s *Schedule) historyFrom() UnixMs {
	if ms := s.o.HistoryMs(); ms > 0 {
		return s.wall() - UnixMs(ms)
	}
	return math.MaxInt64
}

// resetJournal discards the journal in memory.
func (s *Schedule) resetJournal() {
	s.step.journal = history.NewJournal(s.index.History(s.partition), s.isHistoryOn)
}

// loadJournal reads the journal of an index that has applied the logs up to a.
func (s *Schedule) loadJournal(a *index.Applied) error {
	applied := history.Ends{Staging: a.Staging, PartitionLog: a.PartitionLog}
	isNew, err := s.step.journal.Load(stampOf(a), applied, s.wall())
	s.step.isJournalNew = s.step.isJournalNew || isNew
	return err
}

// rewindJournal corrects a start of history that a wrong clock has put in the future. The caller
// has the step lock.
func (s *Schedule) rewindJournal() {
	st := &s.step
	if now := s.wall(); st.journal.IsAhead(now) && s.o.ClockTrusted() {
		st.journal.Rewind(now)
		st.isJournalNew = true
	}
}

func stampOf(a *index.Applied) history.Stamp {
	return history.Stamp{Staging: a.Staging, Pending: a.Pending}
}

// storeChange applies c to the index, together with the journal's new events. If a is not nil, the
// change completes the work up to a, and stores the point from which recovery resumes.
func (s *Schedule) storeChange(c *index.Change, a *index.Applied) error {
	st := &s.step
	if a != nil {
		c.Applied = new(st.deferred.resumePoint(*a))
		st.journal.Advance(stampOf(a), history.Ends{Staging: a.Staging, PartitionLog: a.PartitionLog})
	}
	if st.role != roleIdle { // An idle schedule may not have loaded its journal.
		s.rewindJournal()
		if err := st.journal.Flush(c); err != nil {
			return err
		}
	}
	if invariant.Enabled {
		s.checkRowsRise(c.Rows)
	}
	err := s.index.Apply(s.partition, c)
	if err == nil && len(c.Rows) > 0 && st.role == roleLeader {
		s.noteRows(c.Rows)
	}
	return err
}

// journalState returns a copy of the journal's state, and the progress of the index.
func (s *Schedule) journalState() (history.State, history.Ends) {
	s.step.Lock()
	defer s.step.Unlock()
	s.rewindJournal()
	a := &s.step.applied
	return s.step.journal.State, history.Ends{Staging: a.Staging, PartitionLog: a.PartitionLog}
}

// archiveHistory appends the events that are only in the index to the staging log, before a
// settlement allows their sources to be deleted. It returns the seal for that settlement. The seal
// is nil if history is off, or if the disk is full, because the deletion must then go ahead.
func (s *Schedule) archiveHistory(pace func(bytes int) error) (seal []byte, err error) {
	if !s.isHistoryOn() || !s.o.HasRoom() {
		return nil, nil
	}
	state, applied := s.journalState()
	now := s.wall()
	seal, err = state.WriteArchives(s.index.History(s.partition), applied, now, func(p []byte) error {
		if err := pace(len(p)); err != nil {
			return err
		}
		if s.o.AwaitSink != nil {
			s.o.AwaitSink()
		}
		if !s.o.HasRoom() { // The reserve is for the settlement.
			return log.ErrNoSpace
		}
		_, err := s.o.Sink.Command(staging.BuildArchive(now, p))
		return err
	})
	if log.IsTransient(err) {
		s.logger.Warn("cannot copy the history of schedule IDs to the staging log; a rebuild of the "+
			"index before the next attempt would shorten the history", zap.Error(err))
		return nil, nil
	}
	return seal, err
}

// noteSettlement passes the seal of a settlement to the journal during a catch-up. If retention has
// deleted deliveries that the journal lacks, only the archives before a seal can have them.
func (c *catchUpReplay) noteSettlement(b batch.Batch, settled *staging.Settlement) error {
	seal, err := c.applier.applyHistory(b)
	j := c.applier.journal
	deletedBelow := max(c.partitionLog.Start(), c.partitionLog.GapsBelow())
	have := max(j.Have().PartitionLog, c.loaded.PartitionLog)
	switch {
	case len(settled.Ranges) == 0 || min(settled.SettledTo, deletedBelow) <= have:
	case seal.Type == history.Seal:
		j.LoseBefore(seal.Since)
	default:
		j.LoseBefore(b.MaxTimestamp() + 1)
	}
	return err
}

// restoreHistory passes an archive or a settlement to the journal of a rebuild. settled is the zero
// value for an archive.
func (r *rebuilder) restoreHistory(b batch.Batch, settled *staging.Settlement) error {
	p, err := history.ReadPayload(staging.HistoryOf(b), b.BaseOffset())
	if err != nil {
		return err
	}
	r.wasCleaned = r.wasCleaned || settled.States.AsOf > 0
	if p.Type != 0 {
		r.restorer.Add(&p, b.BaseOffset(), b.MaxTimestamp())
		return r.applyIfFull()
	}
	deleted := history.Ends{Staging: settled.States.AsOf}
	if len(settled.Ranges) > 0 {
		deleted.PartitionLog = settled.SettledTo
	}
	r.restorer.AddUnsealed(deleted, b.MaxTimestamp())
	return nil
}

// archivesFrom returns the time from which cleaning keeps archives.
func (s *Schedule) archivesFrom(state *history.State) UnixMs {
	if s.isHistoryOn() && !s.o.ClockTrusted() {
		return math.MinInt64
	}
	return max(s.historyFrom(), state.Since)
}

// ExpireHistory deletes the events that exceed the history's age or size from the index. The
// partition calls it periodically, from one goroutine.
func (s *Schedule) ExpireHistory() error { return s.expireHistory(historyBytesMax) }

func (s *Schedule) expireHistory(maxBytes int64) error {
	if s.IsRecovering() || !s.o.ClockTrusted() {
		return nil
	}
	st := &s.step
	st.Lock()
	s.rewindJournal()
	journal, state, isNew := st.journal, st.journal.State, st.isJournalNew
	st.Unlock()
	cutoff := s.historyFrom()
	overdue := cutoff - UnixMs(s.o.HistoryMs()/historySlackPart)
	x, ok, err := state.PlanExpiry(s.index.History(s.partition), s.wall(), cutoff, overdue, maxBytes)
	if err != nil || !ok && !isNew {
		return err
	}
	var c index.Change
	st.Lock()
	if st.journal == journal && st.failed == nil && st.role != roleIdle && !st.follower.needsRecovery {
		st.isJournalNew = false
		if ok {
			journal.Expire(&c, x)
		}
		if err = s.storeChange(&c, nil); err != nil {
			err = s.failLocked(err)
		}
	}
	st.Unlock()
	if err != nil || !isNew {
		return err
	}
	// Until the start of a new history is durable, each crash makes it begin again.
	return s.index.Flush()
}
