package timer

import (
	"errors"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file starts a daily cleaning pass that includes the last segment, so that finished records
// leave the disk however few they are. See "Erasing" in DESIGN.md.

const (
	eraseEveryMs = 24 * 3_600_000
	// The first check follows a start after one to two times eraseFirstMs. Consecutive partitions are
	// eraseApartMs apart.
	eraseFirstMs, eraseApartMs = 1_800_000, 7_001
)

// erasure is the state of the daily pass. Schedule.cleaning guards it.
type erasure struct {
	checkAt UnixMs // 0 before the first call of CheckErasure
	// found is the staging offset below which the last check has found something to erase, or 0. to
	// follows it one call later, and cleanedTo is how far a pass has come since then.
	found, to, cleanedTo Offset
}

// needsPass reports whether a pass would erase more. The segments below sealedTo can be rewritten,
// and the batches below cleanableTo removed.
func (e *erasure) needsPass(sealedTo, cleanableTo Offset) bool {
	return sealedTo >= e.to && e.cleanedTo < min(e.to, cleanableTo)
}

// CheckErasure looks once a day for users' data that the pending records do not need. If it finds
// any, it seals the last segment, and Clean starts a pass once a checkpoint covers that. The rules
// for calling Clean apply.
func (s *Schedule) CheckErasure(pace func(bytes int) error) error {
	s.cleaning.Lock()
	defer s.cleaning.Unlock()
	e, now := &s.cleaning.last.erasure, s.wall()
	if e.checkAt == 0 || e.checkAt > now+eraseEveryMs { // The clock may have been set back.
		e.checkAt = now + eraseFirstMs + UnixMs(s.partition)*eraseApartMs%eraseFirstMs
	}
	if now < e.checkAt || s.IsRecovering() {
		// The pass has waited for this call, because a follower that lacks a cleaned batch needs a
		// snapshot transfer.
		e.to = e.found
		return nil
	}
	e.checkAt = now + eraseFirstMs // for a retry
	to, err := s.findErasable(pace)
	if err == nil && to > 0 {
		err = s.sealStaging()
	}
	if err != nil {
		return err
	}
	*e = erasure{checkAt: now + eraseEveryMs, found: to}
	if to > 0 {
		s.needFloor() // The pass then knows which rows retention has passed.
	}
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

// findErasable returns the applied staging offset if a pass may erase anything below it, or else 0.
// It needs only the log and the index, so a restart neither loses an erasure nor repeats one.
func (s *Schedule) findErasable(pace func(bytes int) error) (Offset, error) {
	if err := s.Checkpoint(false); err != nil {
		return 0, err
	}
	s.step.Lock()
	applied := s.step.applied
	s.step.Unlock()
	if applied.Staging <= s.stagingLog.Start() {
		return 0, nil
	}
	journal, _ := s.journalState()
	archivesFrom, records := s.archivesFrom(&journal), int64(0)
	err := s.stagingLog.Headers(s.stagingLog.Start(), applied.Staging,
		func(h batch.Batch, _ int) (err error) {
			isErasable := false
			switch {
			case h.Count() == 0, staging.HasMarks(h):
			case h.Kind() == batch.KindStaged:
				records += int64(h.Count())
				isErasable = records > applied.Pending
			case staging.IsArchive(h):
				isErasable = h.MaxTimestamp() < archivesFrom
			case h.Kind() == batch.KindCommand:
				isErasable, err = s.namesIDs(h)
			default:
				isErasable = h.Kind() == batch.KindMessageIDs
			}
			if isErasable {
				return errErasable
			}
			return errors.Join(err, pace(batch.HeaderBytes))
		})
	if errors.Is(err, errErasable) {
		return applied.Staging, nil
	}
	return 0, err
}

// namesIDs reports whether the command batch with a header has an ID or a note.
func (s *Schedule) namesIDs(h batch.Batch) (bool, error) {
	b, err := s.readStaged(h)
	if err != nil {
		return false, err
	}
	commands, err := staging.ReadCommands(b)
	if err != nil {
		return false, err
	}
	annotations, err := staging.ReadAnnotations(b)
	hasID := slices.ContainsFunc(commands, func(c staging.Command) bool { return len(c.ID) > 0 })
	return hasID || len(annotations) > 0 || len(staging.HistoryOf(b)) > 0, err
}

// readStaged reads the batch of the staging log that has a header.
func (s *Schedule) readStaged(h batch.Batch) (batch.Batch, error) {
	return s.stagingLog.Read(nil, log.ReadRequest{
		From: h.BaseOffset(), Bound: h.LastOffset() + 1, MaxBytes: h.Length(), MinOne: true,
	})
}
