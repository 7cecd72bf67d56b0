package httpapi

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
)

// This file words a history, so that the command and the console tell the same story. A sentence
// has no time, which each client shows in its own way, and no ID or reason, which can be any text.

// namesInSentenceMax limits the queues that one sentence names.
const namesInSentenceMax = 3

// The values of HistoryEvent.Type that decide a fate, and the fates that are no such type.
const (
	eventAccepted  = "accepted"
	eventCancelled = "cancelled"
	eventExpired   = "expired"
	eventDelivered = "delivered"
	eventEnded     = "ended"
	eventSkipped   = "skipped"

	eventCancelMissed = "cancel_missed"

	fateScheduled = "scheduled"
	fateRecurring = "recurring"
	fatePaused    = "paused"
	fateRetrying  = "retrying"
	fateDead      = "dead"
	fateUnknown   = "unknown"
)

func (h *History) summarize() string {
	switch s := h.Searched; {
	case len(h.Topics) == 1:
		return h.Topics[0].Summary
	case len(h.Topics) > 1:
		return fmt.Sprintf("%d topics have a record with this ID.", len(h.Topics))
	case h.Incomplete:
		return "No record with this ID was found, but the search is incomplete."
	case s.Topics == 0:
		return "No record with this ID was found, because there is no topic that you may read."
	case s.Topics == s.TopicsOff:
		return "No record with this ID is pending, and history is turned off."
	default:
		return "No record with this ID was found in the period that history covers. One that was " +
			"cancelled earlier is forgotten, even before its due time; the topic config " +
			"chronos.schedule.history.ms sets the period."
	}
}

// summarize returns the fate of the ID, and one or two sentences about it. The latest record
// decides, unless an earlier one has an unfinished job or it is a duplicate. A recurring record
// keeps its fate while its runs come and go.
func (t *TopicHistory) summarize() (fate, summary string) {
	fate, summary, told := t.summarizeLatest()
	isOriginal := func(j *JobHistory) bool { return !j.isDuplicate() }
	at := t.find((*JobHistory).isUnfinished, told)
	decides := at != nil && (len(t.Pending) == 0 || !t.Pending[0].Recurring)
	if at == nil && (fate == fateUnknown && lastOf(t.Events, eventAccepted) == nil ||
		fate == eventDelivered && t.has(told, (*JobHistory).isDuplicate) && !t.has(told, isOriginal)) {
		at, decides = t.find(isOriginal, nil), true
	}
	if at == nil {
		at, decides = t.find(func(j *JobHistory) bool { return j.fate() == fateDead }, told), false
	}
	if at == nil {
		return fate, summary
	}
	jobsFate, jobs := t.jobsOf(at)
	if decides {
		fate = jobsFate
	}
	switch {
	case told != nil && *at == *told:
		return fate, summary
	case len(t.Events)+len(t.Pending) == 0:
		return fate, "The record was delivered" + jobs + "."
	case decides:
		return fate, "An earlier record with this ID was delivered" + jobs + ". " + summary
	default:
		return fate, summary + " An earlier one was delivered" + jobs + "."
	}
}

// deliveryAt is the location of a delivery in its topic.
type deliveryAt struct {
	partition int32
	offset    int64
}

// delivery returns nil if e is nil or no delivery.
func (e *HistoryEvent) delivery() *deliveryAt {
	if e == nil || e.Offset == nil {
		return nil
	}
	return &deliveryAt{e.Partition, *e.Offset}
}

// jobAt returns the job of a delivery, or nil. A redriven copy has the present state.
func (q *QueueHistory) jobAt(at deliveryAt) *JobHistory {
	for i := range slices.Backward(q.Jobs) {
		if j := &q.Jobs[i]; j.Partition == at.partition && j.DeliveryOffset == at.offset {
			return j
		}
	}
	return nil
}

// has reports whether a delivery, which may be nil, has a selected job in any queue.
func (t *TopicHistory) has(at *deliveryAt, selects func(*JobHistory) bool) bool {
	return at != nil && slices.ContainsFunc(t.Queues, func(q QueueHistory) bool {
		j := q.jobAt(*at)
		return j != nil && selects(j)
	})
}

// find returns a delivery with a selected job, or nil: the preferred one, or else a queue's newest.
func (t *TopicHistory) find(selects func(*JobHistory) bool, preferred *deliveryAt) *deliveryAt {
	if t.has(preferred, selects) {
		return preferred
	}
	for _, q := range t.Queues {
		for i := range slices.Backward(q.Jobs) {
			j := &q.Jobs[i]
			if at := (deliveryAt{j.Partition, j.DeliveryOffset}); selects(j) && q.jobAt(at) == j {
				return &at
			}
		}
	}
	return nil
}

