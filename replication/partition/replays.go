package partition

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// This file keeps what a reset or a later share group needs in order to leave out the jobs that
// were cancelled or replaced. See "Resets and later groups" in timer/DESIGN.md.

// CompleteJobs notes that a share group has accepted the records from first to last. It returns
// true if the caller should call AppendNotes soon, which stores that.
func (p *Partition) CompleteJobs(first, last batch.Offset) bool {
	s := p.Schedule()
	if s == nil {
		return false
	}
	s.Complete(first, last)
	return true
}

// IsCompleted reports whether a replay should run the record at an offset although its ID has been
// cancelled or replaced.
func (p *Partition) IsCompleted(offset batch.Offset) (bool, error) {
	s := p.Schedule()
	if s == nil {
		return true, nil
	}
	isCompleted, err := s.IsCompleted(offset)
	if err != nil {
		err = p.ScheduleError(err)
	}
	return isCompleted, err
}

// SparesBelow returns a staging offset above the cutoffs of all acknowledged replacements, and at
// or below those of all that begin later. It is 0 if there is none to spare a job from.
func (p *Partition) SparesBelow() batch.Offset {
	if s := p.Schedule(); s == nil || !s.HasCutoffs() {
		return 0
	}
	return batch.Offset(p.hw[progress.Staging].Load())
}
