package idoracle

import (
	"strings"
	"time"
)

// Time orders the events of all clients. It is positive, and 0 means that the event did not happen.
type Time = time.Duration

// Kind is what an operation does.
type Kind string

// These are the kinds of operations.
const (
	Put    Kind = "put"
	Cancel Kind = "cancel"
	// CancelPrefix is a bulk command. Unless it is acknowledged, it may have stopped halfway.
	CancelPrefix Kind = "cancel prefix"
)

// Overlap is the overlap policy of a recurring record. The zero value allows overlaps.
type Overlap string

// These are the overlap policies.
const (
	Wait Overlap = "wait"
	Skip Overlap = "skip"
)

// Rule is the recurrence of a record. The zero value is that of a single record.
type Rule struct {
	// Timetable names the interval or the cron expression, and Every is the time between two runs.
	Timetable string
	Every     time.Duration
	// First is the time that the record names for its first run, or 0.
	First Time
	// The record ends after Count runs, or at Until. It has one of the two.
	Count int
	Until Time
}

// Op is an operation on a schedule ID, including all its retries.
type Op struct {
	Kind Kind
	ID   string // or the prefix
	// Value is unique among all puts. It can be in a trace header, which is no part of the content.
	Value string
	// Content is the same for two puts with the same key, value and options, or else empty.
	Content string
	Key     string
	// Digest is a checksum of the key and the whole value.
	Digest  uint32
	Rule    Rule
	Overlap Overlap
	// Delay is that of a recurring record.
	Delay time.Duration
	// IsPlain is set for a record without schedule headers. It is immediate, and its ID, which no
	// other operation has, only names it in reports.
	IsPlain bool
	// IsImmediate is set for a single record without a delay.
	IsImmediate bool
	// PendingUntil is a time before which the record is certainly not due.
	PendingUntil Time
	// Deadline is the expiry of a single record.
	Deadline Time
	// MessageID is empty, or is shared only with operations on the same ID.
	MessageID string
	// In a transaction, Invoked and Acked are the times of the commit, and Sent is earlier.
	Sent, Invoked, Acked Time
	// IsAborted is set if the operation was never sent, or its transaction was never committed.
	IsAborted bool
	// Stream names the sequence of one producer in one partition, or is empty. The acknowledgement
	// of an operation implies those of the stream's earlier operations.
	Stream string
	// Transaction names the transaction, or is empty.
	Transaction string
	// Door describes the client, for reports.
	Door string
}

// Run identifies one delivery of a record. A redriven copy is the same run.
type Run struct {
	Value     string
	Partition int32
	Position  string
}

// Job is a record of the topic, as a plain consumer has read it at the end.
type Job struct {
	Run
	Offset  int64
	ID, Key string
	Digest  uint32
	// Epoch is that of the leader that has appended the record.
	Epoch int32
	// Due and Appended are by a broker's clock, and may be 0 if they are unknown.
	Due, Appended Time
	// IsExtra is set for a run that a client has triggered.
	IsExtra bool
	// RedrivenFor is the queue of a redriven copy, and is empty for a delivery.
	RedrivenFor string
}

// DeadLetter is a record of a dead-letter topic. Partition and Offset are those of its job.
type DeadLetter struct {
	Partition int32
	Offset    int64
	Digest    uint32
}

// Verdict is a worker's response to a job.
type Verdict string

// These are the verdicts. A rejected job is dead at once. Only a Kafka client discards a job, by
// rejecting it in a group that is no queue.
const (
	Succeeds    Verdict = "succeeds"
	Fails       Verdict = "fails"
	IsRejected  Verdict = "is rejected"
	IsDiscarded Verdict = "is discarded"
)

// Attempt is a job that a worker has received.
type Attempt struct {
	Run
	Offset int64
	Group  string
	// Began and Ended are the times of the fetch.
	Began, Ended Time
	// The worker sent its Verdict after Reported, and had the server's confirmation by Confirmed.
	Verdict             Verdict
	Reported, Confirmed Time
	// Door describes the worker, for reports.
	Door string
}

// Span is a period of the history.
type Span struct{ From, To Time }

// Fetch is a request for jobs, with or without a result. Its span has the times at which a leader
// may have locked jobs for it.
type Fetch struct {
	Span
	Group string
	// IsExact is set if a leader that was steady has locked only the jobs of the worker's attempts.
	// That is unknown if the response was lost. An HTTP poll also locks jobs that it puts back.
	IsExact bool
}

// Note is an event that appears in reports, but is not checked.
type Note struct {
	ID, Text string
	At       Time
}

// Group is one pass of a queue through the topic. It begins with the queue's creation, or with a
// reset to the earliest offsets.
type Group struct {
	// Queue is the name of the share group. Name is the same, except after a reset.
	Name, Queue         string
	IsUnique, IsOrdered bool
	// Backoff is the least time between a failure and the next attempt.
	Backoff time.Duration
	// Invoked and Acked are the times of the creation or the reset, or 0 if that preceded the load.
	Invoked, Acked Time
	// IsAbandoned is set if a reset has ended the pass.
	IsAbandoned bool
}

// History is what the clients of one topic have seen, up to the end of all jobs.
type History struct {
	// HasPauses is set if the topic's deliveries were paused at times.
	HasPauses bool
	// Lock is the lock duration of all groups.
	Lock time.Duration
	// Skew bounds the difference between any two clocks.
	Skew   time.Duration
	Groups []Group
	// Ops has the operations of each stream in their order.
	Ops []Op
	// Jobs has the jobs of each partition in their order.
	Jobs        []Job
	Attempts    []Attempt
	Fetches     []Fetch
	DeadLetters []DeadLetter
	// Faults has the times in which brokers were disturbed.
	Faults []Span
	Notes  []Note
	// Recovered is a time after all operations, at which no server was still working on one. By
	// Drained, all jobs had ended.
	Recovered, Drained Time
}

// slack bounds the error of a time that a broker has read, which is in whole milliseconds.
func (h *History) slack() time.Duration { return h.Skew + 2*time.Millisecond }

func (s Span) overlaps(other Span) bool { return s.From <= other.To && other.From <= s.To }

func (o *Op) concerns(id string) bool {
	return o.ID == id || o.Kind == CancelPrefix && strings.HasPrefix(id, o.ID)
}

func (o *Op) recurs() bool { return o.Rule != Rule{} }

func (j *Job) isCopy() bool { return j.RedrivenFor != "" }

// isFor reports whether a group has to read the record.
func (j *Job) isFor(g Group) bool { return !j.isCopy() || j.RedrivenFor == g.Queue }

// endsJob reports whether the worker has asked for neither a retry nor a dead letter.
func (a Attempt) endsJob() bool { return a.Verdict == Succeeds || a.Verdict == IsDiscarded }

func (g *Group) isAfterReset() bool { return g.Name != g.Queue }