// summarizeLatest returns the fate of the latest record with the ID, a sentence about it, and the
// delivery whose jobs the sentence describes, if there is one.
func (t *TopicHistory) summarizeLatest() (fate, summary string, told *deliveryAt) {
	events, records := t.latestRecord()
	subject := "The record"
	if records > 1 {
		subject = "The latest record with this ID"
	}
	run := lastOf(events, eventDelivered, eventSkipped).delivery()
	if len(t.Pending) > 0 {
		fate, predicate := t.Pending[0].predicate()
		return fate, subject + " " + predicate + t.lastRun(events) + ".", run
	}
	// An extra run can be delivered after the end of its record.
	last := cmp.Or(lastOf(events, eventCancelled, eventExpired, eventEnded),
		lastOf(events, eventDelivered))
	switch {
	case last == nil && records == 0:
		return fateUnknown, "History has no acceptance or outcome of a record with this ID.", nil
	case last == nil:
		return fateUnknown, subject + " was accepted, and its fate is not known.", nil
	case last.Type == eventCancelled && last.Recurring:
		return eventCancelled, subject + " recurred until it was cancelled" + t.lastRun(events) + ".", run
	case last.Type == eventCancelled:
		return eventCancelled, subject + " was cancelled before it was delivered.", nil
	case last.Type == eventExpired:
		return eventExpired, subject + " expired before it could be delivered.", nil
	case last.Type == eventEnded:
		return eventEnded, subject + " recurred until its schedule ended" + t.lastRun(events) + ".", run
	}
	fate, jobs := t.jobsOf(last.delivery())
	return fate, subject + " was delivered" + jobs + ".", last.delivery()
}

// latestRecord returns the events of the record that was accepted last, and counts the records.
// Another partition may log the end of an earlier record after that.
func (t *TopicHistory) latestRecord() (events []HistoryEvent, records int) {
	first := -1
	for i, e := range t.Events {
		if e.Type == eventAccepted {
			first, records = i, records+1
		}
	}
	if first < 0 {
		return t.Events, 0
	}
	return slices.DeleteFunc(slices.Clone(t.Events[first:]),
		func(e HistoryEvent) bool { return e.Partition != t.Events[first].Partition }), records
}

func lastOf(events []HistoryEvent, types ...string) *HistoryEvent {
	for i, e := range slices.Backward(events) {
		if slices.Contains(types, e.Type) {
			return &events[i]
		}
	}
	return nil
}

func (p PendingRun) predicate() (fate, text string) {
	fate = fateScheduled
	if p.Recurring {
		fate = fateRecurring
	}
	switch {
	case p.Paused:
		return fatePaused, "recurs, but is paused and skips its runs"
	case p.TopicPaused:
		return fate, "is overdue, because the deliveries of its topic are paused"
	case p.Overdue:
		return fate, "is due, and has not been delivered yet"
	case p.Recurring:
		return fate, "recurs, and waits for its next run"
	default:
		return fate, "is scheduled, and waits for its due time"
	}
}

// lastRun returns a clause about the last run of a recurring record, or "" if it has had none.
func (t *TopicHistory) lastRun(events []HistoryEvent) string {
	switch last := lastOf(events, eventDelivered, eventSkipped); {
	case last == nil:
		return ""
	case last.Type == eventSkipped:
		return "; its last run was skipped" + skipCauses[last.Why]
	default:
		_, jobs := t.jobsOf(last.delivery())
		if lastOf(events, eventSkipped) != nil {
			jobs += "; an earlier run was skipped"
		}
		return "; its last run was delivered" + jobs
	}
}

// jobsOf returns a clause about the jobs of a delivery, and their fate if they all have the same.
// A duplicate has no say, because another job does its work.
func (t *TopicHistory) jobsOf(at *deliveryAt) (fate, clause string) {
	var fates, clauses []string
	for _, q := range t.Queues {
		j := q.jobAt(*at)
		if j == nil {
			continue
		}
		if !j.isDuplicate() {
			fates = append(fates, j.fate())
		}
		clauses = append(clauses,
			fmt.Sprintf("its job in queue %s %s", q.inSentence(), j.predicate(q.Paused)))
	}
	if len(clauses) == 0 {
		return eventDelivered, ""
	}
	if fate = eventDelivered; len(slices.Compact(fates)) == 1 {
		fate = fates[0]
	}
	if len(clauses) == 1 {
		return fate, ", and " + clauses[0]
	}
	if more := len(clauses) - namesInSentenceMax; more > 0 {
		clauses = append(clauses[:namesInSentenceMax],
			"it is also in "+output.CountOf(int64(more), "other queue"))
	}
	return fate, ": " + strings.Join(clauses, "; ")
}

