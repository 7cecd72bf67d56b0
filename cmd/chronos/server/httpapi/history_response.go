package httpapi

import "github.com/chronosdb/chronosdb/log/clock"

// History says what has happened to the records with one schedule ID.
type History struct {
	ID       *string `json:"id,omitempty"`
	IDBase64 *string `json:"id_base64,omitempty"`
	Summary  string  `json:"summary"` // for people

	Topics   []TopicHistory `json:"topics"` // those that know the ID
	Searched HistoryScope   `json:"searched"`

	Incomplete  bool         `json:"incomplete"`
	Gaps        []HistoryGap `json:"gaps,omitempty"`
	OmittedGaps int          `json:"omitted_gaps,omitempty"`
}

// HistoryScope says where a search has looked, and which period it covers.
type HistoryScope struct {
	Topics int `json:"topics"`
	// TopicsOff counts the topics that keep no history. The times apply to the others.
	TopicsOff int          `json:"topics_off,omitempty"`
	Since     string       `json:"since,omitempty"` // RFC 3339
	SinceMs   clock.UnixMs `json:"since_ms,omitempty"`
	// LatestSinceMs is set if the history of some topic begins after SinceMs.
	LatestSinceMs clock.UnixMs `json:"latest_since_ms,omitempty"`
}

// HistoryGap is a part of a history that could not be read.
type HistoryGap struct {
	Topic     string `json:"topic"`
	Partition *int32 `json:"partition,omitempty"` // nil if whole queues may be missing
	Part      string `json:"part"`                // "events" or "queues"
	Cause     string `json:"cause"`
}

// TopicHistory is the history of a schedule ID in one topic.
type TopicHistory struct {
	Topic   string `json:"topic"`
	Fate    string `json:"fate"`
	Summary string `json:"summary"`
	// Known is false if the topic only has cancellations that found nothing.
	Known bool `json:"known"`
	// NextDueMs is the time of the next attempt if Fate is retrying.
	NextDueMs clock.UnixMs `json:"next_due_ms,omitempty"`
	// Attempts and LastFailure are those of the job that Fate describes, or of the latest run.
	Attempts    int16  `json:"attempts,omitempty"`
	LastFailure string `json:"last_failure,omitempty"`

	Off        bool         `json:"history_off,omitempty"`
	SinceMs    clock.UnixMs `json:"since_ms,omitempty"`
	Truncated  bool         `json:"truncated,omitempty"`   // older events are left out
	NextCursor string       `json:"next_cursor,omitempty"` // continues with them

	Pending []PendingRun   `json:"pending"`
	Events  []HistoryEvent `json:"events"` // oldest first
	Queues  []QueueHistory `json:"queues"`
}

// PendingRun is a record with the ID that is still pending.
type PendingRun struct {
	Partition int32        `json:"partition"`
	Position  string       `json:"position"`
	DueMs     clock.UnixMs `json:"due_ms"`
	Recurring bool         `json:"recurring,omitempty"`
	Paused    bool         `json:"paused,omitempty"`
	// TopicPaused is set only if the record is overdue.
	TopicPaused bool `json:"topic_paused,omitempty"`
	Overdue     bool `json:"overdue,omitempty"`
}

// HistoryEvent is one step in the life of a scheduled record.
type HistoryEvent struct {
	Type        string       `json:"type"`
	Description string       `json:"description"`
	AtMs        clock.UnixMs `json:"at_ms"`
	Partition   int32        `json:"partition"`
	Position    string       `json:"position,omitempty"`
	Recurring   bool         `json:"recurring,omitempty"`

	DueMs         clock.UnixMs `json:"due_ms,omitempty"`
	PreviousDueMs clock.UnixMs `json:"previous_due_ms,omitempty"` // of a move
	// ExpireMs is the expiry time of an accepted or expired record, if it has one and that is known.
	ExpireMs clock.UnixMs `json:"expire_ms,omitempty"`

	// Only a delivery has these fields. Run counts from 1, and needs a recurring record.
	Offset     *int64 `json:"offset,omitempty"`
	LatenessMs *int64 `json:"lateness_ms,omitempty"`
	Run        int64  `json:"run,omitempty"`

	// Only skipped runs have these fields. They were due from DueMs on, and before NextDueMs.
	NextDueMs clock.UnixMs `json:"next_due_ms,omitempty"`
	Why       string       `json:"why,omitempty"`
	Runs      int          `json:"runs,omitempty"` // 0 if their number is not known
}

// QueueHistory has the jobs that the deliveries have become in one share group.
type QueueHistory struct {
	GroupID
	Paused bool         `json:"paused,omitempty"`
	Jobs   []JobHistory `json:"jobs"` // in the order of the deliveries
}

// JobHistory is the failed attempts and the outcome of one job.
type JobHistory struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
	// DeliveryOffset differs from Offset if the job is the redriven copy of a dead one.
	DeliveryOffset int64 `json:"delivery_offset"`
	Run            int64 `json:"run,omitempty"`
	// ListedOnly means that the page lacks the delivery. DeliveryOffset then equals Offset.
	ListedOnly bool `json:"listed_only,omitempty"`

	State   string       `json:"state"`
	Fate    string       `json:"fate"`          // the state in the terms of TopicHistory.Fate
	Why     string       `json:"why,omitempty"` // of a dead or dropped job
	Summary string       `json:"summary"`
	AtMs    clock.UnixMs `json:"at_ms,omitempty"` // of the outcome

	Attempts        int16        `json:"attempts"`
	NextAttemptMs   clock.UnixMs `json:"next_attempt_ms,omitempty"`
	Cancelled       bool         `json:"cancelled,omitempty"`    // running or dead, and is not retried
	CancelledAs     string       `json:"cancelled_as,omitempty"` // the state that a cancellation found
	BeforeReset     bool         `json:"before_reset,omitempty"`
	DeadLetterTopic string       `json:"dead_letter_topic,omitempty"`
	RedrivenMs      clock.UnixMs `json:"redriven_ms,omitempty"`
	// Unlisted is set if the job was dead, and an operator or retention has removed it since.
	Unlisted bool `json:"unlisted,omitempty"`

	Failures        []FailedAttempt `json:"failures"` // oldest first
	OmittedFailures int             `json:"omitted_failures,omitempty"`
	// Incomplete is set if a limit may have cost the job failures or its outcome.
	Incomplete bool `json:"incomplete,omitempty"`
	// ReasonsHidden is set if the job is dead, and the caller may not read its dead letter.
	ReasonsHidden bool `json:"reasons_hidden,omitempty"`
}

// FailedAttempt is one attempt that did not complete its job.
type FailedAttempt struct {
	Attempt     int16        `json:"attempt"`
	AtMs        clock.UnixMs `json:"at_ms"`
	Cause       string       `json:"cause"`
	Description string       `json:"description"`      // Cause as a sentence
	Reason      string       `json:"reason,omitempty"` // the worker's text
}
