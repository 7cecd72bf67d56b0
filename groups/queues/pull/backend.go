package pull

import (
	"context"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/run"
)

// Backend reaches the group coordinators and the partition leaders. The methods with a context
// return within seconds, and the others do not block.
type Backend interface {
	// Topics tells a group's coordinator which workers are active, and returns the group's topics in
	// sorted order. isFinal means that a retry would get the same error.
	Topics(
		ctx context.Context, group string, workers []WorkerID,
	) (topics []string, isFinal bool, err error)
	// HasPriorities reports whether a group prefers some of its topics.
	HasPriorities(group string) bool
	// IsIsolated reports whether this broker has lost contact with the metadata quorum.
	IsIsolated() bool
	// Leaders returns the partitions of the topics by leader, always in the same order.
	Leaders(topics []string) map[int32][]share.Partition
	// Locate returns a partition's topic and leader. The topic is empty if there is no such partition.
	Locate(p share.Partition) (topic string, leader int32)
	Lease(ctx context.Context, leader int32, group string, q *LeaseRequest) (Leased, error)
	Settle(ctx context.Context, leader int32, group string, all []Settlement) (Settled, error)
}

// WorkerID tells workers apart, only to count them.
type WorkerID uint32

// LeaseRequest is a dispatch.LeaseRequest for a leader, which may be another broker.
type LeaseRequest struct {
	Principal  string            `json:"Principal"`
	Partitions []share.Partition `json:"Partitions"`
	Records    int               `json:"Records"`
	Bytes      int               `json:"Bytes,omitempty"` // limits all jobs but the last
	Wait       time.Duration     `json:"Wait"`
	Peeks      bool              `json:"Peeks"`
	Stays      time.Duration     `json:"Stays,omitempty"`
	Polls      int               `json:"Polls,omitempty"`
}

// Leased is the result of a LeaseRequest.
type Leased struct {
	Jobs    []Job         `json:"Jobs"`
	Lock    time.Duration `json:"Lock"`
	HasSome bool          `json:"HasSome"`
	// IsOnePerPoll means that no poll may get two of the jobs.
	IsOnePerPoll bool `json:"IsOnePerPoll,omitempty"`
	// TimeLimit is how long an attempt may take, or 0.
	TimeLimit time.Duration `json:"TimeLimit,omitempty"`
}

// Job is one attempt of a job, with its record.
type Job struct {
	Receipt    Receipt        `json:"Receipt"`
	Topic      string         `json:"Topic"`
	Attempt    int16          `json:"Attempt"`
	Timestamp  clock.UnixMs   `json:"Timestamp"`
	Deadline   clock.UnixMs   `json:"Deadline,omitempty"`
	ScheduleID []byte         `json:"ScheduleID"`
	Key        []byte         `json:"Key"`
	Value      []byte         `json:"Value"`
	Headers    []batch.Header `json:"Headers,omitempty"`
	// IsSuspect means that the job may have crashed its workers.
	IsSuspect bool `json:"IsSuspect,omitempty"`
	// Run is set in a workflow queue, with all its values.
	Run *run.Run `json:"Run,omitempty"`
}

// Bytes returns the size of the job's key, value, headers and run.
func (j *Job) Bytes() int {
	bytes := len(j.Key) + len(j.Value)
	if j.Run != nil {
		bytes += int(j.Run.Size())
	}
	for _, h := range j.Headers {
		bytes += len(h.Key) + len(h.Value)
	}
	return bytes
}

func bytesOf(jobs []Job) (bytes int) {
	for i := range jobs {
		bytes += jobs[i].Bytes()
	}
	return bytes
}

// Settlement accepts, releases, rejects or renews the attempt that a receipt names.
type Settlement struct {
	Receipt Receipt         `json:"Receipt"`
	Type    ledger.AckType  `json:"Type"`
	Failure *ledger.Failure `json:"Failure,omitempty"`
}

// PutBack returns the settlements that make jobs ready again without using an attempt.
func PutBack(jobs []Job) []Settlement {
	all, putOff := make([]Settlement, len(jobs)), &ledger.Failure{IsPutOff: true}
	for i := range jobs {
		all[i] = Settlement{jobs[i].Receipt, ledger.Release, putOff}
	}
	return all
}

// Settled has a result for each settlement. A Backend leaves a result empty if the outcome is
// unknown, so that the settlement has to be sent again.
type Settled struct {
	Results []dispatch.Settled `json:"Results"`
	Lock    time.Duration      `json:"Lock"` // the duration of the renewed locks
}