// inSentence returns the group's name, in quotes unless it is one plain word.
func (g GroupID) inSentence() string {
	name, _ := Octets{g.Group, g.GroupBase64}.Bytes("group") // groupIDOf has encoded it.
	quoted := strconv.Quote(string(name))
	if len(quoted) > len(name)+len(`""`) || strings.Contains(quoted, " ") {
		return quoted
	}
	return string(name)
}

func (j *JobHistory) isDuplicate() bool { return j.Why == "duplicate" }

func (j *JobHistory) isUnfinished() bool {
	return slices.Contains([]string{"ready", "running", fateRetrying, "blocked"}, j.State)
}

func (j *JobHistory) fate() string {
	switch {
	case j.State == fateDead && j.Cancelled:
		return eventCancelled
	case j.Unlisted:
		return "dropped"
	case j.State == "dropped" && (j.Why == eventCancelled || j.Why == eventExpired):
		return j.Why
	case j.State == "not_read", j.State == fateUnknown:
		return eventDelivered
	default:
		return j.State
	}
}

// failedAttempts goes by the attempts' numbers, because a job can outlive its events.
func (j *JobHistory) failedAttempts() int {
	failed := j.Attempts
	if j.State == "running" || j.State == "completed" {
		failed--
	}
	if n := len(j.Failures); n > 0 { // The ledger can grant a final attempt twice, under one number.
		failed = max(failed, j.Failures[n-1].Attempt)
	}
	return int(max(failed, 0))
}

// predicate completes a sentence whose subject is the job.
func (j *JobHistory) predicate(isQueuePaused bool) string {
	after, paused := "", ""
	if n := j.failedAttempts(); n > 0 {
		after = " after " + output.CountOf(int64(n), "failed attempt")
	}
	if isQueuePaused {
		paused = ", but the queue is paused"
	}
	text := map[string]string{
		"ready":     "waits for a worker" + after + paused,
		"running":   "is running" + after,
		"retrying":  "waits for a retry" + after + paused,
		"blocked":   "is blocked by an earlier job or a limit" + after + paused,
		"completed": "was completed" + after,
		"dead":      "is dead" + after + endCauses[j.Why],
		"dropped":   "was dropped" + after + endCauses[j.Why],
		"not_read":  "did not run, because the queue started at a later offset",
	}[j.State]
	switch {
	case j.Cancelled && j.State == fateDead:
		text = "was dead" + after + ", and was then cancelled or replaced, so it will never run again"
	case j.Unlisted:
		text = "was dead" + after + ", and is no longer among the queue's dead jobs"
	case j.Cancelled:
		text += ", but was cancelled and will not be retried"
	case cancelledStates[j.CancelledAs] != "":
		text = "was cancelled while it " + cancelledStates[j.CancelledAs] + after
	case j.fate() == eventCancelled:
		// A job without attempts may have run, and have been put off or interrupted.
		text = "was cancelled" + cmp.Or(after, " before it was completed")
	case j.RedrivenMs != 0:
		text = "was dead" + after + ", and was redriven"
	}
	if j.Offset != j.DeliveryOffset {
		text = "was redriven, and " + text
	}
	if j.BeforeReset {
		text += " (before the queue was reset)"
	}
	if text = cmp.Or(text, "has an outcome that is not known"); j.Incomplete {
		text += " (its history may be incomplete, because the queue had too many events)"
	}
	return text
}

// cancelledStates explains the values of JobHistory.CancelledAs.
var cancelledStates = map[string]string{
	"ready":    "waited in the backlog",
	"retrying": "waited for a retry",
	"blocked":  "was blocked by an earlier job",
	"running":  "was running, and was not retried",
}

// endCauses explains the values of JobHistory.Why.
var endCauses = map[string]string{
	"rejected":       ", because a worker rejected it",
	"delivery_limit": ", because it had no attempt left",
	"expired":        ", because its deadline had passed",
	"overlap":        ", because an earlier run was unfinished",
	"duplicate":      ", because an earlier job with this ID was unfinished",
	"operator":       " by an operator",
	"retention":      ", because retention deleted its record",
	"compaction":     ", because compaction deleted its record",
}

// skipCauses explains the values of HistoryEvent.Why.
var skipCauses = map[string]string{
	"too_late": ", because the record's maximum lateness was exceeded",
	"paused":   ", because the record was paused",
	"quota":    ", because a quota was exceeded",
	"missed":   ", because deliveries were paused or the server was down or behind",
}

// failureCauses explains the values of FailedAttempt.Cause.
var failureCauses = map[string]string{
	"released":     "The worker reported a failure.",
	"rejected":     "The worker rejected the job, which rules out a retry.",
	"lock_expired": "The worker did not finish before its lock expired.",
	"worker_lost":  "The worker left or was disconnected.",
	"unknown":      "The attempt failed.",
}
