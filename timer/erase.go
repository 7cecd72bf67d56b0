package timer

import (
	"errors"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file starts a daily cleaning pass that includes the last segment, so that finished records
// leave the disk however few they are. See "Erasing" in DESIGN.md.

const (
	// The pass follows its check by eraseWaitMs, because a follower that lacks a cleaned batch must
	// fetch the whole log. Together they take a day.
	eraseEveryMs, eraseWaitMs = 23 * 3_600_000, 3_600_000
	// The first check follows a start after one to two times eraseFirstMs. Consecutive partitions are
	// eraseApartMs apart.
	eraseFirstMs, eraseApartMs = 1_800_000, 7_001
	// floorAheadMs is how long before a check the floor is queried, which decides about the rows.
	floorAheadMs = 120_000
)

// erasure is the state of the daily pass. Schedule.cleaning guards it.
type erasure struct {
	checkAt UnixMs // 0 before the first call of CheckErasure
	passAt  UnixMs
	// The staging offsets [from, to) may have something to erase. A pass raises from.
	from, to Offset
}

// needsPass reports whether a pass would erase more. The segments below sealedTo can be rewritten,
// and the batches below cleanableTo removed.
func (e *erasure) needsPass(now UnixMs, sealedTo, cleanableTo Offset) bool {
	return now >= e.passAt && sealedTo >= e.to && e.from < min(e.to, cleanableTo)
}

// CheckErasure looks once a day for users' data that a pass would remove. If it finds any, it seals
// the last segment, and Clean starts a pass an hour later. The rules for calling Clean apply.
func (s *Schedule) CheckErasure(r CleanRequest) error {
	s.cleaning.Lock()
	defer s.cleaning.Unlock()
	e, now := &s.cleaning.last.erasure, s.wall()
	if e.checkAt == 0 || e.checkAt > now+eraseEveryMs { // The clock may have been set back.
		e.checkAt = now + eraseFirstMs + UnixMs(s.partition)*eraseApartMs%eraseFirstMs
	}
	if now >= e.checkAt || s.o.Resources.IsDiskShort() {
		s.copies.EmptySparse() // No sort has replaced them, or none will.
	}
	if now < e.checkAt-floorAheadMs || s.IsRecovering() {
		return nil
	}
	s.needFloor()
	if now < e.checkAt {
		return nil
	}
	e.checkAt = now + eraseFirstMs // for a retry
	r.Append = nil
	c := cleaner{storage: s.storage, s: s, r: &r}
	if isReady, err := c.rehearse(); !isReady {
		return err
	}
	from, err := c.findErasable()
	if err == nil && from < c.to {
		err = s.sealStaging()
	}
	if err != nil {
		return err
	}
	// The copies may have records that an earlier pass has removed from the log.
	s.copies.Trim(from, c.keep.Pending, true)
	s.wakeLoop()
	*e = erasure{checkAt: now + eraseEveryMs, passAt: s.wall() + eraseWaitMs, from: from, to: c.to}
	return nil
}

func (s *Schedule) sealStaging() error {
	if err := s.stagingLog.Roll(); err != nil {
		return err
	}
	// In an idle log, no checkpoint would move the recovery point out of the sealed segment.
	return s.stagingLog.CheckpointTo(s.stagingLog.RecoveryPoint())
}

var errErasable = errors.New("the staging log has data to erase")

// rehearse finds out what a pass over all applied batches would keep.
func (c *cleaner) rehearse() (isReady bool, _ error) {
	snapshot, err := c.begin()
	defer c.end()
	if snapshot == nil || err != nil {
		return false, err
	}
	c.to = c.asOf.Staging
	c.loadRetained()
	if err = errors.Join(c.scanPending(snapshot), snapshot.Close()); err == nil {
		err = c.loadExpiries()
	}
	return err == nil, err
}

// findErasable returns the first staging offset that may have something to erase, or c.to. It needs
// only the log and the index, so a restart neither loses an erasure nor repeats one.
func (c *cleaner) findErasable() (from Offset, err error) {
	if from = c.stagingLog.Start(); from >= c.to {
		return c.to, nil
	}
	c.s.step.Lock()
	isLeader := c.s.step.role == roleLeader
	c.s.step.Unlock()
	if isLeader {
		err = c.checkRows()
	}
	if err == nil {
		err = c.stagingLog.Headers(from, c.to, func(h batch.Batch, _ int) error {
			from = h.BaseOffset()
			isErasable, err := c.isErasable(h, isLeader)
			if isErasable && err == nil {
				return errErasable
			}
			return errors.Join(err, c.pace(batch.HeaderBytes))
		})
	}
	if errors.Is(err, errErasable) {
		return from, nil
	}
	return c.to, err
}

// checkRows returns errErasable if a pass would drop the row of an ID, or note when it can.
func (c *cleaner) checkRows() error {
	needs := c.s.rowNeeds()
	return c.s.eachRowPage(func(page []index.Row) error {
		for _, r := range page {
			keptFor := r.KeptFor
			isNeeded := needs.has(&r)
			needs.bound(&r)
			if r.Completed == nil && (!isNeeded || r.KeptFor != keptFor) {
				return errErasable
			}
		}
		return c.pace(len(page) * rowBytesUsual)
	})
}

// isErasable reports whether a pass would remove users' data from the batch with a header.
func (c *cleaner) isErasable(h batch.Batch, isLeader bool) (bool, error) {
	switch {
	case h.Count() == 0, staging.HasMarks(h):
		return false, nil
	case staging.IsArchive(h):
		return h.MaxTimestamp() < c.keep.ArchivesFrom, nil
	case h.Kind() == batch.KindMessageIDs:
		return h.MaxTimestamp() <= c.keep.IDsAfter, nil
	case h.Kind() == batch.KindStaged:
		if c.pendingIn(log.SealedSegment{Base: h.BaseOffset(), End: h.LastOffset() + 1}) ==
			uint64(h.Count()) {
			return false, nil
		}
	case h.Kind() != batch.KindCommand:
		return false, nil
	}
	b, err := c.s.readStaged(h)
	if err = errors.Join(err, c.pace(len(b))); err != nil {
		return false, err
	}
	if h.Kind() == batch.KindCommand {
		return c.hasNeedlessIDs(b, isLeader)
	}
	_, left, err := c.keep.Append(nil, b, compaction.Nothing) // The other records may be stubs.
	return left.Changed, err
}

// hasNeedlessIDs reports whether a command batch has a note, or an ID that a pass may not keep.
func (c *cleaner) hasNeedlessIDs(b batch.Batch, isLeader bool) (bool, error) {
	commands, err := staging.ReadCommands(b)
	if err != nil {
		return false, err
	}
	hasID := slices.ContainsFunc(commands, func(m staging.Command) bool {
		if m.Op.ChangesRow() {
			// A follower cannot tell, but it has no pass before its leader has had one.
			return !isLeader
		}
		isPending := !m.Op.IsPropagated() && c.keep.Pending.Contains(uint64(m.Key.Offset))
		return len(m.ID) > 0 && !isPending
	})
	isNeedless := hasID || len(staging.HistoryOf(b)) > 0
	annotations, err := staging.ReadAnnotations(b)
	for i := 0; i < len(annotations) && !isNeedless && err == nil; i++ {
		isNeedless, err = c.isOutdated(&annotations[i])
	}
	return isNeedless, err
}

// isOutdated reports whether an annotation is about a record that is neither pending nor
// remembered.
func (c *cleaner) isOutdated(a *staging.Annotation) (bool, error) {
	m, _, err := c.index.FindID(c.s.partition, a.ID)
	if err != nil || m.Deleted || m.Ended != a.Memory {
		return true, err
	}
	if m.Ended == "" {
		return false, nil
	}
	ended, err := c.s.unexpired(m.Ended)
	return ended == nil, err
}

// readStaged reads the batch of the staging log that has a header.
func (s *Schedule) readStaged(h batch.Batch) (batch.Batch, error) {
	return s.stagingLog.Read(nil, log.ReadRequest{
		From: h.BaseOffset(), Bound: h.LastOffset() + 1, MaxBytes: h.Length(), MinOne: true,
	})
}
