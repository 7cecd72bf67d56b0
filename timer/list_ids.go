package timer

import (
	"errors"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file lists every schedule ID for which a lookup could find something in the partition. See
// "The directory" in replication/cluster/DESIGN.md.

// idsPerPage is the number of IDs that a listing reads from the index at once.
const idsPerPage = 4096

// ErrUnlistable means that the leader does not know yet which IDs may have a record or a job.
var ErrUnlistable = errors.New("the schedule cannot list its IDs yet")

// CanListIDs reports whether ListIDs would begin. If not, it asks for what is missing.
func (s *Schedule) CanListIDs(logStart Offset) bool {
	_, _, err := s.jobsToList(logStart)
	return err == nil
}

// jobsToList returns the partition's mark, and the offset from which a listing must have the jobs,
// or NoFloor. logStart includes remote storage.
func (s *Schedule) jobsToList(logStart Offset) (mark staging.Mark, from Offset, _ error) {
	if s.IsRecovering() {
		return mark, 0, ErrUnlistable
	}
	if !s.o.HasQueues() {
		return mark, NoFloor, nil
	}
	floor, isKnown := s.jobFloor.KnownFloor()
	row, err := s.index.Row(s.partition, staging.MarkRow)
	if err != nil {
		return mark, 0, err
	}
	from = max(min(floor, row.KeptTo), logStart)
	// The range of a blind leader may be too large to read, and remote storage is not worth the cost.
	if !isKnown || from < s.partitionLog.Start() {
		s.needFloor()
		s.wakeForJobIDs()
		return mark, 0, ErrUnlistable
	}
	return staging.Mark{Before: row.KeptFor, End: row.KeptTo}, from, nil
}

// ListIDs calls add at least once with each ID of a pending or ended record, of a job from the
// returned mark on, of a pin, and of a staged record from the offset unfinished on. It may miss the
// records that are appended meanwhile.
func (s *Schedule) ListIDs(
	logStart, unfinished Offset, add func(id []byte) error,
) (staging.Mark, error) {
	mark, jobsFrom, err := s.jobsToList(logStart)
	if err != nil {
		return mark, err
	}
	unquoted := func(id []byte) error { return add(batch.WithoutQuotes(id)) }
	// An ID moves from the staging log to the index, from there to the partition log, and then to a
	// pin. Reading them in that order misses none that is on its way.
	applied := s.Applied()
	from := max(min(unfinished, applied.Staging, applied.DueNowFrom), s.stagingLog.Start())
	if err := eachIDFrom(s.stagingLog, from, eachStagedID, unquoted); err != nil {
		return mark, err
	}
	if err := s.eachIndexedID(unquoted); err != nil || !s.o.HasQueues() {
		return mark, err
	}
	if err := eachIDFrom(s.partitionLog, jobsFrom, eachJobID, unquoted); err != nil {
		return mark, err
	}
	return mark, s.eachRowPage(func(page []index.Row) (err error) {
		for i := 0; i < len(page) && err == nil; i++ {
			if page[i].PinnedAt != 0 {
				err = unquoted([]byte(page[i].ID))
			}
		}
		return err
	})
}

// eachIDFrom calls add with the IDs that each finds in a log from an offset on. It fails if that
// offset is not on the local disk.
func eachIDFrom(
	l *log.Log, from Offset, each func(batch.Batch, func(id []byte)) error, add func([]byte) error,
) error {
	to := l.End()
	if from >= to {
		return nil
	}
	return l.BatchesInBackground(from, to, func(b batch.Batch) (failed error) {
		err := each(b, func(id []byte) {
			if failed == nil && len(id) > 0 {
				failed = add(id)
			}
		})
		return errors.Join(err, failed)
	})
}

// eachStagedID visits the IDs that the records of a batch use or cancel, also in a transaction.
func eachStagedID(b batch.Batch, visit func(id []byte)) error {
	if b.Kind() != batch.KindStaged && b.Kind() != batch.KindTransaction || b.IsControl() {
		return nil
	}
	for w := staging.Walk(b); ; {
		_, d, ok, err := w.Next()
		if err != nil || !ok {
			return err
		}
		options, err := d.Options()
		if err != nil {
			return err
		}
		visit(options.JobName())
		visit(options.Cancel)
	}
}

func (s *Schedule) eachIndexedID(add func(id []byte) error) error {
	var ids []string
	for from := ""; ; from = ids[len(ids)-1] + "\x00" {
		ids = ids[:0]
		err := s.index.ScanIDs(s.partition, "", from, func(m index.IDMapping) bool {
			ids = append(ids, m.ID)
			return len(ids) < idsPerPage
		})
		for i := 0; i < len(ids) && err == nil; i++ {
			err = add([]byte(ids[i]))
		}
		if err != nil || len(ids) < idsPerPage {
			return err
		}
	}
}
