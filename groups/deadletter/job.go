package deadletter

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file decides which schedule ID, deadline and overlap policy a job has while it waits, when
// it is dead and after a redrive. Headers carry them, but a producer may have copied those from
// another job, so they count only where the server has written them.

// HeaderPlain marks the dead letter and the redriven copy of a record that has only copied job
// headers. Kafka does not have it. Copy removes it, like all headers with its prefix.
const HeaderPlain = headerPrefix + "record.plain"

// Job is the record of a job, with the options that apply to it. The options alias the record.
type Job struct {
	batch.Record
	Options batch.JobOptions
	// Baseline is set by JobOf. See BaselineOf.
	Baseline entry.Position
	isPlain  bool // the record has job headers, and they do not apply
}

// OptionsOf returns the options of a record in a queue's topic. They are zero for a plain record.
func OptionsOf(b batch.Batch, r batch.Record) (o batch.JobOptions) {
	switch {
	case b.IsDelivery(): // A delivery replaces the producer's job headers.
		if o = batch.ReadJobOptions(r); !b.HasJobOptions() {
			o.Deadline, o.Overlap = 0, batch.OverlapAllow
		}
	case b.HasJobOptions():
		o = JobInLetter(r).Options // A redrive has kept the headers of the dead letter.
	}
	return o
}

// BaselineOf returns the position up to which all groups ignore the cutoffs of a record in a
// queue's topic. Only a redriven job has one. Whether those cutoffs are stored is an accident.
func BaselineOf(b batch.Batch, r batch.Record) (baseline entry.Position) {
	if b.IsDelivery() || !b.HasJobOptions() {
		return baseline
	}
	_ = r.EachHeader(func(name, value []byte) bool { // The headers of a stored record are valid.
		if string(name) == HeaderBaseline {
			baseline, _ = entry.ParsePosition(value) // Without one, all cutoffs apply.
		}
		return true
	})
	return baseline
}

// JobOf returns the job of a record in a queue's topic.
func JobOf(b batch.Batch, r batch.Record) Job {
	j := Job{Record: r, Options: OptionsOf(b, r), Baseline: BaselineOf(b, r)}
	j.isPlain = !j.HasOptions() && hasOptions(batch.ReadJobOptions(r))
	return j
}

// JobInLetter returns the job of a dead letter that includes its record. Version 0.5.0 and earlier
// ones have marked no plain record, so the headers of their dead letters always count.
func JobInLetter(r batch.Record) Job {
	j := Job{Record: r, Options: batch.ReadJobOptions(r)}
	if j.HasOptions() {
		_ = r.EachHeader(func(name, _ []byte) bool { // The headers of a stored record are valid.
			j.isPlain = string(name) == HeaderPlain
			return !j.isPlain
		})
	}
	if j.isPlain {
		j.Options = batch.JobOptions{}
	}
	return j
}

// HasOptions reports whether the job has a schedule ID, a deadline or an overlap policy.
func (j *Job) HasOptions() bool { return hasOptions(j.Options) }

func hasOptions(o batch.JobOptions) bool {
	return len(o.Name) > 0 || o.Deadline != 0 || o.Overlap != batch.OverlapAllow
}
