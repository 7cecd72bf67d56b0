package jobs

import (
	"bytes"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Filter selects jobs. The zero value selects all of them. The location is that of the job's
// original record, also for a dead letter.
type Filter struct {
	Topic     string
	Partition *int32
	Offset    *batch.Offset
	Content
	// DeadFrom and DeadTo bound the timestamp of a dead letter. DeadTo is exclusive.
	DeadFrom, DeadTo clock.UnixMs
}

// IsEmpty reports whether f selects all jobs.
func (f *Filter) IsEmpty() bool {
	return f.Topic == "" && f.Partition == nil && f.Offset == nil && f.Content.isEmpty() &&
		f.DeadFrom == 0 && f.DeadTo == 0
}

func (f *Filter) hasPartition(topic string, index int32) bool {
	return (f.Topic == "" || f.Topic == topic) && (f.Partition == nil || *f.Partition == index)
}

// hasLetter applies everything but hasRecord, for which the original record may have to be read.
func (f *Filter) hasLetter(l *letter) bool {
	return f.hasPartition(l.Topic, l.Partition) && (f.Offset == nil || *f.Offset == l.Offset) &&
		(f.DeadFrom == 0 || l.time >= f.DeadFrom) && (f.DeadTo == 0 || l.time < f.DeadTo) &&
		f.hasFailure(l.Reason)
}

// Content is the part of a Filter that a partition's leader applies.
type Content struct {
	Key        []byte `json:"Key"`
	ScheduleID []byte `json:"ScheduleID,omitempty"`
	Failure    string `json:"Failure,omitempty"` // a part of the reason, in any letter case
}

func (c *Content) isEmpty() bool { return !c.needsRecord() && c.Failure == "" }

func (c *Content) needsRecord() bool { return c.Key != nil || c.ScheduleID != nil }

func (c *Content) hasRecord(key, scheduleID []byte) bool {
	return (c.Key == nil || bytes.Equal(c.Key, key)) &&
		(c.ScheduleID == nil || bytes.Equal(c.ScheduleID, scheduleID))
}

func (c *Content) hasFailure(reason string) bool {
	return c.Failure == "" || strings.Contains(strings.ToLower(reason), strings.ToLower(c.Failure))
}

func (c *Content) hasJob(j *listedJob) bool {
	return c.hasRecord(j.Summary.Key, j.Summary.ScheduleID) && c.hasFailure(j.Job.Failure)
}
