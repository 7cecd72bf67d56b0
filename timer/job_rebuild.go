package timer

import (
	"errors"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/idfilter"
	"github.com/chronosdb/chronosdb/timer/jobfloor"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file reads from the logs the IDs of the jobs that a leader does not remember, as after its
// start or a reset. Until it has them, every ID counts as a job. See "Jobs" in DESIGN.md.

// jobBatchBytesMax limits the decompressed size of a batch that a rebuild reads.
const jobBatchBytesMax = 256 << 20

// errUnwanted ends a rebuild whose schedule closes, or whose result the tracker would ignore.
var errUnwanted = errors.New("the IDs of the jobs are no longer wanted")

// jobReader is the state of one rebuild.
type jobReader struct {
	s       *Schedule
	rebuild jobfloor.Rebuild
	// The staging log has the undelivered due-now records between these offsets.
	stagedFrom, stagedTo Offset
	hashes               []uint64 // of one batch
}

// planJobIDs returns the job that rebuilds the filters of job IDs, or nil. The caller has the step
// lock, so no delivery is between its note and its append.
func (s *Schedule) planJobIDs() func() {
	isLeading := s.step.failed == nil && s.step.role == roleLeader
	if !isLeading || !s.jobFloor.WantsRebuild() || !s.o.HasQueues() {
		return nil
	}
	rebuild, ok := s.jobFloor.BeginRebuild()
	if !ok {
		return nil
	}
	r := &jobReader{
		s: s, rebuild: rebuild, stagedFrom: s.uncommittedDueNowFrom(), stagedTo: s.stagingLog.End(),
	}
	return func() { s.inTurn(s.o.Resources.jobReads, r.run) }
}

// uncommittedDueNowFrom returns a staging offset below which every due-now record has a committed
// delivery, or has ended. The caller has the step lock.
func (s *Schedule) uncommittedDueNowFrom() Offset {
	return s.step.dueNowUncommitted.Low(s.step.applied.Staging)
}

// wakeForJobIDs makes the loop start a rebuild, if one is wanted.
func (s *Schedule) wakeForJobIDs() {
	if s.jobFloor.WantsRebuild() {
		s.wakeLoop()
	}
}

func (r *jobReader) run() {
	s := r.s
	err := r.scan(s.partitionLog, r.rebuild.From, r.rebuild.To, r.addDelivered)
	if err == nil {
		err = r.scan(s.stagingLog, max(r.stagedFrom, s.stagingLog.Start()), r.stagedTo, r.addStaged)
	}
	// An offset is out of range if the disk no longer has it. Remote storage is not worth the cost.
	isExpected := errors.Is(err, errUnwanted) || errors.Is(err, log.ErrOffsetOutOfRange)
	if err != nil && !isExpected && s.jobFloor.AddRebuilt(r.rebuild, nil) {
		s.logger.Warn("cannot read the schedule IDs of the unfinished jobs, so cancellations and "+
			"replacements cost more; will retry", zap.Error(err))
	}
	s.jobFloor.FinishRebuild(r.rebuild, err == nil)
	s.wakeForJobIDs() // A reset may have lowered the floor meanwhile.
}

// scan gives the tracker the hashes that add finds in a range of a log.
func (r *jobReader) scan(l *log.Log, from, to Offset, add func(batch.Batch) error) error {
	if from >= to {
		return nil
	}
	return l.BatchesInBackground(from, to, func(b batch.Batch) error {
		r.hashes = r.hashes[:0]
		if err := add(b); err != nil {
			return err
		}
		if isWanted := r.s.jobFloor.AddRebuilt(r.rebuild, r.hashes); !isWanted || r.s.isStopping() {
			return errUnwanted
		}
		return nil
	})
}

func (r *jobReader) addDelivered(b batch.Batch) error { return eachJobID(b, r.add) }

// eachJobID visits the IDs of deliveries and of redriven jobs, which may be empty. Older releases
// do not mark the deliveries that have IDs, so it decodes them all.
func eachJobID(b batch.Batch, visit func(id []byte)) error {
	if !b.IsDelivery() && !b.HasJobOptions() || b.Count() == 0 {
		return nil
	}
	var reader batch.Reader
	err := reader.Reset(b, jobBatchBytesMax)
	defer reader.Close()
	for ok := err == nil; ok; {
		var record batch.Record
		if record, ok, err = reader.Next(); ok {
			visit(batch.ReadJobOptions(record).Name)
		}
	}
	return err
}

// addStaged adds the IDs of due-now records. No lookup finds an extra run among them, and a pause
// can hold it for any time.
func (r *jobReader) addStaged(b batch.Batch) error {
	if b.Kind() != batch.KindStaged {
		return nil
	}
	for w := staging.Walk(b); ; {
		e, d, ok, err := w.Next()
		if err != nil || !ok {
			return err
		}
		if !e.Flags.Has(entry.DueNow) || !e.Flags.Has(entry.HasOptions) {
			continue
		}
		options, err := d.Options()
		if err != nil {
			return err
		}
		r.add(options.JobName())
	}
}

func (r *jobReader) add(id []byte) {
	if len(id) > 0 {
		r.hashes = append(r.hashes, idfilter.HashBytes(id))
	}
}
